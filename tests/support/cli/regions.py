"""Prepares a federation for dwctl's region commands."""

from collections.abc import Callable
from contextlib import closing

import apsw

from tests.support.fakes.regions import Site, World
from tests.support.fakes.waiting import until

TABLES = ("objects", "inline_data", "tombstones", "buckets", "shares", "entries", "leaves", "feeds", "debts")


def backup(site: Site) -> Callable[[], None]:
    """Returns what puts the objects and books of the site's shard back to how they are now."""
    kept = {table: site.rows(f"SELECT * FROM {table}") for table in TABLES}

    def restore() -> None:
        with closing(apsw.Connection(site.rows("PRAGMA database_list")[0][2])) as database, database:
            database.set_busy_timeout(30_000)
            for table, rows in kept.items():
                database.execute(f"DELETE FROM {table}")
                for row in rows:
                    database.execute(f"INSERT INTO {table} VALUES ({','.join('?' * len(row))})", row)

    return restore


async def rest(world: World) -> None:
    """Returns once no shard has anything left to write."""
    await world.converge()
    await until(lambda: not any(site.rows("SELECT 1 FROM shares, feeds WHERE cursor < head") for site in world.sites))

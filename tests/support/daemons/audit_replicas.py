"""Reads and edits the database of a node's audit log replica."""

import sqlite3
from contextlib import closing

from dwd.base.ids import AUDIT_GROUP
from tests.support.daemons.harness import Cluster

GROUP = str(AUDIT_GROUP)
FORGE = "UPDATE chunks SET acts = CAST(replace(acts, 'secret-plan', 'lunch-order') AS BLOB)"
FORGED = "SELECT count(*) FROM chunks WHERE instr(acts, CAST('lunch-order' AS BLOB))"
PLANS = "SELECT count(*) FROM chunks WHERE instr(acts, CAST('secret-plan' AS BLOB))"


def sql(cluster: Cluster, name: str, statement: str) -> int:
    """Returns the statement's one number, or 0. A database that is being replaced makes whoever polls look again."""
    folder = cluster.data(name) / "groups" / f"group-{AUDIT_GROUP:016x}"
    try:
        path = folder / (folder / "CURRENT").read_text().strip() / "state.db"
        with closing(sqlite3.connect(f"file:{path}?mode=rw", uri=True, timeout=10)) as connection, connection:
            return int((connection.execute(statement).fetchone() or (0,))[0])
    except (OSError, sqlite3.OperationalError) as error:
        raise AssertionError(error) from error

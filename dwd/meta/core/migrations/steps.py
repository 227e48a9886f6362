"""Takes a group's tables one version up or down, in one entry.

Invariant: a step that is refused changes nothing. A group leaves a version upwards only with all its walks done.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager

from dwd.base.errors import Conflict
from dwd.base.ids import stamp_ms
from dwd.base.migrations import checksum_changed
from dwd.meta.core.migrations import applied_table, backfill, commands
from dwd.meta.core.migrations.commands import LedgerRow, MigrationStage
from dwd.meta.core.migrations.migration import Migration
from dwd.meta.core.tx import At, Reader, StatementFailed, Tx, has_table

BY_CHARACTERS_MAX = 256


def ascend(tx: Tx, migrations: Sequence[Migration], version: int, *, by: str, at: At) -> None:
    """`migrations` are all that the binary knows. Raises Conflict UNFINISHED, FAILED, UNVERIFIED."""
    if waiting := backfill.due(migrations, applied_table.rows(tx), backward=False):
        raise backfill.unfinished(waiting[0])
    follows_a_walk = False  # which may yet fill a table that is empty now
    with tx.tentatively():
        for migration in _of(tx, migrations, version):
            _forward(tx, migration)
            walks = migration.walk is not None and (follows_a_walk or applied_table.has_rows(tx, migration.walk.table))
            follows_a_walk |= walks
            row = LedgerRow(
                number=migration.number,
                name=migration.name,
                checksum=migration.description.checksum,
                by=by[:BY_CHARACTERS_MAX],
                started_unix_ms=stamp_ms(at.stamp),
                stage=MigrationStage.WALKING if walks else MigrationStage.DONE,
            )
            applied_table.keep(tx, row)
        tx.run("UPDATE position SET version = ?", (version,))


def descend(tx: Tx, migrations: Sequence[Migration], version: int) -> None:
    """Takes the group from `version` to the one before. Raises Conflict IRREVERSIBLE, UNFINISHED, FAILED."""
    applied = _of(tx, migrations, version)
    if final := next((one for one in applied if one.irreversible), None):
        raise Conflict(commands.IRREVERSIBLE, f"{final.description} cannot be taken back")
    if waiting := backfill.due(applied, applied_table.rows(tx), backward=True):
        raise backfill.unfinished(waiting[0])
    with tx.tentatively():
        for migration in reversed(applied):
            _backward(tx, migration)
        tx.run("UPDATE position SET version = ?", (version - 1,))


def require_unchanged(migrations: Sequence[Migration], rows: Sequence[LedgerRow], where: str) -> None:
    """Raises VersionRefused where a migration history has a migration that is not exactly one of these."""
    known = {one.number: one.description.checksum for one in migrations}
    for row in rows:
        if known.get(row.number) != row.checksum:
            raise checksum_changed(f"migration {row.number} ({row.name})", where)


def _of(reader: Reader, migrations: Sequence[Migration], version: int) -> list[Migration]:
    scope = applied_table.scope_of(reader)
    return [one for one in migrations if one.version == version and scope in one.scopes]


def _forward(tx: Tx, migration: Migration) -> None:
    with _failing(tx, migration):
        for statement in migration.forward:
            tx.run(statement)  # nosemgrep: sql-from-values - declared as a literal
        # nosemgrep: sql-from-values - declared as a literal
        if tx.row(f"SELECT 1 WHERE {migration.holds}") is None:
            raise Conflict(commands.UNVERIFIED, f"{migration.description} has not done what it should")


def _backward(tx: Tx, migration: Migration) -> None:
    with _failing(tx, migration):
        for statement in migration.backward:
            tx.run(statement)  # nosemgrep: sql-from-values - declared as a literal
    if has_table(tx, "migrations"):  # the first migration takes the migration history with it
        tx.run("DELETE FROM migrations WHERE number = ?", (migration.number,))


@contextmanager
def _failing(tx: Tx, migration: Migration) -> Iterator[None]:
    """Names the migration whose statement fails."""
    try:
        with tx.tentatively():
            yield
    except StatementFailed as error:
        raise Conflict(commands.FAILED, f"{migration.description} fails: {error.message}") from error

"""Takes a group's tables one version up or down, in one entry, and decides which command comes next.

Invariant: a step that is refused changes nothing. A group leaves a version upwards only with all its walks done.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager

from dwd.base.errors import Conflict, DwError
from dwd.base.ids import stamp_ms
from dwd.base.migrations import checksum_changed
from dwd.meta.core.migrations import applied_table, backfill, commands
from dwd.meta.core.migrations.backfill import due
from dwd.meta.core.migrations.commands import (
    FAILED,
    Ledger,
    LedgerRow,
    LowerVersion,
    MigrateRows,
    MigrationCommand,
    MigrationStage,
    SetVersion,
)
from dwd.meta.core.migrations.migration import Migration
from dwd.meta.core.tx import At, Reader, StatementFailed, Tx, has_table
from dwd.meta.core.versions import Versions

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


class Stepper:
    """Decides which command takes a group closer to a version. The job follows it, and so does a dry run on a copy.

    It leads up or down to `target`, and keeps only the size of the next batch.
    """

    def __init__(self, known: Versions, target: int, *, batch_rows: int, by: str = "") -> None:
        self._known, self._target, self._by = known, target, by
        self._limit = self._batch_rows = batch_rows

    def next(self, ledger: Ledger) -> SetVersion | MigrationCommand | None:
        """Returns None once the group is there. Raises VersionRefused for a checksum that has changed."""
        require_unchanged(self._known.migrations, ledger.rows, "the migration history of a group")
        backward = ledger.version > self._target
        if waiting := due(self._known.migrations_of(ledger.version), ledger.rows, backward=backward):
            return MigrateRows(number=waiting[0].number, limit=self._limit, backward=backward)
        if backward:
            return LowerVersion(version=ledger.version - 1)
        if ledger.version < self._target:
            return SetVersion(
                version=ledger.version + 1, by=self._by, checksum=self._known.checksum(ledger.version + 1)
            )
        return None

    def passed(self, batch_rows: int | None = None) -> None:
        """The last command took effect. Batches grow back to their size, or to this new one."""
        self._batch_rows = batch_rows or self._batch_rows
        self._limit = min(self._batch_rows, 2 * self._limit)

    def narrows(self, command: SetVersion | MigrationCommand, error: DwError) -> bool:
        """Returns whether to try again with half the batch. So the last refusal names the very row that fails."""
        if error.code != FAILED or not isinstance(command, MigrateRows) or command.limit == 1:
            return False
        self._limit = command.limit // 2
        return True

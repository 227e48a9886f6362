"""Upgrades or downgrades a Raft group's schema by one version per log entry, and chooses the next migration command.

Invariant: a step that is refused changes nothing. A group moves to the next version only after its earlier migrations
have finished rewriting rows (their backfills).
"""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager

from dwd.base.errors import Conflict, DwError
from dwd.base.ids import stamp_ms
from dwd.base.migrations import checksum_changed_error
from dwd.meta.core.migrations import applied_table, backfill, commands
from dwd.meta.core.migrations.backfill import list_pending_backfills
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


def upgrade_schema(tx: Tx, migrations: Sequence[Migration], version: int, *, by: str, at: At) -> None:
    """Upgrades the group to `version`. `migrations` holds every migration that this binary knows.

    Raises Conflict UNFINISHED, FAILED or UNVERIFIED.
    """
    if waiting := backfill.list_pending_backfills(migrations, applied_table.list_applied(tx), backward=False):
        raise backfill.make_unfinished_error(waiting[0])
    follows_backfill = False  # which may yet fill a table that is empty now
    with tx.tentatively():
        for migration in _select_migrations(tx, migrations, version):
            _run_forward(tx, migration)
            walks = migration.walk is not None and (
                follows_backfill or applied_table.has_rows(tx, migration.walk.table)
            )
            follows_backfill |= walks
            row = LedgerRow(
                number=migration.number,
                name=migration.name,
                checksum=migration.description.checksum,
                by=by[:BY_CHARACTERS_MAX],
                started_unix_ms=stamp_ms(at.stamp),
                stage=MigrationStage.WALKING if walks else MigrationStage.DONE,
            )
            applied_table.store_row(tx, row)
        tx.run("UPDATE position SET version = ?", (version,))


def downgrade_schema(tx: Tx, migrations: Sequence[Migration], version: int) -> None:
    """Takes the group from `version` to the one before. Raises Conflict IRREVERSIBLE, UNFINISHED, FAILED."""
    applied = _select_migrations(tx, migrations, version)
    if irreversible := next((step for step in applied if step.irreversible), None):
        raise Conflict(commands.IRREVERSIBLE, f"{irreversible.description} cannot be taken back")
    if waiting := backfill.list_pending_backfills(applied, applied_table.list_applied(tx), backward=True):
        raise backfill.make_unfinished_error(waiting[0])
    with tx.tentatively():
        for migration in reversed(applied):
            _run_backward(tx, migration)
        tx.run("UPDATE position SET version = ?", (version - 1,))


def require_unchanged(migrations: Sequence[Migration], rows: Sequence[LedgerRow], where: str) -> None:
    """Raises VersionRefused if the history in `rows` has an unknown migration, or one with another checksum."""
    known = {migration.number: migration.description.checksum for migration in migrations}
    for row in rows:
        if known.get(row.number) != row.checksum:
            raise checksum_changed_error(f"migration {row.number} ({row.name})", where)


def _select_migrations(reader: Reader, migrations: Sequence[Migration], version: int) -> list[Migration]:
    scope = applied_table.detect_group_kind(reader)
    return [migration for migration in migrations if migration.version == version and scope in migration.scopes]


def _run_forward(tx: Tx, migration: Migration) -> None:
    with _roll_back_on_failure(tx, migration):
        for statement in migration.forward:
            tx.run(statement)  # nosemgrep: sql-from-values - declared as a literal
        # nosemgrep: sql-from-values - declared as a literal
        if tx.row(f"SELECT 1 WHERE {migration.holds}") is None:
            raise Conflict(commands.UNVERIFIED, f"{migration.description} has not done what it should")


def _run_backward(tx: Tx, migration: Migration) -> None:
    with _roll_back_on_failure(tx, migration):
        for statement in migration.backward:
            tx.run(statement)  # nosemgrep: sql-from-values - declared as a literal
    if has_table(tx, "migrations"):  # the first migration takes the migration history with it
        tx.run("DELETE FROM migrations WHERE number = ?", (migration.number,))


@contextmanager
def _roll_back_on_failure(tx: Tx, migration: Migration) -> Iterator[None]:
    """Rolls back if a statement fails, and raises a Conflict that names the migration."""
    try:
        with tx.tentatively():
            yield
    except StatementFailed as error:
        raise Conflict(commands.FAILED, f"{migration.description} fails: {error.message}") from error


class Stepper:
    """Chooses the commands that upgrade or downgrade a group to version `target`.

    It is used both for real upgrades and for dry runs on a copy of the database.

    Its only state is the size of the next batch.
    """

    def __init__(self, known: Versions, target: int, *, batch_rows: int, by: str = "") -> None:
        self._known, self._target, self._by = known, target, by
        self._limit = self._batch_rows = batch_rows

    def next(self, ledger: Ledger) -> SetVersion | MigrationCommand | None:
        """Returns the next command to send, or None if the group has reached the target version.

        Raises VersionRefused if a migration's checksum has changed.
        """
        require_unchanged(self._known.migrations, ledger.rows, "the migration history of a group")
        backward = ledger.version > self._target
        if waiting := list_pending_backfills(self._known.migrations_of(ledger.version), ledger.rows, backward=backward):
            return MigrateRows(number=waiting[0].number, limit=self._limit, backward=backward)
        if backward:
            return LowerVersion(version=ledger.version - 1)
        if ledger.version < self._target:
            return SetVersion(
                version=ledger.version + 1, by=self._by, checksum=self._known.checksum(ledger.version + 1)
            )
        return None

    def record_success(self, batch_rows: int | None = None) -> None:
        """Doubles the batch size after a success, up to the maximum. If given, `batch_rows` is the new maximum."""
        self._batch_rows = batch_rows or self._batch_rows
        self._limit = min(self._batch_rows, 2 * self._limit)

    def shrink_failed_batch(self, command: SetVersion | MigrationCommand, error: DwError) -> bool:
        """Halves the batch size after a backfill batch failed, and returns whether to retry.

        Repeated halving narrows the failure down, so that the final error names the exact row.
        """
        if error.code != FAILED or not isinstance(command, MigrateRows) or command.limit == 1:
            return False
        self._limit = command.limit // 2
        return True

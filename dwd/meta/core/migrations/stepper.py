"""Decides which command takes a group closer to a version. The job follows it, and so does a dry run on a copy."""

from __future__ import annotations

from dwd.base.errors import DwError
from dwd.meta.core.migrations.backfill import due
from dwd.meta.core.migrations.commands import FAILED, Ledger, LowerVersion, MigrateRows, MigrationCommand, SetVersion
from dwd.meta.core.migrations.steps import require_unchanged
from dwd.meta.core.versions import Versions


class Stepper:
    """One group's way to `target`, upwards or downwards. Only the size of the next batch is kept here."""

    def __init__(self, known: Versions, target: int, *, batch_rows: int, by: str = "") -> None:
        self._known, self._target, self._by = known, target, by
        self._limit = self._batch_rows = batch_rows

    def next(self, ledger: Ledger) -> SetVersion | MigrationCommand | None:
        """Returns None once the group is there. Raises VersionRefused for a checksum that has changed."""
        require_unchanged(self._known.migrations, ledger.rows, "the ledger of a group")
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

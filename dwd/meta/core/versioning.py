"""Carries out the commands that change a group's active version, or migrate its rows.

Invariant: a refusal follows from the database alone, so it is the same on every replica. What follows from the binary
raises VersionRefused, which stops this replica only.
"""

from __future__ import annotations

from typing import assert_never

from dwd.base.errors import Conflict, DwError, InvalidArgument, InvariantViolation, VersionRefused
from dwd.base.migrations import checksum_changed
from dwd.meta.core.migrations import backfill, steps
from dwd.meta.core.migrations.commands import VERSION_ACTIVE, LowerVersion, MigrateRows, MigrationCommand, SetVersion
from dwd.meta.core.outcome import FATAL
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.tx import At, Tx
from dwd.meta.core.versions import AUTOMATIC, Versions


def apply(tx: Tx, known: Versions, active: int, command: SetVersion | MigrationCommand, at: At) -> tuple[Receipt, int]:
    """Returns the receipt, and the active version afterwards. Raises the DwError the command earned."""
    match command:
        case SetVersion():
            _raise(tx, known, active, command, at)
        case LowerVersion():
            _require_next(active, command.version, step=-1)
            steps.descend(tx, known.migrations, active)
        case MigrateRows():
            return backfill.migrate_rows(tx, known.migrations_of(active), command, at), active
        case _:
            assert_never(command)
    return Receipt(index=at.index, stamp=at.stamp), command.version


def _raise(tx: Tx, known: Versions, active: int, command: SetVersion, at: At) -> None:
    wanted = command.version
    _require_next(active, wanted, step=1)
    if wanted > known.newest:
        raise VersionRefused(
            "meta.version_newer",
            f"the group is moving to version {wanted}, but this daemon supports only {known.oldest} to {known.newest}",
            hint="upgrade the dwd binary on this node",
        )
    if wanted > AUTOMATIC:
        if command.checksum not in {"", known.checksum(wanted)}:
            raise checksum_changed(f"a migration of version {wanted}", "the group's log")
        steps.ascend(tx, known.migrations, wanted, by=command.by, at=at)
        return
    try:
        known.upgrades[wanted](tx)
    except FATAL:
        raise
    except DwError as error:
        raise InvariantViolation(f"the upgrade to version {wanted} failed") from error
    tx.run("UPDATE position SET version = ?", (wanted,))


def _require_next(active: int, wanted: int, *, step: int) -> None:
    """Hazard: sessions keep these refusals, so their words have to stay those of release 1.0."""
    if (wanted - active) * step <= 0:
        raise Conflict(VERSION_ACTIVE, f"the group has the active version {active}")
    if wanted != active + step:
        raise InvalidArgument("meta.version_skipped", f"version {active + step} comes before {wanted}")

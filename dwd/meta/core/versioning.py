"""Applies the commands that change a Raft group's active version (its schema version) or migrate its rows.

Invariant: whether a command is refused depends only on the database, so all replicas decide alike.

A binary that cannot apply a command, for example because it lacks the new version, must therefore not record a
refusal as the result. It raises the fatal error VersionRefused, which stops this replica and affects no other.
"""

from typing import assert_never

from dwd.base.errors import Conflict, DwError, InvalidArgument, InvariantViolation, VersionRefused
from dwd.base.migrations import checksum_changed_error
from dwd.meta.core.migrations import backfill, steps
from dwd.meta.core.migrations.commands import VERSION_ACTIVE, LowerVersion, MigrateRows, MigrationCommand, SetVersion
from dwd.meta.core.outcome import FATAL
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.tx import At, Tx
from dwd.meta.core.versions import BEFORE_MIGRATIONS, Versions


def apply(tx: Tx, known: Versions, active: int, command: SetVersion | MigrationCommand, at: At) -> tuple[Receipt, int]:
    """Applies the command, and returns its receipt and the new active version. Raises DwError if it is refused."""
    match command:
        case SetVersion():
            _upgrade_version(tx, known, active, command, at)
        case LowerVersion():
            _require_adjacent_version(active, command.version, step=-1)
            steps.downgrade_schema(tx, known.migrations, active)
        case MigrateRows():
            return backfill.migrate_rows(tx, known.migrations_of(active), command, at), active
        case _:
            assert_never(command)
    return Receipt(index=at.index, stamp=at.stamp), command.version


def _upgrade_version(tx: Tx, known: Versions, active: int, command: SetVersion, at: At) -> None:
    target = command.version
    _require_adjacent_version(active, target, step=1)
    if target > known.newest:
        raise VersionRefused(
            "meta.version_newer",
            f"the group is moving to version {target}, but this daemon supports only {known.oldest} to {known.newest}",
            hint="upgrade the dwd binary on this node",
        )
    if target > BEFORE_MIGRATIONS:
        if command.checksum not in {"", known.checksum(target)}:
            raise checksum_changed_error(f"a migration of version {target}", "the group's log")
        steps.upgrade_schema(tx, known.migrations, target, by=command.by, at=at)
        return
    try:
        known.upgrades[target](tx)
    except FATAL:
        raise
    except DwError as error:
        raise InvariantViolation(f"the upgrade to version {target} failed") from error
    tx.run("UPDATE position SET version = ?", (target,))


def _require_adjacent_version(active: int, wanted: int, *, step: int) -> None:
    """Raises Conflict or InvalidArgument unless `wanted` equals `active + step`.

    Hazard: these errors are stored in the replicated client sessions, so they must keep the wording of release 1.0.
    """
    if (wanted - active) * step <= 0:
        raise Conflict(VERSION_ACTIVE, f"the group has the active version {active}")
    if wanted != active + step:
        raise InvalidArgument("meta.version_skipped", f"version {active + step} comes before {wanted}")

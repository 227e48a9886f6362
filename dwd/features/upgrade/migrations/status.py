"""Describes the progress of each migration in a cluster, and the result of a dry run."""

from collections.abc import Mapping
from enum import StrEnum

from dwd.base.frozen import frozen
from dwd.base.ids import GroupId, group_kind
from dwd.base.migrations import Description
from dwd.meta.core.migrations.commands import Ledger


class State(StrEnum):
    PENDING = "pending"
    RUNNING = "running"
    """At least one Raft group has begun the migration, but not all groups have finished it."""
    GOING_BACK = "going back"
    APPLIED = "applied"
    CHANGED = "changed"
    """A group's migration history records a different checksum than this binary has."""


@frozen
class MigrationStatus:
    """The status of one migration across all groups that it applies to."""

    description: Description
    state: State
    groups: int
    groups_done: int
    rows_walked: int
    rows_left: int
    """The number of rows still to migrate. It is an estimate, because clients add and remove rows meanwhile."""
    by: str = ""
    started_unix_ms: int = 0
    duration_ms: int = 0
    """The time from the migration's first log entry in any group to its latest entry."""


@frozen
class DryRun:
    """The result of running the pending migrations on copies of the Raft groups."""

    groups: int
    """The number of groups copied. A group is skipped if the migrations would read or change none of its data."""
    rows: int
    seconds: float
    """How long the work itself took on the copies."""
    estimated_seconds: float
    """How long the real migration would take under its rate limit."""
    faults: tuple[str, ...]


def applies_to_group(migration: Description, group: GroupId) -> bool:
    return group_kind(group) in migration.scopes


def migration_status(
    migration: Description, ledgers: Mapping[GroupId, Ledger], sizes: Mapping[GroupId, int]
) -> MigrationStatus:
    """Returns a migration's status. `sizes` counts the rows that it covers in each unfinished group."""
    rows_by_group = {
        group: ledger.row(migration.number) for group, ledger in ledgers.items() if applies_to_group(migration, group)
    }
    rows = {group: row for group, row in rows_by_group.items() if row is not None}
    done = sum(row.is_done(backward=False) for row in rows.values())
    walked = {group: row.rows for group, row in rows.items() if not row.backward}
    if any(row.checksum != migration.checksum for row in rows.values()):
        state = State.CHANGED
    elif len(walked) < len(rows):
        state = State.GOING_BACK
    else:
        state = State.PENDING if not rows else State.APPLIED if done == len(rows_by_group) else State.RUNNING
    first = min(rows.values(), key=lambda row: row.started_unix_ms, default=None)
    began = first.started_unix_ms if first else 0
    return MigrationStatus(
        description=migration,
        state=state,
        groups=len(rows_by_group),
        groups_done=done,
        rows_walked=sum(walked.values()),
        rows_left=sum(max(0, size - walked.get(group, 0)) for group, size in sizes.items()),
        by=first.by if first else "",
        started_unix_ms=began,
        duration_ms=max((row.started_unix_ms + row.duration_ms - began for row in rows.values()), default=0),
    )

"""Describes an upgrade's status and the possible next steps, for an operator who did not see it begin.

`dwctl upgrade status`, `status`, `why`, `doctor` and the alerts all use this module, so they cannot disagree.
"""

from collections.abc import Collection, Sequence
from enum import StrEnum

from dwd.base.frozen import frozen
from dwd.base.ids import JobId, job_name
from dwd.base.migrations import Description
from dwd.base.releases import SERIES, Release, Series, skips_a_series
from dwd.base.units import counted, format_time, join_first_few
from dwd.features.upgrade.core.values import FINALIZE, ROLL, ROLLBACK, Phase, Upgrade
from dwd.meta.core.control.job_rows import JobRow, JobState

_RESUME = "dwctl upgrade resume"
_RESUME_OR_ROLLBACK = f"{_RESUME}, or dwctl upgrade rollback"
_FINALIZE = "dwctl upgrade finalize"


class Waits(StrEnum):
    """What an upgrade waits for."""

    NOTHING = "nothing"
    """The upgrade has finished, or none exists."""
    ITSELF = "itself"
    """A job is working on the upgrade, or a timer will finalize the upgrade."""
    OPERATOR = "operator"
    """The upgrade has stopped partway and needs an operator."""
    FINALIZING = "finalizing"
    """Every node runs the new release, but nobody has started or scheduled finalization.

    Finalization is the step that enables the new release's data formats.
    """


@frozen
class UpgradeStatus:
    summary: str
    waits: Waits
    next: str = ""
    since_unix_ms: int | None = None
    """When the upgrade began waiting to be finalized. This is unknown if the nodes were switched manually."""


def find_upgrade_job(live: Sequence[JobRow]) -> JobRow | None:
    """Returns the newest unfinished upgrade job, if any.

    There can be several, because a rollback job may start while the job that upgrades the nodes is still running.
    """
    return max((row for row in live if row.kind in {ROLL, ROLLBACK, FINALIZE}), key=lambda row: row.job, default=None)


def upgrade_status(
    upgrade: Upgrade | None, job: JobRow | None, running: Collection[Release], finalized: Series
) -> UpgradeStatus:
    """Returns the status of the newest `upgrade`. `running` holds the nodes' releases, as far as they are known."""
    if upgrade is not None and upgrade.is_open:
        if upgrade.phase is Phase.UPGRADED and job is None and Release.parse(upgrade.source) in running:
            summary = f"every node was upgraded to {upgrade.order.target}, but some now run {upgrade.source}"
            return UpgradeStatus(summary=summary, waits=Waits.OPERATOR, next=_RESUME_OR_ROLLBACK)
        return _describe_open_upgrade(upgrade, job)
    if job is not None:
        paused = job.state is JobState.PAUSED
        summary = f"{job_name(job.job)} ({job.kind}) is {job.state.name.lower()}"
        return UpgradeStatus(summary=summary, waits=Waits.OPERATOR if paused else Waits.ITSELF, next=_RESUME * paused)
    releases = sorted(set(running))
    if len(releases) > 1:
        summary = f"the nodes run {join_first_few(releases)}, and no upgrade is in progress"
        return UpgradeStatus(summary=summary, waits=Waits.OPERATOR, next=f"dwctl upgrade plan {releases[-1]}")
    if releases and releases[0].series != finalized.name:
        summary = f"the nodes run {releases[0]}, but the cluster is still finalized at {finalized.name}"
        return UpgradeStatus(summary=summary, waits=Waits.FINALIZING, next=_FINALIZE)
    runs = f"; the nodes run {releases[0]}" if releases else ""
    return UpgradeStatus(summary=f"no upgrade is in progress{runs}", waits=Waits.NOTHING)


def describe_rollback(upgrade: Upgrade, active: int, migrations: Sequence[Description]) -> str:
    """Describes what a rollback of the newest upgrade would do, or why it is impossible.

    `active` is the data format version that the cluster currently uses. The function inspects no nodes or data.
    """
    if upgrade.going_back or upgrade.phase is Phase.ROLLED_BACK:
        return ""
    if skips_a_series(Release.parse(upgrade.source), Release.parse(upgrade.order.target)):
        return (
            f"closed: the upgrade skipped a series; to return to {upgrade.source}, restore a backup from before "
            "the upgrade"
        )
    source = Release.parse(upgrade.source).series
    earlier = next((series.version for series in SERIES if series.name == source), active)
    applied = [migration for migration in migrations if earlier < migration.version <= active]
    if final := next((migration for migration in applied if migration.irreversible), None):
        return (
            f"closed: {final} cannot be undone; to return to {upgrade.source}, restore a backup from before the upgrade"
        )
    undoing = f"reverts {counted(len(applied), 'migration')} and " if applied else ""
    return f"open: a rollback {undoing}returns to {upgrade.source}, keeping all objects written since the upgrade"


def _describe_open_upgrade(upgrade: Upgrade, job: JobRow | None) -> UpgradeStatus:
    name, phase = f"the upgrade from {upgrade.source} to {upgrade.order.target}", upgrade.phase
    if phase is Phase.STOPPED and job is None:
        subject = f"the rollback to {upgrade.source}" if upgrade.going_back else name
        next_command = _RESUME if upgrade.going_back else _RESUME_OR_ROLLBACK
        return UpgradeStatus(
            summary=f"{subject} has stopped: {upgrade.reason}", waits=Waits.OPERATOR, next=next_command
        )
    if phase is Phase.UPGRADED and job is None:
        due = None if upgrade.auto_finalize_refusal else upgrade.finalize_unix_ms
        outlook = f"will be finalized at {format_time(due)}" if due else _explain_not_finalized(upgrade)
        return UpgradeStatus(
            summary=f"{name} is complete on every node and {outlook}",
            waits=Waits.ITSELF if due else Waits.FINALIZING,
            next=f"{_FINALIZE}, or dwctl upgrade rollback",
            since_unix_ms=None if due else upgrade.phase_unix_ms,
        )
    activity, next_command = {
        Phase.CANARY: (f"is testing the canary {upgrade.canary}", _RESUME_OR_ROLLBACK),
        Phase.ROLLING: ("is rolling out", _RESUME_OR_ROLLBACK),
        Phase.ROLLING_BACK: ("is being rolled back", _RESUME),
        Phase.FINALIZING: ("is being finalized", _RESUME if job else _FINALIZE),
    }.get(phase, ("is resuming", _RESUME))
    return _describe_activity(name, activity, job, next_command)


def _explain_not_finalized(upgrade: Upgrade) -> str:
    if upgrade.auto_finalize_refusal:
        return f"cannot be finalized automatically: {upgrade.auto_finalize_refusal}"
    if upgrade.auto_finalize_job:
        return f"is not finalized: {job_name(JobId(upgrade.auto_finalize_job))} ended without finalizing it"
    return "is not finalized"


def _describe_activity(name: str, activity: str, job: JobRow | None, next_command: str) -> UpgradeStatus:
    if job is None:
        return UpgradeStatus(
            summary=f"{name} {activity}, but has no running job", waits=Waits.OPERATOR, next=next_command
        )
    if job.state is JobState.PAUSED:
        return UpgradeStatus(summary=f"{name} {activity}, but is paused", waits=Waits.OPERATOR, next=next_command)
    return UpgradeStatus(summary=f"{name} {activity}", waits=Waits.ITSELF, next=f"dwctl job watch {job_name(job.job)}")

"""Stores each backup policy's progress, called its cursor.

A cursor names the policy's newest backup. It also names the changelog hold that makes the metadata shards retain all
changes since that backup.

A run is one backup job. A base backup is a full backup, on which later incremental backups build. An archive holds the
changes that the archiver copies continuously between backups.
"""

import hashlib
from collections.abc import Callable, Iterable
from dataclasses import field, replace

import structlog

from dwd.base.frozen import frozen
from dwd.base.ids import GroupId, JobId, Stamp
from dwd.features.backup.capture.holds import Hold, parse_hold_name
from dwd.features.backup.catalogue import repo_lock
from dwd.features.backup.catalogue.entries import Gap, Policy, Run, gaps
from dwd.features.backup.context import DrContext
from dwd.features.backup.core.saved import UNSAVED_NAMES_MAX, SavedVersion, Scope
from dwd.meta.core.control.job_rows import JobArgument, JobRow
from dwd.meta.core.shard.changelog.commands import HoldRow
from dwd.meta.jobs.kinds import RunningJob
from dwd.meta.records import Records, zero_padded_name

_log = structlog.get_logger("dwd.dr")

TRACK_KIND = "backup.track"
RUN_KIND = "backup.run"
ANY_MAP = -1
"""The value of `Source.shard_map_epoch` which means that the hold stays valid through shard splits and merges.

The archive then has one stream of changes for all shards, instead of one for each shard.
"""
ALL_SHARDS = 0
"""The number of the stream that all shards share. In release 1.1, each shard had a stream under its own number."""


@frozen
class Source:
    """The scope and destination of a backup. A hold is valid only while these stay the same."""

    repo: str = ""
    scope: Scope = field(default_factory=Scope)
    shard_map_epoch: int = 0
    recoveries: int | None = None
    """How many times the cluster had recovered from quorum loss when the base backup was taken.

    Any further recovery raises an alarm. Release 1.1 does not record this field.
    """


@frozen
class Loss:
    """Describes the object versions that were backed up without their data.

    `names` lists some of the versions, and `since` is when the oldest version was written.
    """

    since: Stamp
    names: str
    versions: int = 0
    found_by: JobId | None = field(default=None, compare=False)
    """The first backup job that failed to save exactly these versions."""


def summarize_loss(versions: Iterable[SavedVersion]) -> Loss | None:
    """Summarizes the versions saved without their data, or returns None if there are none."""
    if not (unsaved := [version for version in versions if version.lacks_data]):
        return None
    names = ", ".join(str(version.name) for version in unsaved[:UNSAVED_NAMES_MAX])
    return Loss(since=min(version.content.modified for version in unsaved), names=names)


@frozen
class Checkpoint:
    """The tree of an unfinished incremental backup. It contains the changes up to `reached`, which the hold lacks."""

    tree: str
    reached: Stamp


@frozen
class PolicyCursor:
    """The backup progress of one policy.

    The record exists from before the policy's first changelog hold is set until its last hold is released.
    """

    source: Source = field(default_factory=Source)
    hold: str = ""
    hold_bytes: int = 0
    """The size limit of the changelog hold, as last sent to all shards."""
    last: Run | None = None
    archive: int = 0
    """The number of the archive's folder in the repository, or 0 if nothing is archived.

    While it is set, only the archiver may discard changes that the hold retains.
    """
    trouble: str = ""
    """Why the archiver's last attempt failed."""
    archiver_blocked: bool = False
    """Whether the archiver failed because the target is full or not mounted."""
    blocked: str = ""
    """Why a run could not write to the repository, such as a full disk. It is cleared when a run succeeds."""
    pruned_for: JobId | None = None
    """The last run that started a prune job to free space in the repository."""
    wanted: int = 0
    """The timestamp up to which a flush was requested. The archiver advances to it even if nothing has changed."""
    loss: Loss | None = None
    """The versions that were saved without their data.

    While this is set, every run is a base backup, which tries again to read that data.
    """
    control: bytes = b""
    """The digest of the newest control state (buckets, users and settings) in the repository.

    Release 1.1 does not record it.
    """
    control_changed_unix_ms: int = 0
    """When the cluster's control state was first seen to differ from the digest in `control`."""
    checkpoint: Checkpoint | None = None
    """Where the next incremental backup continues, if a run has trimmed the hold and has not finished."""


def control_digest(saved: bytes) -> bytes:
    """Returns the digest of a `SavedControl`, given as JSON."""
    return hashlib.sha256(saved).digest()


def policy_cursors(dr: DrContext) -> Records[PolicyCursor]:
    """Returns the cursors, keyed by policy name."""
    return dr.records(TRACK_KIND, PolicyCursor)


async def save_checkpoint(dr: DrContext, job: RunningJob, repo: str, checkpoint: Checkpoint) -> None:
    """Records a checkpoint for the job's policy, and protects its tree from prunes."""
    policy = job.arguments["policy"]
    record = await policy_cursors(dr).find(policy)
    earlier = [record.value.checkpoint.tree] if record and record.value.checkpoint else []  # in use until the update
    await repo_lock.keep_trees(dr, repo, job, policy, (*earlier, checkpoint.tree))
    await policy_cursors(dr).update(
        policy, lambda old: replace(old or PolicyCursor(), checkpoint=checkpoint), fence=job.fence
    )


def source_of(dr: DrContext, policy: Policy) -> Source:
    """Returns the `Source` for a new base backup of the policy."""
    return Source(repo=policy.repo, scope=policy.scope, shard_map_epoch=ANY_MAP, recoveries=len(_list_recoveries(dr)))


def _list_recoveries(dr: DrContext) -> list[Stamp]:
    """Returns when the cluster was recovered from the loss of a quorum."""
    return [row.changed for row in dr.meta.view.topology().settings if row.name.startswith("recovery.")]


def is_recovered_since_base(dr: DrContext, track: PolicyCursor) -> bool:
    """Returns whether the cluster recovered from quorum loss after the base backup.

    Release 1.1 did not count recoveries, so the start time of the backup's job is compared instead. If that job's
    record is gone, the backup counts as older than every recovery.
    """
    if track.last is None:
        return False
    if track.source.recoveries is not None:
        return track.source.recoveries < len(_list_recoveries(dr))
    base = dr.meta.view.job(parse_hold_name(track.hold)[1]) if track.hold else None
    return any(base is None or base.created < stamp for stamp in _list_recoveries(dr))


def is_source_current(dr: DrContext, policy: Policy, source: Source) -> bool:
    """Returns whether `source` still matches the policy and the shard map, so that its changelog hold stays usable."""
    same = (source.repo, source.scope) == (policy.repo, policy.scope)
    return same and source.shard_map_epoch in {ANY_MAP, _get_shard_map_epoch(dr)}


def is_source_outdated(source: Source) -> bool:
    """Returns whether `source` is tied to one shard map, as those of release 1.1 are.

    A shard split would invalidate such a source, whereas a new base backup would survive splits.
    """
    return source.shard_map_epoch != ANY_MAP


def _get_shard_map_epoch(dr: DrContext) -> int:
    return dr.meta.view.topology().shard_map.epoch


def shards_by_stream(source: Source, shards: tuple[GroupId, ...]) -> dict[int, tuple[GroupId, ...]]:
    """Maps each change stream of the source's archive to the shards whose changes it contains."""
    return {ALL_SHARDS: shards} if source.shard_map_epoch == ANY_MAP else {shard: (shard,) for shard in shards}


async def read_cursor_hold(dr: DrContext, track: PolicyCursor) -> tuple[Hold, dict[GroupId, HoldRow]]:
    """Returns the cursor's changelog hold under the current shard map, and the hold's row from each shard."""

    async def read_hold() -> tuple[Hold, dict[GroupId, HoldRow]]:
        hold = Hold(dr, track.hold, shards_of(dr, track.source.scope))
        return hold, await hold.rows()

    return await dr.meta.retry_on_wrong_shard(read_hold, deadline=dr.deadline())


def shards_of(dr: DrContext, scope: Scope) -> tuple[GroupId, ...]:
    """Returns the shards that may hold objects in the scope. Raises Unavailable if this node knows no shards."""
    _ = dr.meta.view.shard_ranges()
    return dr.meta.holders(scope.bucket) if scope.bucket else dr.meta.shards()


def live_runs(dr: DrContext, policy: str) -> list[JobId]:
    """Returns a policy's unfinished runs, oldest first, from the local replica of the control Raft group."""
    return [row.job for row in runs_of(dr.meta.view.live_jobs(), policy)]


def runs_of(jobs: Iterable[JobRow], policy: str) -> list[JobRow]:
    """Returns the jobs that are backup runs of the policy."""
    return [row for row in jobs if row.kind == RUN_KIND and JobArgument(name="policy", value=policy) in row.arguments]


async def end_archive(dr: DrContext, policy: str, archive: int, since: Stamp, reason: str) -> None:
    """Records a gap in the archive and stops archiving. Does nothing if the policy no longer uses that archive."""
    record = await policy_cursors(dr).find(policy)
    if record is None or not archive or record.value.archive != archive:
        return
    _log.warning(
        "the archive has a gap until the next backup",
        policy=policy,
        reason=reason,
        hint="close it with `dwctl backup run`",
    )
    gap = Gap(policy=policy, since=since, reason=reason)
    await gaps(dr, record.value.source.repo).put(f"{policy}/{zero_padded_name(since)}", gap)
    await update_cursor(dr, policy, archive, lambda old: replace(old, archive=0))


async def update_cursor(
    dr: DrContext, policy: str, archive: int, change: Callable[[PolicyCursor], PolicyCursor]
) -> None:
    """Updates a policy's cursor, unless the policy no longer uses that archive."""
    await policy_cursors(dr).update(
        policy, lambda old: change(old) if old and old.archive == archive else old or PolicyCursor()
    )

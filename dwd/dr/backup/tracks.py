"""Keeps where each policy stands: its newest backup, and the hold that has the changes since."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass, field, replace

import structlog

from dwd.base.ids import GroupId, JobId, Stamp
from dwd.dr.catalogue.entries import Gap, Policy, Run, gaps
from dwd.dr.core.saved import UNSAVED_NAMES_MAX, SavedVersion, Scope
from dwd.dr.parts import DrParts
from dwd.meta.core.control.job_rows import JobArgument, JobRow
from dwd.meta.records import Records, numbered

_log = structlog.get_logger("dwd.dr")

TRACK_KIND = "backup.track"
RUN_KIND = "backup.run"


@dataclass(frozen=True, slots=True, kw_only=True)
class Source:
    """What is backed up where to. A hold serves only as long as this stays the same."""

    repo: str = ""
    scope: Scope = field(default_factory=Scope)
    shard_map_epoch: int = 0


@dataclass(frozen=True, slots=True, kw_only=True)
class Loss:
    """Names some versions whose bytes the repository lacks. `since` is when the oldest of them was written."""

    since: Stamp
    names: str
    versions: int = 0
    found_by: JobId | None = field(default=None, compare=False)
    """The first run that lacked just these."""


def loss_among(versions: Iterable[SavedVersion]) -> Loss | None:
    """Returns None if all these versions were saved with their bytes."""
    if not (found := [one for one in versions if one.unsaved]):
        return None
    names = ", ".join(str(one.name) for one in found[:UNSAVED_NAMES_MAX])
    return Loss(since=min(one.content.modified for one in found), names=names)


@dataclass(frozen=True, slots=True, kw_only=True)
class Track:
    """Exists from before a policy's first hold until its last one is released."""

    source: Source = field(default_factory=Source)
    hold: str = ""
    last: Run | None = None
    archive: int = 0
    """The folder that the archiver ships to; only the archiver trims the hold then. 0 while it does not ship."""
    trouble: str = ""
    """Why the archiver's last turn failed."""
    archiver_blocked: bool = False
    """That trouble is a target which is full or not mounted."""
    blocked: str = ""
    """Why the target kept a run from going on. It stays until a run succeeds."""
    pruned_for: JobId | None = None
    """The last run that has asked for a prune."""
    wanted: int = 0
    """The archiver ships up to this stamp even if nothing has changed."""
    loss: Loss | None = None
    """While there is one, every run is a base, which tries those bytes again."""


def tracks(parts: DrParts) -> Records[Track]:
    """Returns the tracks, by the names of their policies."""
    return parts.records(TRACK_KIND, Track)


def source_of(parts: DrParts, policy: Policy) -> Source:
    """Returns the source that the policy has now."""
    return Source(repo=policy.repo, scope=policy.scope, shard_map_epoch=parts.meta.view.topology().shard_map.epoch)


def shards_of(parts: DrParts, scope: Scope) -> tuple[GroupId, ...]:
    """Returns the shards that may have versions of a scope. Raises Unavailable while this node knows of none."""
    _ = parts.meta.view.shard_ranges()
    return parts.meta.holders(scope.bucket) if scope.bucket else parts.meta.shards()


def live_runs(parts: DrParts, policy: str) -> list[JobId]:
    """Returns the runs of a policy that are not over, oldest first, as this node's copy of control has them."""
    return [row.job for row in runs_of(parts.meta.view.live_jobs(), policy)]


def runs_of(jobs: Iterable[JobRow], policy: str) -> list[JobRow]:
    """Returns those of the jobs that back a policy up."""
    return [row for row in jobs if row.kind == RUN_KIND and JobArgument(name="policy", value=policy) in row.arguments]


async def end_archive(parts: DrParts, policy: str, archive: int, since: Stamp, reason: str) -> None:
    """Records a gap and stops the archiver, unless the policy has left that archive already."""
    kept = await tracks(parts).find(policy)
    if kept is None or not archive or kept.value.archive != archive:
        return
    _log.warning("the archive has a gap until the next backup", policy=policy, reason=reason)
    gap = Gap(policy=policy, since=since, reason=reason)
    await gaps(parts, kept.value.source.repo).put(f"{policy}/{numbered(since)}", gap)
    await amend(parts, policy, archive, lambda old: replace(old, archive=0))


async def amend(parts: DrParts, policy: str, archive: int, change: Callable[[Track], Track]) -> None:
    """Changes a track, unless the policy has left that archive."""
    await tracks(parts).update(policy, lambda old: change(old) if old and old.archive == archive else old or Track())

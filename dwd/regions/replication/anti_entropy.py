"""Compares all buckets with the other regions: on request, on schedule, and after a link recovers.

Normal replication assumes that acknowledged data stays stored. The comparison finds data that a region lost after
acknowledging it, for example by restarting on rolled-back disks.

The leader of the control Raft group runs the scheduled comparisons, and keeps the schedule only in memory. A comparison
therefore runs soon after that group gets a new leader, or the region is restored.
"""

from bisect import bisect_left
from collections.abc import Mapping
from dataclasses import dataclass
from typing import NamedTuple

import structlog

from dwd.base import backoff
from dwd.base.clock import Clock
from dwd.base.crdt.merkle import LEAVES
from dwd.base.errors import DwError, InvariantViolation
from dwd.base.ids import CONTROL_GROUP, RegionId, Stamp, stamp_ms
from dwd.base.regions import Federation, Region, RegionState
from dwd.meta.client import MetaClient
from dwd.meta.core.control.replication.commands import SumAccounts
from dwd.regions.membership.ports import Links
from dwd.regions.replication.comparison import BucketDiff, Cause, Comparison
from dwd.regions.replication.object_replicator import LOCAL_SECONDS
from dwd.regions.replication.shard_config import list_bucket_names, try_get_replication
from dwd.regions.replication.tree import Trees
from dwd.runtime.concurrency import iter_with_pauses
from dwd.runtime.worker import Progress

EVERY_SECONDS = 3_600.0
SETTLE_SECONDS = 20.0
"""How long a comparison waits after startup or after a link recovers.

Normal replication catches up in this time, which leaves less to compare.
"""
AGAIN_SECONDS = 120.0
"""The delay before the next comparison, if the last one repaired something or could not compare everything."""
PROOF_PAUSE_SECONDS_MIN = 0.5
"""The delay after a failed sync check. It doubles up to AGAIN_SECONDS."""
SLICE_SECONDS = 3.0
SLICE_LINES_MAX = 200
"""The number of result lines (buckets and example differences) after which a comparison pauses.

The limit keeps each partial result small enough for one message.
"""
_BUCKET_ERROR_CODES = frozenset({"geo.bucket_unknown", "geo.not_shared", "geo.settings_behind", "geo.settings_unknown"})
_REPLICATING_STATES = frozenset({RegionState.ACTIVE, RegionState.DRAINING, RegionState.FENCED})

_log = structlog.get_logger("dwd.geo")


class Bookmark(NamedTuple):
    """The position at which a comparison resumes."""

    bucket: str = ""
    leaf: int = 0


@dataclass(slots=True, kw_only=True)
class _Pass:
    due: float
    silences: int
    at: Bookmark = Bookmark()  # noqa: RUF009 - immutable
    clean: bool = True


@dataclass(slots=True, kw_only=True)
class SyncCheck:
    """The state of a check that two regions agree on all writes up to `since_unix_ms`. It repeats until it passes.

    The check passes if the Merkle roots are equal. While clients write, the roots differ, so it also passes if every
    differing entry is newer than that time and in transit. Differences that only an operator can repair do not block
    the check: `left` counts them.
    """

    since_unix_ms: int
    at: Bookmark = Bookmark()  # noqa: RUF009 - immutable
    flaw: str = ""
    """Why the latest attempt of this check failed."""
    left: int = 0
    unreadable: int = 0
    """How many of the versions in `left` the other region has, but cannot read."""
    unreadable_bucket: str = ""
    """The first bucket with such a version."""
    present: int = 0
    """How many versions this region has in the buckets that were compared."""
    holds: bool = False
    due: float = 0.0
    pause_seconds: float = 0.0


class AntiEntropy:
    """The `Worker` that compares this region's buckets with those of other regions.

    It runs on the leader of the control Raft group. `silences` counts the failed gossip requests to each region. A
    change in that count shows a link outage, and makes the next comparison run sooner.
    """

    name = "geo.compare"
    idle_seconds = 5.0

    def __init__(self, *, meta: MetaClient, links: Links, clock: Clock, silences: Mapping[RegionId, int]) -> None:
        self._meta, self._links, self._clock = meta, links, clock
        self._silences = silences
        self._passes: dict[RegionId, _Pass] = {}
        self._sync_checks: dict[RegionId, SyncCheck] = {}
        self._trees = Trees(meta, clock)
        self._trees.serve(links)

    async def compare(
        self, own: Region, other: Region, start: Bookmark, *, bucket: str = "", mend: bool
    ) -> tuple[list[BucketDiff], Bookmark | None]:
        """Compares the buckets that both regions store, or only `bucket`, for a few seconds.

        Returns the results and the position to resume from, or None when done. Errors are recorded in the results. An
        error that affects more than one bucket ends the comparison.
        """
        view, pause_at = self._meta.view, self._clock.monotonic() + SLICE_SECONDS
        results: list[BucketDiff] = []
        names = [bucket] if bucket else list_bucket_names(view)
        async for name in iter_with_pauses(names[bisect_left(names, start.bucket) :]):
            settings = try_get_replication(view, name)
            if settings is not None and not all(map(settings.is_stored_in, (own, other))):
                continue
            lines = sum(1 + len(result.examples) for result in results)
            if results and (lines >= SLICE_LINES_MAX or self._clock.monotonic() >= pause_at):
                return results, Bookmark(name)
            diff, identity = BucketDiff(bucket=name, region=other), view.shared_bucket_id(name)
            results.append(diff)
            try:
                partial = frozenset(side.number for side in (own, other) if view.replication(name).is_filtered(side))
                diff.by_rules = bool(partial)
                comparison = Comparison(
                    trees=self._trees,
                    links=self._links,
                    clock=self._clock,
                    identity=identity,
                    mend=mend,
                    found=diff,
                    partial=partial,
                )
                if (
                    leaf := await comparison.run(start.leaf if name == start.bucket else 0, pause_at=pause_at)
                ) < LEAVES:
                    return results, Bookmark(name, leaf)
            except InvariantViolation:
                raise
            except DwError as error:
                diff.trouble = error
                if error.code not in _BUCKET_ERROR_CODES:
                    break
        return results, None

    async def advance_sync_check(self, own: Region, other: Region, proof: SyncCheck) -> bool:
        """Continues a sync check for a few seconds, and queues missing versions to be sent again.

        Returns whether the check has passed. Raises DwError.
        """
        if proof.holds or self._clock.monotonic() < proof.due:
            return proof.holds
        if proof.at == Bookmark():
            proof.flaw, proof.left, proof.unreadable, proof.unreadable_bucket, proof.present = "", 0, 0, "", 0
        accounts = await self._meta.read(SumAccounts(), deadline=self._clock.monotonic() + LOCAL_SECONDS)
        clashing = {account.name for account in accounts.unsettled}
        results, resume_at = await self.compare(own, other, proof.at, mend=True)
        for diff in results:
            proof.left += diff.counts[Cause.DAMAGED] + diff.counts[Cause.REFUSED]
            if diff.here and (resume_at is None or resume_at.bucket != diff.bucket):
                proof.present += diff.here.versions
            if diff.unreadable:
                proof.unreadable += diff.unreadable
                proof.unreadable_bucket = proof.unreadable_bucket or diff.bucket
            if diff.trouble is not None:
                if diff.bucket not in clashing or diff.trouble.code not in _BUCKET_ERROR_CODES:
                    proof.flaw = diff.trouble.message
            elif diff.counts[Cause.MISSING] or 0 < stamp_ms(Stamp(diff.oldest)) <= proof.since_unix_ms:
                proof.flaw = f"bucket {diff.bucket} differs from its copy in {other.name}"
        proof.at, proof.holds = resume_at or Bookmark(), resume_at is None and not proof.flaw
        if resume_at is None and proof.flaw:
            proof.pause_seconds = backoff.double_pause(proof.pause_seconds, PROOF_PAUSE_SECONDS_MIN, AGAIN_SECONDS)
            proof.due = self._clock.monotonic() + proof.pause_seconds
        return proof.holds

    def start_sync_check(self, region: RegionId) -> None:
        """Starts a new check that both regions have the same data.

        Call it when the region is unreachable or has just come back.
        """
        due = self._clock.monotonic() + self.idle_seconds
        self._sync_checks[region] = SyncCheck(since_unix_ms=self._clock.unix_ms(), due=due)

    def is_sync_pending(self, region: RegionId) -> bool:
        """Returns whether the region has a sync check that has not passed yet."""
        return region in self._sync_checks and not self._sync_checks[region].holds

    async def work(self) -> Progress:
        """Schedules or continues the comparison with each peer region, and advances pending sync checks."""
        federation = self._meta.view.federation()
        if federation is None or federation.own.state not in _REPLICATING_STATES or not self._meta.leads(CONTROL_GROUP):
            self._passes.clear()
            return Progress.IDLE
        progress = Progress.IDLE
        for region in federation.peers():
            silences, now = self._silences.get(region.number, 0), self._clock.monotonic()
            scheduled = self._passes.get(region.number)
            if region.state not in _REPLICATING_STATES:
                self._passes.pop(region.number, None)
            elif scheduled is None or (scheduled.silences != silences and scheduled.due > now + SETTLE_SECONDS):
                self._passes[region.number] = _Pass(due=now + SETTLE_SECONDS, silences=silences)
            elif scheduled.due <= now:
                await self._continue_pass(federation, region, scheduled)
                progress = Progress.BUSY
            if region.state in _REPLICATING_STATES and self.is_sync_pending(region.number):
                proof = self._sync_checks[region.number]
                if await self.advance_sync_check(federation.own, region, proof):
                    _log.info(
                        "comparison confirmed that the regions are in sync again",
                        region=region.name,
                        left_to_operators=proof.left,
                    )
                elif proof.at != Bookmark():
                    progress = Progress.BUSY
        return progress

    async def _continue_pass(self, federation: Federation, region: Region, state: _Pass) -> None:
        results, resume_at = await self.compare(federation.own, region, state.at, mend=True)
        for diff in results:
            missing, damaged = diff.counts[Cause.MISSING], diff.counts[Cause.DAMAGED]
            state.clean = state.clean and not missing and diff.trouble is None
            if missing or damaged:
                _log.warning(
                    "regions differ",
                    region=region.name,
                    bucket=diff.bucket,
                    resent=missing,
                    damaged=damaged,
                    hint="if this repeats, run `dwctl geo verify`",
                )
        if resume_at is not None:
            state.at = resume_at
        else:
            due = self._clock.monotonic() + (EVERY_SECONDS if state.clean else AGAIN_SECONDS)
            self._passes[region.number] = _Pass(due=due, silences=state.silences)

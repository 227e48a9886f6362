"""Keeps an outward mirror from destroying what others wrote to its target while the mirror was interrupted.

Applications may fail over to the target during an outage. So whenever a node takes a mirror up, it first compares the
whole target, and changes nothing. The mirror pauses if it would overwrite or delete what others wrote.
Until a whole pass has followed an interruption, each object is checked again just before it is replaced or deleted.

A missing copy alone never pauses the mirror. Copying it again destroys nothing, and it may never have been copied: an
object can enter the source with an old time, such as from another region, or when a delete marker is removed.

A new mirror accepts the target as it is, because the operator has confirmed that. A mirror that runs without
interruption repairs what others change. `core.target_history` tells the mirror's own copies from foreign writes.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field, replace

import structlog

from dwd.base.clock import Clock
from dwd.base.errors import InvariantViolation, Unavailable
from dwd.base.ids import job_name
from dwd.meta.core.control.commands import AskJob
from dwd.meta.core.control.job_rows import JobWish
from dwd.meta.core.fencing import FENCED
from dwd.meta.jobs.kinds import LeaseLost, RunningJob
from dwd.objects.s3client.core.paging import LoopGuard
from dwd.objects.s3client.ports import RemoteBucket, RemoteObject
from dwd.objects.transfer.bucket_pair import BucketPair
from dwd.objects.transfer.core.differences import FOREIGN, Difference, DifferenceKind
from dwd.objects.transfer.core.progress import MirrorStatus
from dwd.objects.transfer.core.target_history import CLOCK_SKEW_MS_MAX, TargetHistory
from dwd.objects.transfer.differences import ObjectComparison, Position
from dwd.objects.transfer.lookup import read_first_page
from dwd.objects.transfer.mirror_records import MirrorRecords

KEYS_NAMED = 3
SUSPENSION_SECONDS_MIN = 15.0
SURVEYING = "a check of the target for what others wrote to it"
_log = structlog.get_logger("dwd.transfer")


@dataclass
class _Survey:
    """The progress of one comparison of the whole target. It outlasts errors, so that a large target gets done."""

    position: Position | None = field(default_factory=Position)
    newest_ms: int = 0
    foreign: int = 0
    endangered_keys: list[str] = field(default_factory=list)
    harmless_ms: tuple[int, ...] = ()
    """The earliest and the latest time of the foreign objects that the mirror would leave alone."""

    def add(self, difference: Difference, history: TargetHistory) -> None:
        self.foreign += 1
        if difference.kind is DifferenceKind.DELETED_THERE:
            return
        if difference.kind is DifferenceKind.CREATED_THERE and not (history.deletes or history.is_restored):
            times = (*self.harmless_ms, difference.target_ms)
            self.harmless_ms = min(times), max(times)
        elif len(self.endangered_keys) < KEYS_NAMED:
            self.endangered_keys.append(difference.key)


class ForeignWriteCheck:
    """Checks the target of one outward mirror, for as long as this node holds the job's lease."""

    def __init__(self, records: MirrorRecords, clock: Clock, pair: BucketPair, *, deletes: bool) -> None:
        self._records, self._clock, self._pair, self._deletes = records, clock, pair, deletes
        self._history: TargetHistory | None = None
        self._survey: _Survey | None = _Survey()
        self._interrupted_ms = 0
        """When the mirror last resumed, or 0 once a pass that began after that has ended."""
        self._clock_offset_seconds = self._measure_clock_offset()

    def is_survey_due(self) -> bool:
        """Returns whether to call `survey`. It notices a suspended machine, whose only node keeps its lease."""
        earlier, self._clock_offset_seconds = self._clock_offset_seconds, self._measure_clock_offset()
        if self._clock_offset_seconds - earlier > SUSPENSION_SECONDS_MIN:
            self._survey = _Survey()
            self.note_interruption()
        return self._survey is not None

    def note_interruption(self) -> None:
        self._interrupted_ms = self._clock.unix_ms()

    def note_complete_pass(self, began_ms: int) -> None:
        if began_ms >= self._interrupted_ms:
            self._interrupted_ms = 0

    async def survey(self, job: RunningJob, source: RemoteBucket, target: RemoteBucket, status: MirrorStatus) -> None:
        """Compares the whole target. Pauses the job and raises LeaseLost if foreign writes are in the way."""
        survey, history = self._survey or _Survey(), await self._load_history(job, status)
        if history is None:
            await self._find_newest(job, target, survey)
            history = TargetHistory(job=job.id, deletes=self._deletes)
        else:
            comparison = ObjectComparison(source, target, prefix=self._pair.prefix, history=history)
            while survey.position is not None:
                await job.report(blocker=SURVEYING)
                differences, survey.position = await comparison.compare_page(survey.position)
                survey.newest_ms = max(survey.newest_ms, comparison.newest_ms)
                for difference in differences:
                    if difference.kind in FOREIGN:
                        survey.add(difference, history)
        if survey.endangered_keys:
            await self._pause(job, history, survey)
        first_ms, last_ms = survey.harmless_ms or (0, -1)
        accepted = replace(
            history,
            accepted_ms=survey.newest_ms,
            protected_from_ms=first_ms,
            protected_until_ms=last_ms,
            copied_until_ms=self._clock.unix_ms() if history.is_restored else history.copied_until_ms,
            in_step_ms=0,
            has_unmarked_copies=False,
            is_restored=False,
        )
        self._history = await self._records.save_history(self._pair, accepted, job.fence)
        await self._records.update_findings(
            job.fence, lambda old: replace(old, foreign=0, foreign_keys=(), paused_ms=0)
        )
        self._survey = None

    async def announce_copies(self, job: RunningJob, objects: Sequence[RemoteObject]) -> None:
        """Records that the mirror may copy these source objects. Call it before the first copy starts."""
        history = self._require_history()
        if (newest_ms := max(entry.modified_unix_ms for entry in objects)) > history.copied_until_ms:
            history = replace(history, copied_until_ms=newest_ms)
            self._history = await self._records.save_history(self._pair, history, job.fence)

    async def require_own(
        self, source: RemoteBucket, target: RemoteBucket, pairs: Sequence[tuple[RemoteObject | None, RemoteObject]]
    ) -> None:
        """Checks target objects that are about to be replaced by their source objects, or deleted.

        Raises Unavailable if one is foreign. The job's next attempt then surveys the target, and pauses.
        """
        if self.is_survey_due():
            raise Unavailable("transfer.suspended", "this node was suspended, so the target must be checked again")
        history, is_wary = self._require_history(), self._interrupted_ms > 0
        unsure = [pair for pair in pairs if history.needs_lookup(pair[1], after_interruption=is_wary)]
        comparison = ObjectComparison(source, target, prefix=self._pair.prefix, history=history)
        for difference in await comparison.compare_pairs(unsure):
            if difference.kind in FOREIGN:
                self._survey = _Survey()
                raise Unavailable("transfer.foreign_write", f"someone else wrote {difference.key!r} in the target")

    async def _load_history(self, job: RunningJob, status: MirrorStatus) -> TargetHistory | None:
        """Returns the history to judge the target by, or None for a new mirror."""
        history = await self._records.find_history(self._pair)
        if history is None and not status.began_ms:
            return None
        if history is None:  # release 1.4 started the mirror
            accepted_ms, now_ms = status.began_ms - CLOCK_SKEW_MS_MAX, self._clock.unix_ms()
            history = TargetHistory(
                job=job.id, accepted_ms=accepted_ms, copied_until_ms=now_ms, has_unmarked_copies=True
            )
        return replace(
            history,
            job=job.id,
            deletes=self._deletes,
            in_step_ms=status.in_step_ms,
            is_restored=history.is_restored or not (history.job == job.id or self._records.is_live(history.job)),
        )

    async def _find_newest(self, job: RunningJob, target: RemoteBucket, survey: _Survey) -> None:
        after = survey.position.after if survey.position else ""
        guard = LoopGuard(after)
        while page := await read_first_page(target, prefix=self._pair.prefix, after=after):
            guard.advance(after := page[-1].key)
            survey.position = Position(after=after)
            survey.newest_ms = max(survey.newest_ms, *(entry.modified_unix_ms for entry in page))
            await job.report()

    async def _pause(self, job: RunningJob, history: TargetHistory, survey: _Survey) -> None:
        now_ms, keys = self._clock.unix_ms(), tuple(survey.endangered_keys)
        _ = await self._records.save_history(self._pair, history, job.fence)
        await self._records.update_findings(
            job.fence,
            lambda old: replace(old, foreign=survey.foreign, foreign_keys=keys, paused_ms=old.paused_ms or now_ms),
        )
        _log.warning(
            "pausing a bucket mirror, because others changed its target",
            job=job_name(job.id),
            target=self._pair.url,
            objects=survey.foreign,
        )
        _ = await job.control(AskJob(job=job.id, wish=JobWish.PAUSE))
        raise LeaseLost(FENCED, f"job {job_name(job.id)} is paused")

    def _measure_clock_offset(self) -> float:
        """Returns the difference between the wall clock and the monotonic clock, which stops during a suspension."""
        return self._clock.unix_ms() / 1_000 - self._clock.monotonic()

    def _require_history(self) -> TargetHistory:
        if self._history is None:
            raise InvariantViolation("a mirror must survey its target before it changes it")
        return self._history

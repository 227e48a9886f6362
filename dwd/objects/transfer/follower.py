"""Runs one mirror: it follows the source's change feed, retries failed keys, and checks both sides when that is due.

A check is a sweep over all keys. The first one fills the target. Another server has no feed, so a mirror into this
cluster finds changes only by checks. A thorough check also compares the headers and tags of every object.

Invariants:
* `in_step_ms` advances only while no key is pending, and no change can have been missed. So the lag is never too low.
* A pending key is saved together with the feed positions that have passed it, and before the sweep's cursor does.
* Neither of those passes a large object that is still being copied (`background_copies`).
"""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Sequence
from dataclasses import replace

from dwd.base import backoff
from dwd.base.errors import Conflict, SafetyRefused
from dwd.base.ids import job_name
from dwd.base.units import DAY_SECONDS, KIB, counted
from dwd.meta.jobs.kinds import RunningJob
from dwd.objects.s3client.ports import RemoteBucket, RemoteObject
from dwd.objects.s3protocol.dates import iso_date
from dwd.objects.transfer.background_copies import BackgroundCopies, FeedPoint
from dwd.objects.transfer.bucket_pair import BucketOpener
from dwd.objects.transfer.change_feed import TRUNCATED, TRUSTED_MS, ChangeFeed, Positions
from dwd.objects.transfer.contents import Verdicts
from dwd.objects.transfer.core.backlog import Backlog, Cause
from dwd.objects.transfer.core.comparison import Scrutiny
from dwd.objects.transfer.core.marks import Marking
from dwd.objects.transfer.core.progress import FailedObject, SweepProgress, decode_status, encode_status, truncate_rows
from dwd.objects.transfer.core.target_history import TargetHistory
from dwd.objects.transfer.differences import Mismatch
from dwd.objects.transfer.mirror_records import Findings, MirrorRecords, list_open_uploads
from dwd.objects.transfer.mirror_spec import MirrorSpec
from dwd.objects.transfer.mirror_sweep import MirrorSweep
from dwd.objects.transfer.recreation import MADE_AGAIN, SourceEvidence, Witness
from dwd.objects.transfer.version_sweep import VersionOptions, VersionSweep
from dwd.runtime.concurrency import first_error

POLL_SECONDS = 1.0
REST_SECONDS = 20.0
"""The longest wait between progress reports. A job that does not report for a long time is reassigned."""
REPORT_MS = 4_000
"""How often an idle mirror reports that it is still in sync. Its lease is renewed as often."""
SAVE_MS = 30_000
"""How long advanced feed positions may stay unsaved. The next runner reads those changes again."""
ROUNDS_MAX = 10
"""How many pages of the feed are followed before a check gets its turn."""
RETRY_SECONDS_MIN, RETRY_SECONDS_MAX = 5.0, 600.0
RECHECK_MS_MIN, RECHECK_FACTOR = 3_600_000, 10
"""Failures that do not fit into the backlog are retried by a check: after an hour, or ten times a check's duration."""
THOROUGH_MS = 7 * DAY_SECONDS * 1_000
"""How often a mirror into this cluster compares all tags. No listing shows that they have changed."""
KEYS_NAMED = 3
UPLOADS_BYTES_MAX = 128 * KIB
"""The room for open uploads in the findings. It holds all running ones. JSON's escapes can triple it."""
UPLOADS_MAX = 32
"""With more open uploads, those of failed copies are aborted, and not kept for a retry."""
MASS_OBJECTS_MIN = 100
"""In a smaller source, only the deletion of the last objects is held back."""


class Follower:
    """Runs a mirror until an error occurs. It is the `Ledger` of its sweeps."""

    def __init__(
        self,
        job: RunningJob,
        spec: MirrorSpec,
        saved: Findings,
        *,
        places: BucketOpener,
        records: MirrorRecords,
        open_sides: Callable[[], Awaitable[tuple[RemoteBucket, RemoteBucket]]],
    ) -> None:
        self._job, self._spec, self._places, self._records, self._open_sides = job, spec, places, records, open_sides
        self._feed = places.open_feed(spec.between) if spec.outward else None
        self._rate = places.rate(spec.between.rate)
        self._status = decode_status(job.cursor)
        self._saved = self._state = saved
        self._backlog = Backlog(saved.pending, saved.unlisted)
        self._seen: set[str] = set()
        """The listed keys of the backlog that the running check has confirmed."""
        self._saved_ms = self._reported_ms = self._retry_ms = 0
        self._retry_seconds = 0.0
        self._tasks = asyncio.TaskGroup()
        start = FeedPoint(number=0, positions=saved.positions, read_ms=self._status.in_step_ms)
        self._background = BackgroundCopies(self._tasks, start)
        self.uploads = list_open_uploads(job.cursor, saved)
        self.verdicts = Verdicts()
        self._witness = Witness(spec.between.prefix)
        self._evidence = SourceEvidence(places, spec.between)
        self._doubts_source = False
        """Whether the running check has found that the remote source may be another bucket than before."""

    @property
    def tally(self) -> SweepProgress:
        return self._status.tally

    @tally.setter
    def tally(self, tally: SweepProgress) -> None:
        self._status = replace(self._status, tally=tally)

    async def check_soon(self) -> None:
        """Requests a check of all keys. A running check has passed some already, so another one follows it."""
        self._request_check()
        await self._save()

    async def run(self) -> None:
        try:
            async with self._tasks:
                await self._follow_and_check()
        except BaseExceptionGroup as group:
            raise first_error(group) from group

    async def _follow_and_check(self) -> None:
        if self._feed is not None:
            await self._require_positions(self._feed)
        marked_all = self._records.marks_all_copies()
        while True:
            if not marked_all and (marked_all := self._records.marks_all_copies()):
                self._request_check()  # the upgrade has ended, so copies with tags can get their digests
            await self._follow()
            if self._state.wants_check or self._status.next_ms <= self._now():
                await self._check()
            seconds_left = (self._status.next_ms - self._now()) / 1_000
            if seconds_left > 0 and not self._state.wants_check:
                await self._report_wait()
                await self._job.wait(min(seconds_left, POLL_SECONDS if self._feed else REST_SECONDS))

    async def load_history(self) -> TargetHistory:
        if (history := await self._records.find_history(self._spec)) is None:  # release 1.5 cancelled a twin
            history = await self._records.accept_target(self._spec, self._job.id, (await self._open_sides())[1])
        return history.as_of(self._status.in_step_ms, outward=self._spec.outward)

    async def announce_copies(self, due: Sequence[Mismatch]) -> None:
        newest_ms = max((item.source.modified_unix_ms for item in due if item.source), default=0)

        def note_copies(old: TargetHistory) -> TargetHistory:
            return replace(old, copied_until_ms=max(old.copied_until_ms, newest_ms))

        await self._records.update_history(self._spec, note_copies, self._job.fence)

    def choose_scrutiny(self, source: RemoteObject, target: RemoteObject) -> Scrutiny:
        state = self._state
        if state.is_thorough:
            return Scrutiny.METADATA
        if not self._spec.outward:
            return Scrutiny.METADATA if source.modified_unix_ms > state.remote_ms else Scrutiny.CONTENT
        is_untouched = target.modified_unix_ms <= state.remote_ms and source.modified_unix_ms < state.checked_ms
        return Scrutiny.SIZE if is_untouched else Scrutiny.CONTENT

    def add_pending(self, key: str, cause: Cause, why: str = "") -> None:
        if self._backlog.add(key, cause, why):
            self._seen.add(key)
        elif self._state.is_thorough:
            self._state = replace(self._state, has_gap=True)

    def count_objects(self, change: int) -> None:
        if self._spec.outward and self._spec.deletes:
            objects = max(0, self._state.objects + change)
            self._state = replace(self._state, objects=objects, objects_peak=max(objects, self._state.objects_peak))

    async def find_objection(self, deletions: int) -> str:
        if self._spec.outward:
            return "the source has lost most of its objects" if self._has_lost_most(deletions) else ""
        if (known_ms := self._state.same_source_ms) and not (self._doubts_source or self._may_empty()):
            self._doubts_source = await self._evidence.may_be_new(known_ms)
        return MADE_AGAIN if self._doubts_source else ""

    def encode_cursor(self, tally: SweepProgress) -> bytes:
        return encode_status(replace(self._status, tally=tally))

    async def finish_page(self, sweep: MirrorSweep) -> None:
        await self._save()
        await self._follow(sweep)
        while await self._background.wait_for_check(POLL_SECONDS):
            await self._follow(sweep)
            await self._job.report(cursor=encode_status(self._status))

    def _has_lost_most(self, deletions: int) -> bool:
        peak, objects = self._state.objects_peak, self._state.objects + self._background.count_new_objects()
        return peak >= MASS_OBJECTS_MIN and 2 * (objects - deletions) < peak

    async def _allow_deletions(self) -> None:
        if objection := await self.find_objection(0):
            self._doubts_source = False
            hint = f"if this is intended, run `dwctl bucket resolve {job_name(self._job.id)} --keep source`"
            raise SafetyRefused("transfer.new_source", f"{objection}, so nothing is deleted", hint=hint)

    async def _look_for_witness(self, changed: Collection[str]) -> None:
        """Requests a check if the remote target has lost an earlier copy, as it has if its bucket was made again."""
        if not (self._spec.outward and self._status.in_step_ms) or self._backlog.count(*Cause):
            return
        busy = {*changed, *self._background.keys}
        if key := await self._witness.find_lost_key(await self._open_sides(), await self.load_history(), busy):
            self.add_pending(key, Cause.DELETED)
            self._request_check()

    async def _require_positions(self, feed: ChangeFeed) -> None:
        """Starts at the feed's end if there are no positions, or if a shard has been recovered to an earlier state."""
        end, known = await feed.find_end(), self._state.positions
        if not known or any(index < known.get(group, 0) for group, index in end.items()):
            self.count_objects(0 if known else self._status.tally.objects)  # as release 1.5 last counted them
            self._skip_to(end)

    def _skip_to(self, end: Positions) -> None:
        self._background.compare_all_again()  # the check passes over their keys
        self._advance(end)
        self._state = replace(self._state, has_gap=True)
        self._request_check()

    def _advance(self, positions: Positions, read_ms: int = 0) -> None:
        """Notes that the changes up to these positions are copied, pending, or being copied in the background."""
        old = self._background.point
        self._background.point = FeedPoint(number=old.number + 1, positions=positions, read_ms=read_ms or old.read_ms)

    def _declare_in_step(self, until_ms: int) -> None:
        if oldest := self._background.find_oldest_point():
            until_ms = min(until_ms, oldest.read_ms)
        self._status = replace(self._status, in_step_ms=max(self._status.in_step_ms, until_ms))

    def _request_check(self) -> None:
        self._state = replace(self._state, wants_check=bool(self._status.began_ms))

    async def _follow(self, sweep: MirrorSweep | None = None) -> None:
        """Copies the changed keys, and retries the failed ones. `sweep` is that of the running check, if any."""
        if self._feed is None:
            return
        had_foreign, had_failed = (bool(self._backlog.list_keys(cause)) for cause in (Cause.FOREIGN, Cause.FAILED))
        await self._finish_background_copies(sweep)
        failed = [key for key in self._backlog.list_keys(Cause.FAILED) if key not in self._background.keys]
        if failed and self._now() >= self._retry_ms:
            self._retry_seconds = backoff.double_pause(self._retry_seconds, RETRY_SECONDS_MIN, RETRY_SECONDS_MAX)
            await self._sync_keys(failed, sweep)
            self._retry_ms = self._now() + int(self._retry_seconds * 1_000)
        caught_up_ms = await self._read_feed(self._feed, sweep)
        if not self._backlog.list_keys(Cause.FAILED):
            self._retry_seconds, self._retry_ms = 0.0, self._now() + int(RETRY_SECONDS_MIN * 1_000)
            if had_failed and self._has_lost_most(0):
                self._request_check()  # the deleted objects are back, and must be counted
        if had_foreign and not self._backlog.list_keys(Cause.FOREIGN):
            self._request_check()  # it finds what was not listed, and refills what was deleted
        await self._save()
        if caught_up_ms and not (self._state.has_gap or self._state.is_thorough or self._backlog.count(*Cause)):
            self._declare_in_step(caught_up_ms)

    async def _finish_background_copies(self, sweep: MirrorSweep | None) -> None:
        unlisted, repeated = self._backlog.unlisted.total(), list[str]()
        for copy in self._background.pop_ended():
            key, self._reported_ms = copy.due.key, 0
            if copy.outcome is True and copy.due.target is None and not copy.is_for_check:
                self.count_objects(1)
            if copy.moved_from and isinstance(copy.outcome, FailedObject) and not copy.changed_since:
                self.add_pending(copy.moved_from, Cause.FAILED, "the object was moved, and its copy has not arrived")
            elif copy.moved_from:
                repeated.append(copy.moved_from)
            if copy.changed_since or copy.outcome is False:
                repeated.append(key)
            elif isinstance(copy.outcome, FailedObject):
                self.add_pending(key, Cause.FAILED, copy.outcome.why)
            else:
                self._backlog.remove(key)
        self._note_overflow(unlisted)
        await self._sync_keys(repeated, sweep)
        if len(self.uploads) > UPLOADS_MAX:
            await (sweep or await self._create_sweep()).discard_uploads(self.uploads.keys() - {*self._background.keys})

    async def _read_feed(self, feed: ChangeFeed, sweep: MirrorSweep | None) -> int:
        """Returns the time up to which all changes were read, or 0 if more remain."""
        for _ in range(ROUNDS_MAX):
            if self._background.is_full:
                break
            asked_ms, point = self._now(), self._background.point
            try:
                changed = await feed.read(point.positions)
            except Conflict as error:
                if error.code != TRUNCATED:
                    raise
                self._skip_to(await feed.find_end())
                return 0
            await self._sync_keys(changed.keys, sweep)
            if point.positions.keys() - changed.positions.keys() and asked_ms - point.read_ms > TRUSTED_MS:
                self._skip_to(changed.positions)
            self._advance(changed.positions, 0 if changed.has_more else asked_ms)
            if not changed.has_more:
                return asked_ms
        return 0

    async def _sync_keys(self, changed: Collection[str], sweep: MirrorSweep | None, *, refills: bool = True) -> None:
        with self._background.release(changed) as keys:
            if not keys:
                return
            used, unlisted = sweep or await self._create_sweep(), self._backlog.unlisted.total()
            were_pending = [self._backlog.listed[key] for key in keys & self._backlog.listed.keys()]
            for key in keys:
                self._backlog.remove(key)
                self._seen.discard(key)
            await self._look_for_witness(keys)
            await used.sync_keys(keys, refills=refills)
        unfinished = {*self._background.keys, *self._background.moved_keys}
        for entry in were_pending:
            if entry.key in unfinished:  # the feed would not bring it again
                self.add_pending(entry.key, entry.cause, entry.why)
        self._note_overflow(unlisted)
        self._reported_ms = 0

    def _note_overflow(self, unlisted_before: int) -> None:
        """Leaves the keys that found no room in the backlog to a check."""
        if self._backlog.unlisted.total() > unlisted_before:
            self._state = replace(self._state, has_gap=True)
            if self._status.next_ms and self._backlog.unlisted[Cause.FAILED]:
                self._status = replace(self._status, next_ms=min(self._status.next_ms, self._now() + RECHECK_MS_MIN))

    async def _check(self) -> None:
        """Runs or resumes a check, and schedules the next."""
        if self._status.next_ms or not self._status.began_ms:
            await self._begin_check()
        if self._spec.versions:
            await self._sweep_versions()
        else:
            await self._sweep_objects(refills=False)
            if self._backlog.count(Cause.DELETED) and not self._backlog.count(Cause.FOREIGN):
                await self._begin_check()
                await self._sweep_objects(refills=True)
        if self._spec.outward and self._status.tally.changed:
            _ = await self._open_sides()  # a mirror under another address shows only once the target has objects
        await self._look_for_witness(())  # the check may have passed it long ago
        await self._finish_check()
        await self._follow()
        self._reported_ms = 0

    async def _begin_check(self) -> None:
        state, now_ms = self._state, self._now()
        begins_digests = not self._spec.versions and await self._prepare_digests()
        if not self._spec.versions:
            is_due = begins_digests or (not self._spec.outward and now_ms - state.thorough_ms >= THOROUGH_MS)
            state = replace(state, is_thorough=state.is_thorough or state.has_gap or is_due, has_gap=False)
        if self._spec.deletes or not self._spec.versions:
            remote_ms = await self._mark_remote_time()
            state = replace(state, began_remote_ms=remote_ms, same_source_ms=state.same_source_ms or remote_ms)
        self._state = replace(state, recounted=dict(self._backlog.unlisted), wants_check=False)
        self._doubts_source, self._evidence = False, SourceEvidence(self._places, self._spec.between)
        self._backlog.unlisted.clear()
        self._seen.clear()
        tally = self.tally.start_next_sweep() if self._status.began_ms else self.tally
        self._status = replace(self._status, tally=tally, began_ms=now_ms, next_ms=0)
        await self._job.report(cursor=encode_status(self._status), flush=True)  # before the record speaks of this check
        await self._save(at_once=True)
        if not self._spec.versions:
            marked_ms = self._state.began_remote_ms if self._spec.outward else now_ms

            def note_check(old: TargetHistory) -> TargetHistory:
                if begins_digests and not old.digests_from_ms:
                    old = replace(old, digests_from_ms=marked_ms, has_compared_metadata=False)
                return replace(old, arguments=dict(self._job.arguments))

            await self._records.update_history(self._spec, note_check, self._job.fence)

    async def _prepare_digests(self) -> bool:
        """Returns whether all marks have digests from this check on. Earlier copies must then not arrive any more."""
        if not self._records.marks_all_copies() or (await self.load_history()).digests_from_ms:
            return False
        await self._background.interrupt_all()
        if self.uploads:
            await (await self._create_sweep()).discard_uploads(self.uploads.keys())
        return True

    async def _mark_remote_time(self) -> int:
        if self._spec.outward and not self._status.began_ms:  # marking it again would delay the first copy
            return (await self.load_history()).accepted_ms - 1_000  # that second may not have ended yet
        return await (await self._places.there(self._spec.between)).mark_time(self._spec.between.prefix)

    async def _sweep_objects(self, *, refills: bool) -> None:
        sweep = await self._create_sweep()
        sweep.refills = refills
        counted_objects = (await sweep.run()).objects
        self.count_objects(counted_objects - self._state.objects)
        if self._spec.deletes:
            await sweep.prune()
        unseen = self._backlog.listed.keys() - {*self._seen, *self._background.keys}
        await self._sync_keys(unseen, sweep, refills=refills)
        await sweep.discard_uploads(self.uploads.keys() - {*self._backlog.listed, *self._background.keys})

    async def _sweep_versions(self) -> None:
        _ = await self._open_sides()  # raises if the target overlaps that of another job
        row = self._records.find_live_job(self._job.id)
        options = VersionOptions(
            prefix=self._spec.between.prefix,
            replaces_newer=True,
            deletes=self._spec.deletes,
            started=row.created if row else 0,
            empties=self._may_empty(),
            allow_deletions=self._allow_deletions,
        )
        sides = await self._places.open_versions(self._spec.between)
        tally = await VersionSweep(
            self._job, sides, self._status.tally, options, rate=self._rate, cursor=self.encode_cursor, is_mirror=True
        ).run()
        self._status = replace(self._status, tally=tally)
        self._backlog.unlisted[Cause.FAILED] = tally.trouble_count

    async def _finish_check(self) -> None:
        state, status, backlog, now_ms = self._state, self._status, self._backlog, self._now()
        next_ms = status.began_ms + self._spec.every_seconds * 1_000
        if backlog.unlisted[Cause.FAILED]:
            next_ms = min(next_ms, now_ms + max(RECHECK_MS_MIN, RECHECK_FACTOR * (now_ms - status.began_ms)))
        elif state.has_gap and not backlog.unlisted.total():
            next_ms = now_ms
        self._state = replace(
            state,
            is_thorough=False,
            thorough_ms=status.began_ms if state.is_thorough else state.thorough_ms,
            remote_ms=state.remote_ms if backlog.unlisted.total() else state.began_remote_ms,
            same_source_ms=state.same_source_ms if self._doubts_source else state.began_remote_ms,
            checked_ms=status.began_ms,
            recounted={},
            objects_peak=state.objects_peak if self._has_lost_most(0) and backlog.count(*Cause) else state.objects,
        )
        if not (self._spec.versions or backlog.count(Cause.FOREIGN)):
            await self._records.update_history(self._spec, TargetHistory.without_doubts, self._job.fence)
        if state.is_thorough:
            await self._records.update_history(
                self._spec, lambda old: replace(old, has_compared_metadata=old.digests_from_ms > 0), self._job.fence
            )
        await self._save(at_once=True)
        if not (backlog.count(*Cause) or state.has_gap):
            self._declare_in_step(status.began_ms)
        self._status = replace(self._status, next_ms=max(now_ms + 1, next_ms))

    async def _create_sweep(self) -> MirrorSweep:
        sides, spec = await self._open_sides(), replace(self._spec, empties=self._may_empty())
        marking = Marking.FULL
        if not self._records.marks_all_copies():  # no mirror can have `--no-encryption` until the upgrade has ended
            marking, spec = Marking.WITHOUT_DIGESTS, replace(spec, encryption=False)
        background = self._background if self._feed else None
        return MirrorSweep(self._job, sides, spec, ledger=self, rate=self._rate, marking=marking, background=background)

    def _may_empty(self) -> bool:
        return self._spec.empties and not self._state.checked_ms

    async def _save(self, *, at_once: bool = False) -> None:
        """Saves the state if the backlog has changed, and otherwise from time to time."""
        backlog, recounted = self._backlog, self._state.recounted
        failed, foreign = (
            sum(max(backlog.count(cause), len(backlog.list_keys(cause)) + recounted.get(cause, 0)) for cause in causes)
            for causes in ((Cause.FAILED,), (Cause.FOREIGN, Cause.DELETED))
        )
        is_foreign = backlog.count(Cause.FOREIGN) or recounted.get(Cause.FOREIGN)
        state = self._state = replace(
            self._state,
            positions=dict((self._background.find_oldest_point() or self._background.point).positions),
            pending=tuple(backlog.listed[key] for key in sorted(backlog.listed)),
            uploads=truncate_rows(tuple(self.uploads.values()), UPLOADS_BYTES_MAX),
            unlisted=dict(+backlog.unlisted),
            failed=failed,
            foreign=foreign if is_foreign else 0,
            foreign_keys=tuple(backlog.list_keys(Cause.FOREIGN)[:KEYS_NAMED]),
            overlap="",
        )
        saved = self._saved
        unhurried = replace(state, positions=saved.positions, objects=saved.objects, objects_peak=saved.objects_peak)
        is_urgent = at_once or unhurried != saved
        if state != saved and (is_urgent or self._now() - self._saved_ms >= SAVE_MS):
            await self._records.save_findings(state, self._job.fence)
            self._saved, self._saved_ms = state, self._now()

    async def _report_wait(self) -> None:
        if self._now() - self._reported_ms < REPORT_MS:
            return
        status, self._reported_ms = self._status, self._now()
        parts = [f"{'changes, and ' if self._feed else ''}the next check at {iso_date(status.next_ms)}"]
        if failed := self._state.failed:
            listed = (entry for entry in self._state.pending if entry.cause is Cause.FAILED)
            first = next(listed, None) or next(iter(status.tally.troubles), None)
            example = f", such as {first.key!r}: {first.why}" if first else ""
            parts.append(f"{counted(failed, 'object', commas=True)} cannot be copied{example}")
            parts.append(f"list them with `dwctl bucket compare {job_name(self._job.id)}`")
        await self._job.report(blocker="; ".join(parts), cursor=encode_status(status))

    def _now(self) -> int:
        return self._places.clock.unix_ms()

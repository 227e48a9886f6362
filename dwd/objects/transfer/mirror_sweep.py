"""Makes keys of a mirror's target equal to their present state in the source: all of them, or some that changed.

Invariants:
* What others wrote to the target is neither replaced nor deleted. Such keys go into the backlog.
* A target object is deleted only if a fresh lookup shows that the source lacks its key. It must also be unchanged since
  it was judged, as far as the server can check that. Many cannot, so it awaits no copy between judging and deleting,
  and judges again after a download.
* Nothing is deleted while the source is empty, has lost most of its objects, or is another bucket than before. That is
  usually a mistake.
"""

import asyncio
from collections.abc import Callable, Collection, Sequence
from dataclasses import replace
from functools import partial
from typing import Protocol

from dwd.base.errors import DwError
from dwd.base.ids import job_name
from dwd.meta.jobs.core.retries import is_outage
from dwd.meta.jobs.kinds import RunningJob
from dwd.objects.s3client.core.paging import LoopGuard
from dwd.objects.s3client.ports import RemoteBucket, RemoteObject
from dwd.objects.transfer.background_copies import BackgroundCopies, Outcome
from dwd.objects.transfer.contents import Verdicts
from dwd.objects.transfer.core.backlog import Cause
from dwd.objects.transfer.core.comparison import Scrutiny
from dwd.objects.transfer.core.differences import FOREIGN, DifferenceKind
from dwd.objects.transfer.core.marks import Marking
from dwd.objects.transfer.core.progress import FailedObject, OpenUpload, SweepProgress
from dwd.objects.transfer.core.target_history import TargetHistory
from dwd.objects.transfer.differences import Mismatch, ObjectComparison, Pair, is_listed_equal
from dwd.objects.transfer.lookup import ASKED_AT_ONCE, find_counterparts, read_first_page
from dwd.objects.transfer.mirror_spec import MirrorSpec
from dwd.objects.transfer.sweep import NOT_STORED, SMALL_BYTES_MAX, Sweep, empty_source_error
from dwd.runtime.concurrency import for_each_concurrent
from dwd.runtime.pacing import TokenBucket

DELETED_AT_ONCE = 1_000
PAGE_SECONDS = 2.0
"""How long a page of an outward mirror's check should take. Changes wait for its small objects."""
BUSY_KEYS_MIN, BUSY_KEYS_MAX = 100, 1_000
"""The range of the limit on a page's busy keys, which are those that need requests of their own."""


class Ledger(Protocol):
    """What a mirror remembers between sweeps."""

    tally: SweepProgress
    uploads: dict[str, OpenUpload]
    verdicts: Verdicts

    async def load_history(self) -> TargetHistory: ...

    async def announce_copies(self, due: Sequence[Mismatch]) -> None:
        """Records that the mirror may copy these source objects, before the first copy starts."""
        ...

    def choose_scrutiny(self, source: RemoteObject, target: RemoteObject) -> Scrutiny: ...

    def add_pending(self, key: str, cause: Cause, why: str = "") -> None: ...

    def count_objects(self, change: int) -> None:
        """Records that the source has gained or lost objects."""
        ...

    async def find_objection(self, deletions: int) -> str:
        """Returns why nothing may be deleted, or "". `deletions` are those that have not been counted yet."""
        ...

    def encode_cursor(self, tally: SweepProgress) -> bytes: ...

    async def finish_page(self, sweep: MirrorSweep) -> None:
        """Follows recent changes until the page's large objects are copied, and saves the pending keys."""
        ...


class MirrorSweep(Sweep):
    """A mirror's sweep. `refills` says whether `run` copies an object again whose copy others have deleted.

    Large objects are left to `background`, if there is one. Those copies may outlast the sweep, so its progress is kept
    by the ledger.
    """

    refills = False

    def __init__(
        self,
        job: RunningJob,
        sides: tuple[RemoteBucket, RemoteBucket],
        spec: MirrorSpec,
        *,
        ledger: Ledger,
        rate: TokenBucket | None,
        marking: Marking = Marking.FULL,
        background: BackgroundCopies | None = None,
    ) -> None:
        self._spec, self._ledger, self._background = spec, ledger, background
        super().__init__(
            job,
            *sides,
            ledger.tally,
            prefix=spec.between.prefix,
            replaces_newer=True,
            rate=rate,
            cursor=ledger.encode_cursor,
            is_mirror=True,
            needs_tags=spec.tags,
            needs_encryption=spec.encryption,
            marking=marking,
            uploads=ledger.uploads,
        )
        self._listed: dict[str, RemoteObject] = {}
        """The target's objects for the current page."""
        self._busy_limit, self._busy_keys, self._page_began = BUSY_KEYS_MIN, 0, 0.0

    @property
    def tally(self) -> SweepProgress:
        return self._ledger.tally

    @tally.setter
    def tally(self, tally: SweepProgress) -> None:
        self._ledger.tally = tally

    async def prune(self) -> None:
        """Deletes the target's objects that the source lacks. Raises SafetyRefused transfer.empty_source."""
        after, guard, prefix = "", LoopGuard(), self._prefix
        while listed := await read_first_page(self._target, prefix=prefix, after=after):
            in_source = await find_counterparts(self._source, listed, prefix=prefix, after=after, omits_failed=True)
            page = self._begin_page(listed, [entry.key not in in_source for entry in listed])
            guard.advance(page[-1].key)
            await self._prune_page([entry for entry in page if entry.key not in in_source])
            after = page[-1].key

    async def sync_keys(self, keys: Collection[str], *, refills: bool) -> None:
        """Makes these keys equal in contents, headers and tags, or adds them to the backlog."""
        pairs, absent = await self._look_up(keys, in_source=True)
        own = await self._select_own(pairs, refills=refills, are_listed=False)
        await self._announce_copies(own)
        sent, _, failures = await super()._copy_all(self._defer_large(own, is_check=False))
        self._ledger.count_objects(len({item.key for item in own if item.target is None} & {one.key for one in sent}))
        pairs, returned = await self._look_up(absent if self._spec.deletes else (), in_source=False)
        gone, deleted = await self._select_own(pairs, refills=False, are_listed=False), self.tally.deleted
        failures += [FailedObject(key=key, why="it was written again meanwhile") for key in returned]
        gone = self._background.postpone_moves(gone) if self._background else gone
        if gone and await self._must_keep_last_copies():
            failures += self._hold_back(gone, "the source is empty")
        elif gone and (objection := await self._ledger.find_objection(len(gone))):
            failures += self._hold_back(gone, objection)
            self._ledger.count_objects(-len(gone))  # so that smaller batches are held back too
        else:
            failures += await self._delete(gone)
            self._ledger.count_objects(deleted - self.tally.deleted)
        for failure in failures:
            self._ledger.add_pending(failure.key, Cause.FAILED, failure.why)
        unfinished = {*(self._background.keys if self._background else ()), *(failure.key for failure in failures)}
        await self.discard_uploads(set(keys) - unfinished)
        self._count_copies(sent)

    async def discard_uploads(self, keys: Collection[str]) -> None:
        """Aborts the open uploads of these keys. One that the server refuses to abort is left to its lifecycle."""
        for key in self._uploads.keys() & keys:
            try:
                await self._target.abort_upload(key, self._uploads[key].upload)
            except DwError as error:
                if is_outage(error):
                    raise
            del self._uploads[key]
            self._count_copies(())

    async def _copy_all(self, due: Sequence[Mismatch]) -> tuple[list[RemoteObject], set[str], list[FailedObject]]:
        return await super()._copy_all(self._defer_large(due, is_check=True))

    def _defer_large(self, due: Sequence[Mismatch], *, is_check: bool) -> list[Mismatch]:
        """Starts the copies of large objects in the background, and returns the other differences."""
        others = []
        for item in due:
            if self._background and item.source and item.source.size > SMALL_BYTES_MAX and not item.is_unsure:
                send = partial(self._send_large, item.source, item, is_check=is_check)
                self._background.start(item, item.source.size, send, is_check=is_check)
            else:
                others.append(item)
        return others

    async def _send_large(self, wanted: RemoteObject, due: Mismatch, has_waited: bool, *, is_check: bool) -> Outcome:
        if has_waited and due.target is not None:  # others may have edited it since it was judged
            comparison = await self._create_comparison(lambda *_: Scrutiny.METADATA)
            fresh = await comparison.find_mismatches([(wanted, due.target)])
            if not fresh or fresh[0].kind in FOREIGN:
                return False
            if (due := fresh[0]).is_unsure:
                return FailedObject(key=due.key, why=due.reason)
        outcome = await self._run_with_retries(due.key, partial(self._copy, wanted, due), wanted.etag)
        if outcome is True and is_check and not await self._is_stored(wanted, None):
            return FailedObject(key=due.key, why=NOT_STORED)
        self._count_copies([wanted] if outcome is True and due.tags is None else [])
        return outcome

    async def _look_up(self, keys: Collection[str], *, in_source: bool) -> tuple[list[Pair], list[str]]:
        """Returns the objects of the keys that the source has, or else of those that it lacks, and the other keys."""
        pairs: list[Pair] = []
        others: list[str] = []

        async def look_up(key: str) -> None:
            try:
                source = await self._source.find(key)
                if (source is not None) == in_source:
                    pairs.append((source, await self._target.find(key)))
                else:
                    others.append(key)
            except DwError as error:
                if is_outage(error):
                    raise
                await self._require_buckets_listable(key)
                self._ledger.add_pending(key, Cause.FAILED, f"cannot look it up: {error.message}")

        await self._window.run(sorted(keys), look_up)
        return pairs, others

    async def _select_own(self, pairs: Sequence[Pair], *, refills: bool, are_listed: bool = True) -> list[Mismatch]:
        """Returns the differences that the mirror may remove, and holds the others back."""
        if not pairs:
            return []
        comparison = await self._create_comparison(
            self._ledger.choose_scrutiny if are_listed else lambda *_: Scrutiny.METADATA,
            read_bytes_max=SMALL_BYTES_MAX if self._background else None,
        )
        own, mismatches = [], await comparison.find_mismatches(pairs, are_listed=are_listed)
        if comparison.has_downloaded:  # others may have written meanwhile
            stale = [(item.source, item.target) for item in mismatches if not item.is_unsure]
            mismatches = [item for item in mismatches if item.is_unsure] + await comparison.find_mismatches(stale)
        for mismatch in mismatches:
            if self._background and mismatch.key in self._background.keys:
                continue
            is_deleted = mismatch.kind is DifferenceKind.DELETED_THERE
            if self._background and mismatch.target and mismatch.needs_download:
                download = partial(self._download, mismatch.target)
                self._background.start(mismatch, mismatch.target.size, download, is_check=are_listed)
            elif mismatch.kind not in FOREIGN or (is_deleted and refills):
                own.append(mismatch)
            else:
                self._ledger.add_pending(mismatch.key, Cause.DELETED if is_deleted else Cause.FOREIGN)
        return own

    async def _download(self, copy: RemoteObject, _has_waited: bool) -> Outcome:
        """Reads a copy in doubt, and has its key compared again with the verdict."""
        read = partial(self._ledger.verdicts.read, self._target, copy, self._count_and_throttle)
        outcome = await self._run_with_retries(copy.key, read, copy.etag)
        return outcome if isinstance(outcome, FailedObject) else False

    async def _create_comparison(
        self, scrutinize: Callable[[RemoteObject, RemoteObject], Scrutiny], *, read_bytes_max: int | None = None
    ) -> ObjectComparison:
        return ObjectComparison(
            self._source,
            self._target,
            prefix=self._prefix,
            deletes=self._spec.deletes,
            history=await self._ledger.load_history(),
            scrutinize=scrutinize,
            compares_tags=self._spec.tags,
            needs_encryption=self._spec.encryption,
            adopts=True,
            passing=self._count_and_throttle,
            verdicts=self._ledger.verdicts,
            read_bytes_max=read_bytes_max,
        )

    async def _announce_copies(self, due: Sequence[Mismatch]) -> None:
        await self._job.report()  # raises if the lease ran out while this process was stopped
        if due:
            await self._ledger.announce_copies(due)

    async def _shorten_page(self, page: Sequence[RemoteObject]) -> Sequence[RemoteObject]:
        self._listed = await self._find_in_target(page)
        return self._begin_page(page, [self._is_busy(entry, self._listed.get(entry.key)) for entry in page])

    def _is_busy(self, source: RemoteObject, target: RemoteObject | None) -> bool:
        return target is None or not is_listed_equal(source, target, self._ledger.choose_scrutiny(source, target))

    def _begin_page(self, listed: Sequence[RemoteObject], are_busy: Sequence[bool]) -> Sequence[RemoteObject]:
        """Returns the listing up to the limit on busy keys. A listing of unchanged keys stays whole."""
        if not self._spec.outward:
            return listed
        busy = [index for index, is_busy in enumerate(are_busy) if is_busy]
        self._busy_keys, self._page_began = min(len(busy), self._busy_limit), asyncio.get_running_loop().time()
        return listed[: busy[self._busy_limit]] if len(busy) > self._busy_limit else listed

    def _adapt_busy_limit(self) -> None:
        """Sets the limit to what the last page's pace allows in PAGE_SECONDS."""
        if self._busy_keys >= BUSY_KEYS_MIN:
            seconds = max(asyncio.get_running_loop().time() - self._page_began, 0.001)
            self._busy_limit = min(BUSY_KEYS_MAX, max(BUSY_KEYS_MIN, int(self._busy_keys * PAGE_SECONDS / seconds)))

    async def _plan_copies(self, page: Sequence[RemoteObject]) -> list[Mismatch]:
        due = await self._select_own([(entry, self._listed.get(entry.key)) for entry in page], refills=self.refills)
        if due:
            await self._announce_copies(due)
        return due

    async def _finish_page(self, failures: Sequence[FailedObject]) -> None:
        for failure in failures:
            self._ledger.add_pending(failure.key, Cause.FAILED, failure.why)
        self._adapt_busy_limit()
        await self._ledger.finish_page(self)

    async def _prune_page(self, unlisted: Sequence[RemoteObject]) -> None:
        gone: list[RemoteObject] = []
        failures: list[FailedObject] = []

        async def check_absent(entry: RemoteObject) -> None:
            try:
                if await self._source.find(entry.key) is None:
                    gone.append(entry)
            except DwError as error:
                if is_outage(error):
                    raise
                failures.append(FailedObject(key=entry.key, why=f"cannot look it up: {error.message}"))

        await for_each_concurrent(unlisted, check_absent, at_once=ASKED_AT_ONCE)
        moved = self._background.moved_keys if self._background else ()
        own = await self._select_own([(None, entry) for entry in gone if entry.key not in moved], refills=False)
        if own and await self._must_keep_last_copies():
            raise empty_source_error()
        objection = await self._ledger.find_objection(0) if own else ""
        failures += self._hold_back(own, objection) if objection else await self._delete(own)
        self.tally = self.tally.with_failures(failures)
        await self._finish_page(failures)
        await self._report_page()

    async def _must_keep_last_copies(self) -> bool:
        return not (self._spec.empties or await read_first_page(self._source, prefix=self._prefix, after=""))

    def _hold_back(self, extra: Sequence[Mismatch], cause: str) -> list[FailedObject]:
        why = f"not deleted, as {cause}; confirm with `dwctl bucket resolve {job_name(self._job.id)} --keep source`"
        return [FailedObject(key=item.key, why=why) for item in extra]

    async def _delete(self, extra: Sequence[Mismatch]) -> list[FailedObject]:
        objects = [item.target for item in extra if item.target and not item.is_unsure]
        failures = [FailedObject(key=item.key, why=item.reason) for item in extra if item.is_unsure]
        for start in range(0, len(objects), DELETED_AT_ONCE):
            batch = objects[start : start + DELETED_AT_ONCE]
            await self._job.report()  # raises if the lease ran out while this process was stopped
            try:
                undeleted = {entry.key: entry.why for entry in await self._target.delete(batch)}
            except DwError as error:
                if is_outage(error):
                    raise
                undeleted = {entry.key: error.message for entry in batch}
            failures += [FailedObject(key=key, why=f"cannot delete it: {why}") for key, why in undeleted.items()]
        self.tally = replace(self.tally, deleted=self.tally.deleted + len(extra) - len(failures))
        return failures

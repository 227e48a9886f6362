"""Runs a sweep: one pass over a source bucket that copies the objects that are missing or different in the target.

A sweep that finds nothing to copy proves that the target matches the source. An import therefore repeats sweeps,
and a mirror uses them as checks.

Listings resume from the last finished key, never from an S3 continuation token. A token might no longer be valid,
because a page may take hours to copy, and another node may take over the job.
"""

import asyncio
import heapq
from collections.abc import Awaitable, Callable, Sequence
from contextlib import aclosing, nullcontext
from dataclasses import replace
from functools import partial

import structlog

from dwd.base.card_numbers import mask_card_numbers
from dwd.base.errors import (
    Conflict,
    Corrupt,
    DwError,
    InvalidArgument,
    NotFound,
    PermissionDenied,
    SafetyRefused,
    Unavailable,
)
from dwd.base.ids import job_name
from dwd.base.units import MIB, counted
from dwd.meta.jobs.core.retries import is_outage
from dwd.meta.jobs.kinds import LeaseLost, RunningJob
from dwd.objects.core.ranges import ByteRange
from dwd.objects.s3client.core.paging import LoopGuard
from dwd.objects.s3client.core.retry_policy import should_retry
from dwd.objects.s3client.ports import RemoteBucket, RemoteObject
from dwd.objects.transfer.copier import Copier
from dwd.objects.transfer.core.comparison import Scrutiny, SyncAction, compare_listed
from dwd.objects.transfer.core.differences import DifferenceKind
from dwd.objects.transfer.core.marks import Marking
from dwd.objects.transfer.core.progress import KEPT_NEWER, FailedObject, OpenUpload, SweepProgress, encode
from dwd.objects.transfer.differences import Mismatch, ObjectComparison
from dwd.objects.transfer.lookup import find_counterparts, read_first_page
from dwd.runtime.pacing import TokenBucket
from dwd.runtime.request_window import RequestWindow

OBJECTS_AT_ONCE = 8
SMALL_AT_ONCE_MAX = 48
SMALL_BYTES_MAX = MIB
"""The size above which an object counts as large. Only OBJECTS_AT_ONCE large objects are copied concurrently."""
TRIES = 3
"""The attempts for one object before it is left to the next sweep."""
TROUBLES_MAX = 10_000
"""The most unreadable objects that a sweep remembers. Further ones are tried again in each `run`."""
SAMPLES = 3
"""How many objects that were copied before must be unreadable now, to prove an outage of the source."""
WITNESSES_MAX = 32
"""How many objects from all over the source are tried as well. One that is served disproves an outage."""
OUTAGE_FAILURES_MIN = 10
"""How many failures count as an outage of the source, if no object at all could be copied."""
NOT_STORED = "the target accepted it but did not store it"
_OBJECT_ERRORS = (Conflict, Corrupt, NotFound, PermissionDenied, InvalidArgument)
"""Errors that affect one object, not the whole server."""
_OBJECT_CODES = frozenset({"remote.internal_error", "remote.refused", "remote.condition_refused"})
"""Error codes that also affect one object, such as a damaged or SSE-C object."""
_CREDENTIAL_CODES = frozenset({"remote.keys_expired", "remote.bad_keys"})
_AMBIGUOUS_CODES = frozenset(
    {"remote.cut_off", "remote.timeout", "remote.slow_down", "remote.busy_key", "blocks.unreadable"}
)
"""Error codes that are blamed on the object if its server still answers other requests.

For a damaged object, MinIO drops the connection or returns 503. A local object is unreadable while its devices
are down.
"""
_log = structlog.get_logger("dwd.transfer")


class Sweep:
    """One pass that copies missing and changed objects from one bucket to another.

    `replaces_newer` also overwrites objects that are newer in the target. `rate` limits bytes per second. `cursor`
    encodes the progress for the job to store. `at_once` fixes the number of parallel copies.

    `is_mirror` means that the job repeats its passes indefinitely. An object is then skipped after any error other than
    an outage, and unfinished uploads are kept for the next pass. With `verifies`, headers and tags are compared too.
    Sweeps that copy at the same time share their open `uploads`.
    """

    noun = "object"
    caveat = ""
    """What the sweep could not check, as an ending for the job's summary."""
    extra_failures = 0
    """How many failures of the last `run` concern something that only the target has."""

    def __init__(
        self,
        job: RunningJob,
        source: RemoteBucket,
        target: RemoteBucket,
        tally: SweepProgress,
        *,
        prefix: str = "",
        replaces_newer: bool,
        rate: TokenBucket | None = None,
        cursor: Callable[[SweepProgress], bytes] = encode,
        at_once: int | None = None,
        is_mirror: bool = False,
        verifies: bool = False,
        needs_tags: bool = True,
        needs_encryption: bool = False,
        marking: Marking = Marking.NONE,
        uploads: dict[str, OpenUpload] | None = None,
    ) -> None:
        self.tally = tally
        self._job = job
        self._source = source
        self._target = target
        self._prefix = prefix
        self._replaces_newer = replaces_newer
        self._rate = rate
        self._cursor = cursor
        self._window = RequestWindow(least=at_once or OBJECTS_AT_ONCE, most=at_once or SMALL_AT_ONCE_MAX)
        self._large = asyncio.Semaphore(at_once or OBJECTS_AT_ONCE)
        self._is_mirror = is_mirror
        self._unreadable: dict[tuple[str, str], FailedObject] = {}
        """The objects that failed with one of `_AMBIGUOUS_CODES`, by key and version or ETag.

        Retrying them is slow, so a later `run` reports the failure without another attempt.
        """
        self._temporary_error: DwError | None = None
        """The last retryable error for which an object was skipped."""
        self._witnesses: list[RemoteObject] = []
        """Some source objects that did not fail."""
        self._uploads = {upload.name: upload for upload in tally.uploads} if uploads is None else uploads
        self._told: tuple[OpenUpload, ...] = tally.uploads
        self._scrutiny = Scrutiny.METADATA if verifies else Scrutiny.CONTENT
        self._copier = Copier(
            source,
            target,
            passing=self._count_and_throttle,
            uploads=self._uploads,
            marking=marking,
            needs_tags=needs_tags,
            needs_encryption=needs_encryption,
        )
        self._passed = self._page_bytes = 0
        """The current page's transferred and total bytes."""

    async def run(self) -> SweepProgress:
        """Runs the sweep from the position in `tally` to the end. Raises errors that affect more than one object."""
        guard = LoopGuard(self.tally.after)
        while listed := await read_first_page(self._source, prefix=self._prefix, after=self.tally.after):
            page = await self._shorten_page(listed)
            guard.advance(page[-1].key)
            await self._sync_page(page)
        return await self._finish_sweep()

    def start_over(self) -> None:
        """Makes the next `run` a first sweep, which tries the unreadable objects again."""
        self.tally, self._temporary_error = replace(self.tally.start_next_sweep(), sweeps=0), None
        self._unreadable.clear()

    async def _finish_sweep(self) -> SweepProgress:
        """Aborts the uploads of failed objects, unless this is a mirror, and returns the progress."""
        if self._uploads and not self._is_mirror:
            await self.abort_uploads()
            self.tally = self.tally.with_uploads(())
        return self.tally

    async def abort_uploads(self) -> None:
        """Aborts all incomplete uploads."""
        await self._copier.abort_uploads()

    async def find_outage(self) -> DwError | None:
        """Returns the error behind this sweep's failures if the source lists its objects, but serves none of them."""
        if (error := self._temporary_error) is None:
            return None
        if self.tally.failed - self.extra_failures >= max(self.tally.objects, OUTAGE_FAILURES_MIN):
            return error
        copies = [copy for copy in await read_first_page(self._target, prefix=self._prefix, after="") if copy.size]
        if not copies:
            return None
        originals = await find_counterparts(self._source, copies, prefix=self._prefix, after="", omits_failed=True)
        copied = [copy for copy in copies if compare_listed(copy, originals.get(copy.key)) is SyncAction.SAME]
        if len(copied) < SAMPLES:
            return None
        is_served = False

        async def try_sample(sample: RemoteObject) -> None:
            nonlocal is_served
            if not is_served and await self._is_served(sample):
                is_served = True

        samples = {sample.key: sample for sample in (*copied[:: len(copied) // SAMPLES], *self._witnesses)}
        await self._window.run(samples.values(), try_sample)
        return None if is_served else error

    async def _is_served(self, entry: RemoteObject) -> bool:
        """Returns whether the source gives a final answer to a request for the object's first byte."""
        try:
            reader = await self._source.open(entry.key, wanted=ByteRange(start=0, end=1))
            async with aclosing(reader.chunks()) as chunks:
                _ = [chunk async for chunk in chunks]
        except DwError as error:
            return not error.retryable
        return True

    async def _report_page(self) -> None:
        """Saves the progress after a page, and shows the failures so far."""
        await self._job.report(
            done=self.tally.bytes, blocker=self._describe_failures(), cursor=self._cursor(self.tally)
        )

    def _describe_failures(self) -> str:
        if not self.tally.failed:
            return ""
        first, count = self.tally.troubles[0], counted(self.tally.failed, self.noun, commas=True)
        return f"{count} cannot be copied so far, such as {first.key!r}: {first.why}"

    async def _shorten_page(self, page: Sequence[RemoteObject]) -> Sequence[RemoteObject]:
        """Returns the first objects of a listing, which the sweep handles as one page."""
        return page

    async def _sync_page(self, page: Sequence[RemoteObject]) -> None:
        planned = await self._plan_copies(page)
        due = [item for item in planned if item.kind is not DifferenceKind.NEWER]
        self._page_bytes = sum(entry.size for entry in page)
        self._passed = self._page_bytes - sum(item.source.size for item in due if item.source)
        sent, absent, failures = await self._copy_all(due)
        failures += [
            FailedObject(key=item.key, why=KEPT_NEWER) for item in planned if item.kind is DifferenceKind.NEWER
        ]
        lost = await self._find_bad_copies(sent)
        listed = await self._find_still_listed(absent)
        failures += [FailedObject(key=key, why=NOT_STORED) for key in sorted(lost)]
        failures += [
            FailedObject(key=key, why="it is listed, but the server returns NoSuchKey") for key in sorted(listed)
        ]
        present = [entry for entry in page if entry.key not in absent or entry.key in listed]
        self._add_witnesses(present, {failure.key for failure in failures})
        self._count_copies([entry for entry in sent if entry.key not in lost])
        await self._finish_page(failures)
        self.tally = replace(
            self.tally.with_failures(failures),
            after=page[-1].key,
            objects=self.tally.objects + len(present),
            bytes=self.tally.bytes + sum(entry.size for entry in present),
            changed=self.tally.changed + len(due),
            kept=self.tally.kept + len(planned) - len(due),
        )
        await self._report_page()

    async def _finish_page(self, failures: Sequence[FailedObject]) -> None:
        """Does what must be done before the cursor passes a page."""

    async def _copy_all(self, due: Sequence[Mismatch]) -> tuple[list[RemoteObject], set[str], list[FailedObject]]:
        """Returns the objects whose contents were sent, the keys that the source no longer has, and the failures."""
        outcomes: dict[str, FailedObject | bool] = {
            item.key: FailedObject(key=item.key, why=item.reason) for item in due if item.is_unsure
        }

        async def copy_object(item: Mismatch) -> None:
            if (wanted := item.source) is not None and not item.is_unsure:
                act = partial(self._copy, wanted, item)
                async with self._large if wanted.size > SMALL_BYTES_MAX else nullcontext():
                    outcomes[item.key] = await self._run_with_retries(item.key, act, wanted.etag)

        await self._window.run(due, copy_object)
        sent = [item.source for item in due if item.source and outcomes[item.key] is True and item.tags is None]
        absent = {key for key, outcome in outcomes.items() if outcome is False}
        return sent, absent, [outcome for outcome in outcomes.values() if isinstance(outcome, FailedObject)]

    def _count_copies(self, copied: Sequence[RemoteObject]) -> None:
        self._told = tuple(self._uploads.values())
        self.tally = replace(
            self.tally.with_uploads(self._told),
            copied=self.tally.copied + len(copied),
            copied_bytes=self.tally.copied_bytes + sum(entry.size for entry in copied),
        )

    def _add_witnesses(self, page: Sequence[RemoteObject], failed: set[str]) -> None:
        """Keeps the objects with the lowest hashes of their keys, which are spread evenly over the source."""
        entries = {entry.key: entry for entry in (*self._witnesses, *page) if entry.size and entry.key not in failed}
        self._witnesses = [entries[key] for key in heapq.nsmallest(WITNESSES_MAX, entries, key=hash)]

    async def _find_in_target(self, page: Sequence[RemoteObject]) -> dict[str, RemoteObject]:
        prefix, after = self._prefix, self.tally.after
        return await find_counterparts(self._target, page, prefix=prefix, after=after, omits_failed=self._is_mirror)

    async def _find_bad_copies(self, sent: Sequence[RemoteObject]) -> set[str]:
        """Returns the keys of the copies that are missing from the target or have the wrong size."""
        listed = await self._find_in_target(sent) if sent else {}
        return {entry.key for entry in sent if not await self._is_stored(entry, listed.get(entry.key))}

    async def _is_stored(self, sent: RemoteObject, listed: RemoteObject | None) -> bool:
        try:
            copy = listed or await self._target.find(sent.key)
        except DwError as error:  # a copy that is neither listed nor readable must not block a mirror
            if not self._is_mirror or is_outage(error):
                raise
            return False
        return copy is not None and copy.size == sent.size

    async def _find_still_listed(self, keys: set[str]) -> set[str]:
        """Returns those of `keys` that the source still lists, and that therefore were not really deleted."""
        page = await read_first_page(self._source, prefix=self._prefix, after=self.tally.after) if keys else ()
        listed = keys & {entry.key for entry in page}

        async def check_listed(key: str) -> None:  # the page may end earlier than it did before
            if any(entry.key == key for entry in await read_first_page(self._source, prefix=key, after="")):
                listed.add(key)

        await self._window.run(keys - listed, check_listed)
        return listed

    async def _plan_copies(self, page: Sequence[RemoteObject]) -> list[Mismatch]:
        listed = await self._find_in_target(page)
        comparison = ObjectComparison(
            self._source,
            self._target,
            prefix=self._prefix,
            replaces_newer=self._replaces_newer,
            scrutinize=lambda *_: self._scrutiny,
        )
        return await comparison.find_mismatches([(entry, listed.get(entry.key)) for entry in page])

    async def _copy(self, wanted: RemoteObject, due: Mismatch) -> bool:
        if due.target is not None and due.tags is not None and not due.lacks_encryption:
            await self._copier.retag(wanted, due.target, due.tags)
        else:
            await self._copier.copy(wanted, due.target)
        return True

    async def _run_with_retries(
        self, key: str, act: Callable[[], Awaitable[bool]], version: str = ""
    ) -> FailedObject | bool:
        """Runs `act` for one object, with retries, and returns its result.

        Returns a FailedObject if the object must be skipped, or False if the source key is gone. An error that affects
        other objects too is raised.
        """
        if failure := self._unreadable.get((key, version)):
            return failure
        tries = 0
        while True:
            try:
                return await act()
            except LeaseLost:
                raise
            except DwError as error:
                tries += 1
                if error.code == "remote.no_such_key":
                    return False
                if error.code in _CREDENTIAL_CODES:
                    raise Unavailable(error.code, error.message, hint=error.hint) from error
                if error.retryable and self._may_skip(error):
                    await self._require_buckets_listable(key)
                if tries == TRIES or not should_retry(error, tries):
                    if self._may_skip(error):
                        return self._record_skipped_object(key, version, error)
                    error.message = mask_card_numbers(f"{key!r}: {error.message}")
                    raise
            await self._job.wait(float(tries))

    def _may_skip(self, error: DwError) -> bool:
        if isinstance(error, _OBJECT_ERRORS) or error.code in _OBJECT_CODES | _AMBIGUOUS_CODES:
            return True
        return self._is_mirror and not is_outage(error)

    async def _require_buckets_listable(self, key: str) -> None:
        """Raises if either bucket cannot be listed, because the failure is then not specific to the object."""
        for bucket in (self._source, self._target):
            _ = await read_first_page(bucket, prefix=key, after="")

    def _record_skipped_object(self, key: str, version: str, error: DwError) -> FailedObject:
        job = job_name(self._job.id)
        _log.warning(
            "cannot transfer an object",
            job=job,
            key=key,
            version=version,
            error=str(error),
            hint="see `dwctl bucket compare`",
        )
        failure = FailedObject(key=key, why=error.message)
        if error.retryable:
            self._temporary_error = error
        if error.code in _AMBIGUOUS_CODES and len(self._unreadable) < TROUBLES_MAX:
            self._unreadable[key, version] = failure
        return failure

    async def _count_and_throttle(self, count: int) -> None:
        """Counts transferred bytes, applies the rate limit and reports the job's progress."""
        self._passed += count
        while self._rate is not None and (pause := self._rate.take(count)):
            await self._job.wait(pause)
        done, uploads = self.tally.bytes + min(self._passed, self._page_bytes), tuple(self._uploads.values())
        if uploads == self._told:
            await self._job.report(done=done, blocker=self._describe_failures())
            return
        self._told, self.tally = uploads, self.tally.with_uploads(uploads)
        await self._job.report(done=done, cursor=self._cursor(self.tally), flush=True)


def empty_source_error() -> SafetyRefused:
    return SafetyRefused(
        "transfer.empty_source",
        "the source is empty, so nothing is deleted from the target",
        hint="if this is intended, run `dwctl bucket resolve JOB --keep source` for a mirror, or empty the target",
    )

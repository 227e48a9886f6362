"""Runs one pass (a sweep) that copies all object versions of a remote bucket into a local bucket.

The copies keep their version IDs, times, order, tags and Object Lock settings.

Invariants:
* The latest version of a key is copied first, so an older one never becomes current.
* A local version is deleted only if it was imported and is not locked. A fresh lookup of its key must also show that
  the source no longer has it. A key whose latest version cannot be copied loses no version.
* A local lock may be extended, but never shortened or lifted. A weaker lock in the source is reported as a failure.
"""

from collections.abc import Awaitable, Callable, Sequence
from contextlib import nullcontext, suppress
from dataclasses import replace
from functools import partial

from dwd.base.errors import Conflict, DwError, NotFound
from dwd.base.frozen import frozen
from dwd.base.ids import stamp_ms
from dwd.base.versions import UNLOCKED
from dwd.meta.core.shard.read_objects import IMPORTED_VERSIONS_MAX
from dwd.meta.core.shard.rows import ObjectRow
from dwd.meta.jobs.kinds import RunningJob
from dwd.objects.context import object_info
from dwd.objects.core.edits import read_tag_history
from dwd.objects.core.headers import decode_if_extended, decode_import_origin
from dwd.objects.encryption import EncryptionMode
from dwd.objects.s3client.core.answers import ListedVersion
from dwd.objects.s3client.core.paging import LoopGuard
from dwd.objects.s3client.ports import RemoteObject
from dwd.objects.s3client.versions import HttpVersions
from dwd.objects.transfer.copier import Copier
from dwd.objects.transfer.core.comparison import is_newer
from dwd.objects.transfer.core.differences import NOT_ENCRYPTED
from dwd.objects.transfer.core.progress import KEPT_NEWER, FailedObject, SweepProgress, encode
from dwd.objects.transfer.core.version_plan import VersionCopy, find_deleted_at_source, plan_key
from dwd.objects.transfer.hidden_keys import find_hidden_keys
from dwd.objects.transfer.histories import read_key_histories, read_key_history, read_next_keys
from dwd.objects.transfer.lookup import confirm_tags
from dwd.objects.transfer.own_bucket import to_remote_object
from dwd.objects.transfer.own_versions import OwnVersions, local_version_id
from dwd.objects.transfer.sweep import SMALL_BYTES_MAX, Sweep, empty_source_error
from dwd.runtime.concurrency import for_each_concurrent
from dwd.runtime.pacing import TokenBucket

VERSIONS_AT_ONCE = 48
LOCK_SAMPLES = 8
WRITTEN_TWICE = "it was written here, and later in the source"
WRITTEN_HERE = "it was written here, not in the source"
DELETED_THERE = "it was deleted in the source, and is kept here"
NOT_SEARCHED = "; MinIO may hide more below other objects, and finding them needs admin:InspectData"
TOO_MANY_VERSIONS = f"it has over {IMPORTED_VERSIONS_MAX:,} versions"


@frozen
class VersionOptions:
    prefix: str
    replaces_newer: bool
    deletes: bool
    verifies: bool = False
    """Whether to compare tags and locks, which takes a request per version.

    If `deletes` is also set, each version that a client wrote directly to the target is reported as a failure.
    """
    in_use: bool = False
    """Whether clients write to the target bucket during the import.

    If so, a copy fails instead of replacing or hiding an object or tags that a client wrote.
    """
    started: int | None = None
    """The timestamp of a mirror's start. What clients write later is never replaced."""
    empties: bool = False
    """Whether versions are deleted although the source is empty."""
    allow_deletions: Callable[[], Awaitable[None]] | None = None
    """A mirror's last check before versions are deleted. It raises SafetyRefused."""


class VersionSweep(Sweep):
    noun = "version"

    def __init__(
        self,
        job: RunningJob,
        sides: tuple[HttpVersions, OwnVersions],
        tally: SweepProgress,
        options: VersionOptions,
        *,
        rate: TokenBucket | None,
        cursor: Callable[[SweepProgress], bytes] = encode,
        is_mirror: bool = False,
    ) -> None:
        self._remote, self._own = sides
        buckets = self._remote.bucket, self._own.bucket
        super().__init__(
            job,
            *buckets,
            tally,
            prefix=options.prefix,
            replaces_newer=options.replaces_newer,
            rate=rate,
            cursor=cursor,
            is_mirror=is_mirror,
        )
        self._options = options
        self._failures: list[FailedObject] = []
        self._is_final, self._compared_ms = options.verifies and options.deletes, 0
        self._reported: set[tuple[str, int]] = set()
        """The key and timestamp of each conflicting row that this sweep has already reported."""

    async def run(self) -> SweepProgress:
        """Copies the remaining keys' versions, then deletes those that the source lacks if deletion is enabled."""
        self._reported.clear()
        guard, must_see_locks = LoopGuard(self.tally.after), await self._remote.bucket.has_object_lock()
        await self._own.require_compatible(has_versions=False, has_locks=must_see_locks)
        while page := await read_next_keys(self._remote, prefix=self._options.prefix, after=self.tally.after):
            guard.advance(next(reversed(page)))
            if must_see_locks and (readable := [v for each in page.values() for v in each if not v.marker]):
                await self._require_visible_locks(readable)
                must_see_locks = False
            await self._copy_page(page)
        failed = self.tally.failed
        if self._options.deletes:
            await self._prune(keeps_last_copies=failed > 0)
        self.extra_failures = self.tally.failed - failed
        return await self._finish_sweep()

    async def _require_visible_locks(self, versions: Sequence[ListedVersion]) -> None:
        """Raises unless the source shows the locks of one of a few `versions`. A single version may be damaged."""
        *others, last = versions[:: max(1, len(versions) // LOCK_SAMPLES)]
        for version in others:
            with suppress(DwError):
                return await self._remote.require_visible_locks(version)
        return await self._remote.require_visible_locks(last)

    async def _copy_page(self, page: dict[str, list[ListedVersion]]) -> None:
        self._compared_ms = self._own.unix_ms()
        local = await read_key_histories(self._own, page, prefix=self._options.prefix, after=self.tally.after)
        plans = [
            plan_key(rows, local[key]) for key, rows in page.items() if self._check_version_count(key, rows, local[key])
        ]
        planned, is_versioned = [copy for plan in plans for copy in plan], await self._own.is_versioned()
        newer = [copy for copy in planned if self._must_keep_target(copy, is_versioned=is_versioned)]
        self._failures += [FailedObject(key=copy.source.key, why=KEPT_NEWER) for copy in newer]
        latest, skipped = {id(plan[0]) for plan in plans}, set(map(id, newer))
        for plan in plans:
            missing = [copy for copy in plan if not copy.is_copied and id(copy) not in skipped]
            skipped |= set(
                map(id, self._reject_conflicts(missing, local[plan[0].source.key], is_versioned=is_versioned))
            )
        due = [copy for copy in planned if not copy.is_copied and id(copy) not in skipped]
        self._page_bytes = sum(copy.source.size for copy in planned)
        self._passed = self._page_bytes - sum(copy.source.size for copy in due)
        prior_failures = len(self._failures)
        copied = await self._apply_to_all([copy for copy in due if id(copy) in latest], self._copy_version)
        blocked = {copy.source.key for copy in due if id(copy) in latest} - {copy.source.key for copy in copied}
        older = [copy for copy in due if id(copy) not in latest and copy.source.key not in blocked]
        failed = blocked & {copy.key for copy in self._failures}
        skipped_too = (copy.source for copy in due if id(copy) not in latest and copy.source.key in failed)
        self._failures += [FailedObject(key=v.key, why=f"version {v.version}: the latest failed") for v in skipped_too]
        copied += await self._apply_to_all(older, self._copy_version)
        not_copied = len(self._failures) - prior_failures
        compared = [copy for copy in planned if self._options.verifies and copy.is_copied]
        edited = await self._apply_to_all([copy for copy in compared if not copy.source.marker], self._update_metadata)
        if self._options.verifies:
            hidden = await find_hidden_keys(self._remote, list(page), after=self.tally.after)
            self._failures += [FailedObject(key=key, why=why) for key, why in sorted((hidden or {}).items())]
            self.caveat = NOT_SEARCHED if hidden is None else self.caveat
        self._told = tuple(self._uploads.values())
        self.tally = replace(
            self._flush_failures(counted=len(newer) + not_copied).with_uploads(self._told),
            after=next(reversed(page)),
            objects=self.tally.objects + sum(map(len, page.values())),
            bytes=self.tally.bytes + self._page_bytes,
            changed=self.tally.changed + len(due) + len(edited),
            kept=self.tally.kept + len(newer),
            copied=self.tally.copied + len(copied),
            copied_bytes=self.tally.copied_bytes + sum(copy.source.size for copy in copied),
        )
        await self._report_page()

    def _check_version_count(self, key: str, source: Sequence[object], target: Sequence[object]) -> bool:
        if not (fits := max(len(source), len(target)) <= IMPORTED_VERSIONS_MAX):
            self._failures += [FailedObject(key=key, why=TOO_MANY_VERSIONS)] * len(source)
        return fits

    def _must_keep_target(self, copy: VersionCopy, *, is_versioned: bool) -> bool:
        """Returns whether a client has written a newer null version that must not be replaced."""
        if (row := copy.there) is None or not is_client_write(row) or self._is_final:
            return False
        if self._options.started is not None and row.modified > self._options.started:
            return True
        return is_newer_than_source(row, copy) and (is_versioned or self._options.in_use or not self._replaces_newer)

    def _reject_conflicts(
        self, missing: Sequence[VersionCopy], rows: Sequence[ObjectRow], *, is_versioned: bool
    ) -> list[VersionCopy]:
        """Finds the `missing` versions of a key whose import would wrongly replace or hide a local version.

        Records them as failures and returns them. `rows` are the key's local versions. Both lists must be ordered
        newest first.
        """
        refused: list[VersionCopy] = []
        in_use = self._options.in_use
        for copy in missing:
            if (row := copy.there) is not None and is_client_write(row):
                why = WRITTEN_TWICE if is_versioned or in_use or self._is_final else ""
                why = WRITTEN_HERE if why and is_newer_than_source(row, copy) else why
            elif in_use and copy.source.marker and row is not None and not row.marker:
                why = DELETED_THERE
            else:
                is_hiding = rows and is_client_write(rows[0]) and copy.origin.stamp > rows[0].modified
                is_latest_refused = refused and refused[0].source.latest
                why = WRITTEN_TWICE if is_hiding and (in_use or is_latest_refused) else ""
            if why:
                refused.append(copy)
                self._failures.append(FailedObject(key=copy.source.key, why=why))
        self._reported.update((copy.source.key, copy.there.modified) for copy in refused if copy.there)
        return refused

    async def _apply_to_all(
        self, copies: Sequence[VersionCopy], act: Callable[[VersionCopy], Awaitable[bool]]
    ) -> list[VersionCopy]:
        """Runs `act` on each planned copy and records failures. Returns the copies for which `act` made a change."""
        changed = []

        async def apply(copy: VersionCopy) -> None:
            outcome = await self._run_with_retries(copy.source.key, partial(act, copy), copy.source.version)
            if isinstance(outcome, FailedObject):
                self._failures.append(replace(outcome, why=f"version {copy.source.version}: {outcome.why}"))
            elif outcome:
                changed.append(copy)

        await for_each_concurrent(copies, apply, at_once=VERSIONS_AT_ONCE)
        return changed

    async def _copy_version(self, copy: VersionCopy) -> bool:
        if self._options.in_use and stamp_ms(copy.origin.stamp) > self._compared_ms:  # it could hide a write since then
            raise Conflict("transfer.clock_behind", "it is younger than this cluster's time; synchronize the clocks")
        if copy.source.marker:
            await self._own.put_marker(copy)
            return True
        buckets = self._remote.bucket_at_version(copy.source), self._own.bucket_at_version(copy)
        copier = Copier(
            *buckets, passing=self._count_and_throttle, uploads=self._uploads, version=f"{copy.origin.stamp:x}"
        )
        async with self._large if copy.source.size > SMALL_BYTES_MAX else nullcontext():
            try:
                await copier.copy(_to_object(copy.source), None)
            except NotFound as error:
                if error.code == "remote.no_such_key":
                    await self._require_unlisted_at_source(copy.source)
                raise
        return True

    async def _require_unlisted_at_source(self, version: ListedVersion) -> None:
        """Raises Conflict if the source still lists the version. Call it after a read found the version missing."""
        if version in await read_key_history(self._remote, version.key):
            raise Conflict("transfer.listed_only", "it is listed, but the server does not return it")

    async def _update_metadata(self, copy: VersionCopy) -> bool:
        bucket = self._remote.bucket_at_version(copy.source)
        row, source = copy.there, await bucket.find(copy.source.key)
        if row is None or source is None:
            await self._require_unlisted_at_source(copy.source)
            return True
        lock, own_tags = source.headers.lock or UNLOCKED, decode_if_extended(row.headers).tags
        tags = await confirm_tags(bucket, source, own_tags)
        has_other_tags = tags != own_tags
        keeps_tags = self._options.in_use or (not self._replaces_newer and read_tag_history(row.headers).client_ms > 0)
        if has_other_tags and not keeps_tags:
            await self._own.set_tags(row, tags)
        retention = replace(lock, hold=False)
        is_retained_alike = retention == replace(row.lock, hold=False)
        if not is_retained_alike or lock.hold > row.lock.hold:
            await self._own.set_lock(row, None if is_retained_alike else retention, hold=lock.hold or None)
        if row.lock.hold and not lock.hold:
            raise Conflict("transfer.legal_hold", "it has a legal hold here, but not in the source")
        if source.is_encrypted and object_info(row).encryption.mode is EncryptionMode.NONE:
            raise Conflict("transfer.not_encrypted", f"{NOT_ENCRYPTED}; delete that version here")
        if has_other_tags and keeps_tags:
            raise Conflict("transfer.other_tags", "it has other tags here than in the source")
        return has_other_tags or lock != row.lock

    async def _prune(self, *, keeps_last_copies: bool) -> None:
        """Deletes imported versions that the source no longer has. Raises SafetyRefused transfer.empty_source.

        `keeps_last_copies` spares the keys whose latest version is missing here, as the source may have lost it.
        """
        after, prefix = "", self._options.prefix
        while page := await read_next_keys(self._own, prefix=prefix, after=after):
            source = await read_key_histories(self._remote, page, prefix=prefix, after=after)
            whole = (key for key in page if len(source[key]) <= IMPORTED_VERSIONS_MAX)
            gone = [rows for key in whole if (rows := find_deleted_at_source(source[key], page[key]))]
            if keeps_last_copies:
                gone = [rows for rows in gone if not _lacks_latest(source[rows[0].key], page[rows[0].key])]
            if gone and not self._options.empties and not await read_next_keys(self._remote, prefix=prefix, after=""):
                raise empty_source_error()
            if gone and self._options.allow_deletions:
                await self._options.allow_deletions()
            if self._options.verifies:
                own = (row for rows in page.values() for row in rows if is_client_write(row))
                own = (row for row in own if (row.key, row.modified) not in self._reported)
                self._failures += [_build_failure(row, WRITTEN_HERE) for row in own]
            await for_each_concurrent(gone, self._delete, at_once=VERSIONS_AT_ONCE)
            self.tally, after = self._flush_failures(), next(reversed(page))
            await self._job.report()

    async def _delete(self, rows: Sequence[ObjectRow]) -> None:
        """Deletes a key's versions, oldest first. Stops at a failure, so that an older one never becomes current."""

        async def delete(row: ObjectRow) -> bool:
            origin = None if row.marker else decode_import_origin(row.headers, row.modified)
            if origin and await self._remote.bucket.with_version(origin.version).find(row.key):
                raise Conflict("transfer.unlisted", "still serves it")  # as MinIO does with a/b once there is an a
            await self._own.delete(row)
            return True

        for index, row in enumerate(rows):
            if isinstance(
                outcome := await self._run_with_retries(row.key, partial(delete, row), local_version_id(row)),
                FailedObject,
            ):
                self._failures.append(_build_failure(row, f"the source no longer lists it, but {outcome.why}"))
                self._failures += [
                    _build_failure(later, "an older version could not be deleted") for later in rows[index + 1 :]
                ]
                return
            self.tally = replace(self.tally, deleted=self.tally.deleted + 1, changed=self.tally.changed + 1)

    def _flush_failures(self, *, counted: int = 0) -> SweepProgress:
        """Returns the progress with the pending failures added.

        `counted` is the number of those failures that the `kept` or `changed` counter already includes.
        """
        troubles, self._failures = self._failures, []
        return replace(self.tally.with_failures(troubles), refused=self.tally.refused + len(troubles) - counted)


def _lacks_latest(source: Sequence[ListedVersion], target: Sequence[ObjectRow]) -> bool:
    return bool(source) and not plan_key(source, target)[0].is_copied


def is_client_write(row: ObjectRow | None) -> bool:
    """Returns whether a client wrote the version here, as opposed to an import."""
    return row is not None and decode_import_origin(row.headers, row.modified) is None


def is_newer_than_source(row: ObjectRow, copy: VersionCopy) -> bool:
    return is_newer(to_remote_object(object_info(row)), _to_object(copy.source))


def _build_failure(row: ObjectRow, why: str) -> FailedObject:
    origin = decode_import_origin(row.headers, row.modified)
    return FailedObject(key=row.key, why=f"version {origin.version if origin else local_version_id(row)}: {why}")


def _to_object(version: ListedVersion) -> RemoteObject:
    return RemoteObject(
        key=version.key, size=version.size, etag=version.etag, modified_unix_ms=version.modified_unix_ms or 0
    )

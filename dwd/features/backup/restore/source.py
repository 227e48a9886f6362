"""Reads a restore's input from the repository, and looks up the same versions in the cluster."""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Sequence
from dataclasses import replace
from functools import partial
from itertools import takewhile

from dwd.base.errors import Conflict, NotFound
from dwd.base.ids import GroupId, JobId, Stamp, stamp_ms
from dwd.base.json_form import from_json
from dwd.base.units import KIB, MIB
from dwd.base.versions import Versioning
from dwd.features.backup.context import DrContext
from dwd.features.backup.core.saved import SavedVersion, VersionName
from dwd.features.backup.core.saved_control import SavedControl
from dwd.features.backup.repository.salvage.reader import SalvageReader
from dwd.features.backup.repository.salvage.view import SalvageView
from dwd.features.backup.restore.core.items import Chooser, Item, look_alike
from dwd.features.backup.restore.core.sample import SampleSize
from dwd.features.backup.restore.core.spec import RestoreSpec, VersionChoice
from dwd.features.backup.restore.history import STRAY_OWNER, Earlier, list_incomplete_restores
from dwd.features.backup.restore.sampler import Sampler
from dwd.features.backup.restore.selection import Selection, mark_other_contents
from dwd.features.backup.restore.version_lists import filter_buckets
from dwd.meta.core.control.rows import BucketRow, NamedKeyRow, Standing
from dwd.meta.core.shard.restore.commands import (
    NO_TRACKER,
    PLACEMENTS_MAX,
    InspectedVersion,
    InspectionAnswer,
    InspectVersions,
    SoughtVersion,
)
from dwd.meta.view import ControlView
from dwd.objects.at_rest import ObjectKeys

COMMAND_BYTES = 896 * KIB
BATCH_OBJECT_BYTES = 256 * MIB
SCANNED_MAX = 10_000
"""The most versions that are read for one batch, however few of them are to be restored."""


class _EvenDisabled:
    """Looks up named encryption keys as if all were enabled.

    Objects under a disabled key can therefore be restored, although clients still cannot read them.
    """

    def __init__(self, view: ControlView) -> None:
        self._view = view

    def named_key(self, name: str) -> NamedKeyRow | None:
        row = self._view.named_key(name)
        return row and replace(row, standing=Standing.ENABLED)


class Source:
    """The input of one restore. `job` is 0 during planning, and `started` is when the first attempt was requested."""

    def __init__(
        self, dr: DrContext, spec: RestoreSpec, view: SalvageView, *, job: JobId, started: Stamp, earlier: Earlier
    ) -> None:
        self.dr, self.spec, self.view = dr, spec, view
        self.job, self.earlier = job, earlier
        self.started = self.earlier.started or started
        self._asked = started
        self.keys = ObjectKeys(dr.ring, _EvenDisabled(dr.meta.view), dr.objects.keys.vault)
        self._owners: dict[str, str] | None = None
        self.unsampled: Sequence[str] = ()
        """The buckets that the last complete scan of a sample could not include."""

    def was_running(self, at: Stamp) -> bool:
        """Returns whether this restore, or an earlier attempt at it, was under way at the timestamp `at`."""
        return at > self._asked or any(began < at <= ended for began, ended in self.earlier.ran)

    def was_made_without_settings(self, row: BucketRow) -> bool:
        """Returns whether an incomplete restore created the bucket because it could not read the saved settings."""
        return any(
            began < row.created <= ended and row.owner == STRAY_OWNER
            for entry in list_incomplete_restores(self.dr)
            for began, ended in entry.without_settings
        )

    async def control(self) -> SavedControl:
        """Returns the saved users, buckets and settings at the recovery point, with only the buckets in scope.

        A selective restore gets only the buckets that it may have to create.
        """
        control, spec = await self.read_whole_control(), self.spec
        if not spec.is_selective:
            return control
        names = set() if spec.only_repairs else {bucket.name for bucket in control.buckets}
        names = await filter_buckets(self.dr, spec.only, names) if spec.only else names
        return replace(control, buckets=tuple(b for b in control.buckets if b.name in names), remotes=())

    async def read_whole_control(self) -> SavedControl:
        """Works like `control`, but has all buckets in scope for a selective restore too."""
        control = await asyncio.to_thread(from_json, SavedControl, await self.view.control())
        buckets = {bucket.name: bucket for bucket in control.buckets}
        if following := await self.view.read_next_control_state():  # control is archived some seconds after it changed
            for bucket in (await asyncio.to_thread(from_json, SavedControl, following)).buckets:
                known = buckets.get(bucket.name)
                if (known.created if known else 0) < bucket.created <= self.view.stamp:
                    buckets[bucket.name] = bucket
        return replace(control, buckets=tuple(b for b in buckets.values() if self.spec.scope.bucket in {"", b.name}))

    async def owner_of(self, bucket: str) -> str:
        """Returns the owner of a saved bucket, or an empty string if the bucket's settings were not archived yet."""
        if self._owners is None:
            self._owners = {saved.name: saved.owner for saved in (await self.read_whole_control()).buckets}
        return self._owners.get(bucket, "")

    async def batches(self, after: VersionName | None = None) -> AsyncIterator[list[Item]]:
        """Yields the versions to restore, in order. A batch has one bucket and one shard, and fits one Raft command."""
        async for batch, _ in self.scan(after):
            if batch:
                yield batch

    def scan(self, after: VersionName | None = None) -> AsyncGenerator[tuple[list[Item], VersionName | None]]:
        """Yields the same as `batches`, each with the name after which a scan can resume, if there is one.

        Where few versions are to be restored, it also yields empty batches, so that the caller can save its progress.
        """
        return self.scan_range(after, None, lambda: BATCH_OBJECT_BYTES)

    def scan_range(
        self, after: VersionName | None, last: VersionName | None, batch_bytes: Callable[[], int]
    ) -> AsyncGenerator[tuple[list[Item], VersionName | None]]:
        """Works like `scan`, but ends at `last` unless it is of a sample. A batch is full at `batch_bytes()`."""
        is_selective = self.spec.is_selective and self.spec.versions is not VersionChoice.NONE
        scan = self._scan_selection if is_selective else self._scan_scope
        return scan(after, last, _Batcher(self.dr.meta.view, batch_bytes))

    async def _scan_scope(
        self, after: VersionName | None, last: VersionName | None, batcher: _Batcher
    ) -> AsyncGenerator[tuple[list[Item], VersionName | None]]:
        if self.spec.versions is VersionChoice.NONE:
            return
        chooser, scanned = Chooser(self.spec), 0
        sample, scope = self.spec.sample, self.spec.scope
        versions = self._iter_sample(sample, after) if sample else self.view.iter_range(scope, after, last)
        async for saved in versions:
            for item in chooser.feed_version(saved):
                if batch := batcher.add(item):
                    yield batch, batch[-1].resume
                    scanned = 0
            if (scanned := scanned + 1) >= SCANNED_MAX and self.spec.versions is not VersionChoice.ALL:
                # With `latest`, nothing of the current key has been chosen yet, so a new scan starts with that key.
                is_decided = self.spec.versions is VersionChoice.CONFLICTS
                yield batcher.take(), saved.name if is_decided else replace(saved.name, version=0)
                scanned = 0
        for item in chooser.finish():
            if batch := batcher.add(item):
                yield batch, batch[-1].resume
        if batch := batcher.take():
            yield batch, batch[-1].resume

    async def _scan_selection(
        self, after: VersionName | None, last: VersionName | None, batcher: _Batcher
    ) -> AsyncGenerator[tuple[list[Item], VersionName | None]]:
        async for entry in Selection(self.dr, self.spec, self.view, after, last).iter_items():
            if isinstance(entry, VersionName):
                yield await self._mark_other_contents(batcher.take()), entry
            elif batch := batcher.add(entry):
                yield await self._mark_other_contents(batch), batch[-1].resume
        if batch := batcher.take():
            yield await self._mark_other_contents(batch), batch[-1].resume

    async def _mark_other_contents(self, batch: list[Item]) -> list[Item]:
        if not batch or self.dr.meta.view.bucket(batch[0].bucket) is None:
            return batch
        states = await self.inspect(batch[0].bucket, [item.version_lookup for item in batch])
        return mark_other_contents(self.spec, batch, states)

    async def inspect(
        self, bucket: str, sought: Sequence[SoughtVersion], *, whole: bool = False
    ) -> list[InspectedVersion]:
        """Returns the cluster's current state of these versions.

        A result is `touched` if a client changed the version during this restore, or deleted it since an earlier
        attempt began. Raises Conflict NO_TRACKER if a shard no longer tracks client changes for this restore.
        """
        results = await self._inspect(self.job, bucket, sought, whole=whole)
        if deletions := self.earlier.tracker:
            empty = [number for number, result in enumerate(results) if result.content is None and not result.touched]
            before = await self._inspect(deletions, bucket, [sought[number] for number in empty], whole=False)
            for number, result in zip(empty, before, strict=True):
                if result.touched and result.content is None:
                    results[number] = result
        return results

    async def _inspect(
        self, tracker: JobId, bucket: str, sought: Sequence[SoughtVersion], *, whole: bool
    ) -> list[InspectedVersion]:
        results: list[InspectedVersion] = []
        while rest := tuple(sought[len(results) : len(results) + PLACEMENTS_MAX]):
            query = InspectVersions(job=tracker, bucket=bucket, sought=rest, whole=whole)
            answer = await self.dr.meta.retry_on_wrong_shard(
                partial(self._query_first_shard, query), deadline=self.dr.deadline()
            )
            if self.job and not answer.watching:
                raise Conflict(
                    NO_TRACKER, "the restore is no longer active in one of the shards", hint="start the restore again"
                )
            results += answer.found
        return results

    async def _query_first_shard(self, query: InspectVersions) -> InspectionAnswer:
        """Runs the query for the leading keys that belong to the first key's shard.

        A shard split may have spread the batch over several shards since the batch was built.
        """
        group_of = partial(self.dr.meta.view.group_of, query.bucket)
        group = group_of(query.sought[0].slot.key)
        own = tuple(takewhile(lambda version: group_of(version.slot.key) == group, query.sought))
        return await self.dr.meta.read_group(group, replace(query, sought=own), deadline=self.dr.deadline())

    def find_stamp_to_replace(self, item: Item, latest: InspectedVersion, row: BucketRow) -> Stamp | None:
        """Returns the timestamp of the key's latest version if a restore with `overwrite` must replace it, or None."""
        current = latest.content
        if current is None or latest.touched:
            return None
        if latest.earlier and stamp_ms(current.modified) > stamp_ms(self.started):  # written while the job was queued
            return None
        if item.content.modified < current.modified <= self.view.stamp and self._may_be_outdated(item):
            return None  # the cluster has what the repository has lost
        rewritten = row.versioning is Versioning.OFF and current.modified != item.content.modified
        return current.modified if rewritten or not look_alike(current, item.content) else None

    def _may_be_outdated(self, item: Item) -> bool:
        return item.saved.may_be_outdated or bool(self.view.find_loss(item.saved.name.bucket, item.saved.name.key))

    async def _iter_sample(self, sample: SampleSize, after: VersionName | None) -> AsyncIterator[SavedVersion]:
        """Yields the sample's versions after `after`. Each choice depends on the earlier ones, so it repeats those."""
        sampler = Sampler(self.view, sample, self.spec.seed)
        async for saved in sampler.versions(bucket.name for bucket in (await self.control()).buckets):
            if after is None or saved.name > after:
                yield saved
        self.unsampled = sampler.missed


class _Batcher:
    """Gathers items into batches of one bucket and one shard, which fit one Raft command."""

    def __init__(self, view: ControlView, batch_bytes: Callable[[], int]) -> None:
        self._view, self._batch_bytes = view, batch_bytes
        self._items: list[Item] = []
        self._place: tuple[str, GroupId] | None = None
        self._weight = self._size = 0

    def add(self, item: Item) -> list[Item]:
        """Adds an item. Returns the earlier items if it starts a new batch, and otherwise an empty list."""
        place, more = (item.bucket, self._view.group_of(item.bucket, item.slot.key)), item.command_bytes
        used = max(len(self._items) / PLACEMENTS_MAX, self._weight / COMMAND_BYTES, self._size / self._batch_bytes())
        # Ending early with a key keeps its versions in one command, and lets the cursor move.
        is_full = used >= 1 or self._weight + more > COMMAND_BYTES or (used > 7 / 8 and self._items[-1].resume)
        ended = self.take() if is_full or place != self._place else []
        self._items.append(item)
        self._place, self._weight, self._size = place, self._weight + more, self._size + item.content.size
        return ended

    def take(self) -> list[Item]:
        items, self._items, self._weight, self._size = self._items, [], 0, 0
        return items


async def requested_view(reader: SalvageReader, spec: RestoreSpec) -> SalvageView:
    """Opens the backed-up state that `spec` requests, by backup or by time. Raises NotFound or Corrupt."""
    scope = spec.scope if spec.scope.bucket else None
    if not spec.backup:
        return await reader.view_at(spec.at, policy=spec.policy, scope=scope)
    manifest = await reader.manifest(spec.backup)
    if scope and not manifest.scope.covers(scope.bucket, scope.prefix):
        held = f"{manifest.scope.bucket}/{manifest.scope.prefix}"
        raise NotFound(
            "restore.not_in_backup",
            f"backup {manifest.id} contains only {held}",
            hint="restrict the restore to that scope",
        )
    return await reader.view(manifest)

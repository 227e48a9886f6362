"""Scans a range of keys for a full backup, and copies its object versions into a tree of that range's own.

The scan proceeds in slices of a few seconds. Each slice ends with a saved tree, from which any node can continue.

Hazard: the changelog must not be trimmed during a slice. It retains the data of rows that are deleted after the slice
has read them.
"""

import math
from collections.abc import AsyncGenerator, Callable, Sequence
from contextlib import aclosing
from dataclasses import field, replace
from functools import partial

from dwd.base.estimates import Work
from dwd.base.frozen import frozen
from dwd.features.backup.capture.batch_reads import split_by_size
from dwd.features.backup.capture.copier import Copier, CopyInterruptedError
from dwd.features.backup.capture.scope_watcher import ScopeWatcher
from dwd.features.backup.context import DrContext
from dwd.features.backup.core.saved import Scope, VersionName
from dwd.features.backup.pace import Pace
from dwd.features.backup.repository.writer import Writer
from dwd.meta.core.shard.changelog.commands import ScanVersions, VersionImage
from dwd.meta.core.shard.queries import QUERY_PAGE_MAX

RESHARDING_SECONDS = 120.0
"""How long a run waits for the shards that replace a closed one. It then resumes from its checkpoint."""
PAGE_GROWTH = 1.25
FIRST_NAME = VersionName(bucket="", key="", version=0)
"""A name before all others. No object version has the number 0."""


@frozen
class KeyRange:
    """The names between `start` and `end`, and how far their scan has come. Neither bound is the name of a version."""

    start: VersionName = FIRST_NAME
    end: VersionName | None = None
    scanned: VersionName | None = None
    """The last version that the scan has added to the tree."""
    is_done: bool = False
    tree: str = ""

    def has_passed(self, name: VersionName) -> bool:
        """Returns whether the scan has passed a name of this range, and so will not see later changes to it."""
        return self.is_done or (self.scanned is not None and name <= self.scanned)


@frozen
class Slice:
    """An order to continue the scan of a range for about `seconds`."""

    keys: KeyRange
    seconds: float
    rows_per_page: int
    rows_per_gentle_page: int
    bytes_per_second: int = 0


@frozen
class SliceResult:
    """The range after a slice, the versions that the slice added, and the bytes that it wrote to the repository."""

    keys: KeyRange
    work: Work = field(default_factory=Work)
    written_bytes: int = 0


def measure_data(image: VersionImage) -> int:
    """Returns the size of a version's data, or 0 for a removed version."""
    return image.content.size if image.content else 0


class Scanner:
    """Runs the slices of one backup on this node, one at a time. Raises as `Copier` and `Writer` do."""

    def __init__(self, dr: DrContext, scope: Scope, writer: Writer, pace: Pace, started_unix_ms: int) -> None:
        self._dr, self._scope, self._writer, self._pace = dr, scope, writer, pace
        self._rows_max = QUERY_PAGE_MAX
        """About how many rows fit in a page. A shard reads all the rows asked for, even if fewer fit."""
        # A row that no key decrypts may belong to a deleted bucket. The changelog then has its removal.
        self.watcher = ScopeWatcher(dr, scope, archiving=True)
        self.copier = Copier(dr, self.watcher, writer.blobs, pace)
        self.copier.started_unix_ms = started_unix_ms

    async def scan(self, order: Slice, is_interrupted: Callable[[], bool] = bool) -> SliceResult:
        """Runs one slice. It ends early if `is_interrupted` returns true, but not before it has copied something."""
        dr, keys, work = self._dr, order.keys, Work()
        written_before, deadline = self._writer.written_bytes, dr.deadline(order.seconds)
        await self.watcher.look()  # buckets that are created later have all their versions in the changelog
        self.watcher.forget_deleted()
        draft = self._writer.draft(keys.tree)
        self._pace.set_bandwidth(order.bytes_per_second)
        self.copier.should_stop = lambda: is_interrupted() or dr.clock.monotonic() >= deadline
        try:
            async with aclosing(self._read_batches(order)) as batches:
                async for images in batches:
                    changes = await self.copier.saved(images)
                    await draft.add([change.after for change in changes if change.after])
                    keys = replace(keys, scanned=changes[-1].name)
                    work += Work(objects=len(images), bytes=sum(map(measure_data, images)))
                    if self.copier.should_stop():
                        break
                else:
                    keys = replace(keys, is_done=True)
        except CopyInterruptedError:
            pass
        finally:
            self.copier.should_stop = bool
        keys = replace(keys, tree=await draft.save())
        return SliceResult(keys=keys, work=work, written_bytes=self._writer.written_bytes - written_before)

    async def _read_batches(self, order: Slice) -> AsyncGenerator[list[VersionImage]]:
        """Yields the versions of the range that the scan has not passed, in order."""
        dr, end, position = self._dr, order.keys.end, order.keys.scanned or order.keys.start
        for bucket in self.watcher.control.buckets:
            after = max(position, VersionName(bucket=bucket.name, key="", version=0))
            while after.bucket == bucket.name and (end is None or after < end):
                limit = min(order.rows_per_gentle_page if self._pace.gentle else order.rows_per_page, self._rows_max)
                read_page = partial(self._read_page, after, limit)
                page = await dr.meta.retry_on_wrong_shard(read_page, deadline=dr.deadline(RESHARDING_SECONDS))
                if not page:
                    break
                after = VersionName(bucket=bucket.name, key=page[-1].key, version=page[-1].version)
                if end is not None and after > end:
                    page = [image for image in page if (image.bucket, image.key) < (end.bucket, end.key)]
                for batch in split_by_size(page, measure_data, self._pace.batch_bytes):
                    yield batch

    async def _read_page(self, after: VersionName, limit: int) -> Sequence[VersionImage]:
        """Returns the next page of the bucket's object versions, which is empty at the bucket's end."""
        meta = self._dr.meta
        query = ScanVersions(
            bucket=after.bucket,
            prefix=self._scope.prefix,
            after_key=after.key,
            after_version=after.version,
            limit=limit,
        )
        shards = meta.holders(after.bucket)
        current = meta.view.group_of(after.bucket, after.key)
        for shard in shards[shards.index(current) if current in shards else 0 :]:
            page = await meta.read_group(shard, query, deadline=self._dr.deadline())
            if page.more:
                self._rows_max = math.ceil(PAGE_GROWTH * len(page.images))
            if page.images:
                return page.images
        return ()

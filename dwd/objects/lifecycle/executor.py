"""Executes the lifecycle actions that are due in one page, with commands that check each version again."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import replace

from dwd.base.clock import Clock
from dwd.base.errors import Conflict, NotFound
from dwd.base.frozen import frozen
from dwd.base.ids import GroupId
from dwd.base.limits import CALL_SECONDS
from dwd.meta.client import MetaClient
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.shard.batches import batches
from dwd.meta.core.shard.commands import MOVED_MAX, AbortUpload, Expired, ExpireVersions, Moved, MoveVersions
from dwd.objects.core.headers import decode_headers, encode_headers
from dwd.objects.core.lifecycle_actions import Kind
from dwd.objects.core.lifecycle_rules import LIFECYCLE
from dwd.objects.lifecycle.core.passes import digest_of
from dwd.objects.lifecycle.scanner import DueUpload, DueVersion, Page
from dwd.runtime.observability import metrics
from dwd.runtime.observability.metrics import Audience

MOVED_BYTES_MAX = 512 * 1024
"""The most header bytes in one command."""

_DONE = metrics.counter(
    "dwd.lifecycle.actions",
    "Versions and uploads that lifecycle rules acted on",
    "{version}",
    labels=("action",),
    needed_by=Audience.OWNERS,
)


@frozen
class ActionExecutor:
    """Acts on one bucket in one shard, by the rules whose digest is `rules`."""

    meta: MetaClient
    clock: Clock
    bucket: BucketRow
    rules: str
    group: GroupId

    async def act(self, page: Page) -> None:
        """Raises Conflict meta.bucket_stale if the bucket or its rules have changed, and Unavailable while this node
        cannot tell. The remaining actions are then skipped.
        """
        # Pages have the newest version of a key first, but the oldest has to go first: a version stays when fewer
        # newer ones are in front of it than were seen.
        await self._expire([one for one in reversed(page.versions) if one.due.kind is not Kind.MOVE])
        moves = [one for one in page.versions if one.due.kind is Kind.MOVE]
        for storage_class in sorted({one.due.storage_class for one in moves}):
            await self._move([one for one in moves if one.due.storage_class == storage_class], storage_class)
        await self._abort(page.uploads)

    async def _expire(self, due: Sequence[DueVersion]) -> None:
        now = self.clock.unix_ms()  # a shard knows the lock of a version, but not what its data class keeps
        free = (one for one in due if not (one.version.newer and one.version.object.lock.protects(now)))
        for some in batches(free, lambda one: one.version.object.size):
            command = ExpireVersions(
                bucket=self.bucket.name,
                bucket_epoch=self.bucket.epoch,
                versioning=self.bucket.versioning,
                versions=tuple(
                    Expired(
                        key=one.version.object.key,
                        version=one.version.object.version,
                        seen=one.version.object.changed,
                        newer=one.version.newer,
                    )
                    for one in some
                ),
            )
            done = await self._send(command)
            _DONE.add(done.count, action="expired")

    async def _move(self, due: Sequence[DueVersion], storage_class: str) -> None:
        for some in _sized([_moved(one, storage_class) for one in due]):
            command = MoveVersions(
                bucket=self.bucket.name,
                bucket_epoch=self.bucket.epoch,
                storage_class=storage_class,
                versions=tuple(some),
            )
            done = await self._send(command)
            _DONE.add(done.count, action="moved")

    async def _abort(self, due: Sequence[DueUpload]) -> None:
        for one in due:
            command = AbortUpload(bucket=one.upload.bucket, key=one.upload.key, upload=one.upload.upload)
            with suppress(NotFound):
                await self._send(command)
                _DONE.add(1, action="aborted")

    async def _send(self, command: ExpireVersions | MoveVersions | AbortUpload) -> Receipt:
        """Checks the rules before each command, since a page takes many commands and each may be slow."""
        await self.meta.freshness.ensure()
        if digest_of(self.meta.view.documents(self.bucket.name).get(LIFECYCLE, b"")) != self.rules:
            raise Conflict("meta.bucket_stale", f"the rules of bucket {self.bucket.name} have changed")
        return await self.meta.shard(self.group, command, deadline=self.clock.monotonic() + CALL_SECONDS)


def _moved(one: DueVersion, storage_class: str) -> Moved:
    row = one.version.object
    headers = encode_headers(replace(decode_headers(row.headers), storage_class=storage_class, restored_until_ms=0))
    return Moved(key=row.key, version=row.version, seen=row.changed, headers=headers)


def _sized(moved: Sequence[Moved]) -> Iterator[list[Moved]]:
    """Yields batches that each fit into one command."""
    some: list[Moved] = []
    size = 0
    for one in moved:
        if some and (len(some) == MOVED_MAX or size + len(one.headers) > MOVED_BYTES_MAX):
            yield some
            some, size = [], 0
        some.append(one)
        size += len(one.headers)
    if some:
        yield some

"""Writes the concurrent small puts of one gateway as one shared block, as in a group commit (ADR 0067).

Puts may share a block if they have the same `BatchKey`. A put is written at once and alone if no write with its batch
key is running. Puts that arrive during such a write wait for it to end, and are then written together.

Invariants:
* A separate task writes each batch, so canceling one put does not affect the others.
* If a batch cannot be written, each put retries alone. No put therefore fails because of another's deadline.
* A shared block is discarded only after all its puts have confirmed that metadata will never refer to it.

Waiting puts count against the memory budget (`dwd.objects.memory_budgets`), which bounds all that is buffered here.
"""

import asyncio
from collections import Counter
from dataclasses import dataclass, field
from typing import NamedTuple

from dwd.base.blocks import Owner, StoredBlock
from dwd.base.errors import DwError
from dwd.base.frozen import frozen
from dwd.base.ids import GroupId
from dwd.base.limits import BLOCK_BYTES, SMALL_BLOCK_BYTES
from dwd.base.policy import Policy
from dwd.blocks.ports import BlockStore
from dwd.meta.core.shard.bundles.commands import MEMBERS_MAX
from dwd.runtime.files import Buffer
from dwd.runtime.observability import metrics, tracing
from dwd.runtime.observability.metrics import Audience
from dwd.runtime.tasks import Tasks

WAIT_SECONDS_MAX = 0.05
"""The longest time that a batch waits for the previous write, which may be stuck on a hung device."""

_BUNDLES = metrics.counter(
    "dwd.objects.bundles",
    "Shared blocks written, each containing several small objects",
    "{block}",
    needed_by=Audience.DEVELOPERS,
)
_BUNDLED = metrics.counter(
    "dwd.objects.bundled", "Objects written to shared blocks", "{object}", needed_by=Audience.DEVELOPERS
)


class BatchKey(NamedTuple):
    """Identifies the puts that may share a block. `created` distinguishes buckets of the same name."""

    bucket: str
    created: int
    group: GroupId
    policy: Policy


@frozen(kw_only=False)
class BatchEntry:
    """The location of one object in a shared block. The block's fragments record `key` as their owner."""

    stored: StoredBlock
    key: str
    start: int
    taken: set[int]
    """The offsets of all entries of the block that are still in use."""


class _Put(NamedTuple):
    data: Buffer
    key: str
    deadline: float
    seat: asyncio.Future[BatchEntry | None]
    span: tracing.Span | None


@dataclass(slots=True)
class _Batch:
    timer: asyncio.TimerHandle
    puts: list[_Put] = field(default_factory=list)
    length: int = 0


class PutBatcher:
    """Batches one gateway's puts of up to `object_bytes_max` bytes into shared blocks."""

    def __init__(self, blocks: BlockStore, tasks: Tasks, object_bytes_max: int) -> None:
        self.object_bytes_max = object_bytes_max
        self._blocks, self._tasks = blocks, tasks
        self._writing: Counter[BatchKey] = Counter()
        self._gathered: dict[BatchKey, _Batch] = {}

    async def write(self, batch_key: BatchKey, key: str, data: Buffer, *, deadline: float) -> StoredBlock | BatchEntry:
        """Stores the data durably, and returns either its own block or its entry in a shared block.

        Raises the errors of `BlockStore.write`.
        """
        if batch_key in self._writing:
            with tracing.span("objects.bundle") as span:
                put = _Put(data, key, deadline, asyncio.get_running_loop().create_future(), span)
                self._add_to_batch(batch_key, put)
                if entry := await put.seat:
                    return entry
        self._writing[batch_key] += 1
        try:
            owner = Owner(bucket=batch_key.bucket, key=key)
            return await self._blocks.write(data, policy=batch_key.policy, owner=owner, deadline=deadline)
        finally:
            self._on_batch_written(batch_key)

    def release_entry(self, seat: BatchEntry) -> None:
        """Records that no metadata will ever refer to the entry. Releasing the last entry discards the shared block."""
        seat.taken.discard(seat.start)
        if not seat.taken:
            self._blocks.discard((seat.stored,))

    def _add_to_batch(self, batch_key: BatchKey, put: _Put) -> None:
        batch = self._gathered.get(batch_key)
        if batch is None or len(batch.puts) == MEMBERS_MAX or batch.length + len(put.data) > BLOCK_BYTES:
            self._flush_batch(batch_key)
            timer = asyncio.get_running_loop().call_later(WAIT_SECONDS_MAX, self._flush_batch, batch_key)
            batch = self._gathered[batch_key] = _Batch(timer)
        batch.puts.append(put)
        batch.length += len(put.data)

    def _on_batch_written(self, batch_key: BatchKey) -> None:
        self._writing[batch_key] -= 1
        if not self._writing[batch_key]:
            del self._writing[batch_key]
        self._flush_batch(batch_key)

    def _flush_batch(self, batch_key: BatchKey) -> None:
        """Starts writing the waiting puts as one shared block, or else tells each to write its own block."""
        batch = self._gathered.pop(batch_key, None)
        if batch is None:
            return
        batch.timer.cancel()
        puts = [put for put in batch.puts if not put.seat.done()]
        try:
            task = (
                self._tasks.spawn(self._write_bundle(batch_key, puts), name="bundle")
                if _is_worth_batching(puts)
                else None
            )
        except DwError:
            task = None
        if task is None:
            _release_unbatched(puts)
            return
        self._writing[batch_key] += 1
        task.add_done_callback(lambda _: _release_unbatched(puts))
        task.add_done_callback(lambda _: self._on_batch_written(batch_key))

    async def _write_bundle(self, batch_key: BatchKey, puts: list[_Put]) -> None:
        data, owner = b"".join([put.data for put in puts]), Owner(bucket=batch_key.bucket, key=puts[0].key)
        deadline = min(put.deadline for put in puts)
        try:
            with tracing.record_shared_span("objects.write_bundle", [put.span for put in puts]):
                stored = await self._blocks.write(data, policy=batch_key.policy, owner=owner, deadline=deadline)
        except DwError:
            return
        _BUNDLES.add(1)
        _BUNDLED.add(len(puts))
        start, taken = 0, set[int]()
        for put in puts:
            if not put.seat.done():
                taken.add(start)
                put.seat.set_result(BatchEntry(stored, owner.key, start, taken))
            start += len(put.data)
        if not taken:
            self._blocks.discard((stored,))


def _is_worth_batching(puts: list[_Put]) -> bool:
    """Returns whether a shared block needs fewer fragments than separate blocks.

    It does not for two puts that would each be replicated, but together are large enough for erasure coding.
    """
    match [len(put.data) for put in puts]:
        case [first, second]:
            return not max(first, second) < SMALL_BLOCK_BYTES <= first + second
        case lengths:
            return len(lengths) > 1


def _release_unbatched(puts: list[_Put]) -> None:
    """Tells each put that got no entry to write its own block."""
    for put in puts:
        if not put.seat.done():
            put.seat.set_result(None)

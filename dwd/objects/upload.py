"""Stores a request body: splits it into blocks, and hashes and writes each while the next one arrives.

Time spent waiting for the body is added to the deadline. If there is no memory to go on filling a block, the partial
block is written at once. So slow uploads cannot block each other, and need no temporary files.

Invariants:
* At most WRITES_AHEAD blocks are in flight while another is being filled, whatever the object's size.
* The next block is read only after the previous write starts. An upload that must wait to write thus holds one block.
* While other writes keep the devices busy, the next block is read only after the previous write ends.
* A failed upload leaks no blocks. The shard frees the blocks that were already staged (recorded in its metadata). This
  module discards the others. If this node dies first, the orphan sweep deletes them, because no metadata refers to
  them.
"""

import asyncio
import hashlib
from collections import deque
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import aclosing
from dataclasses import dataclass, field, replace
from functools import partial

from dwd.base.blocks import BundleMember, Owner, StoredBlock
from dwd.base.checksum import crc32c
from dwd.base.errors import Conflict, DwError, InvalidArgument, NoSpace, OutcomeUnknown
from dwd.base.frozen import frozen
from dwd.base.limits import OBJECT_BYTES_MAX
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.shard.bundles.commands import BUNDLE_CLOSED
from dwd.meta.core.shard.commands import DropStaged, StageBlocks
from dwd.objects.context import Context, policy_for, propose
from dwd.objects.core.chunker import Chunker
from dwd.objects.core.packing import Packed, Packer
from dwd.objects.put_batcher import BatchEntry, BatchKey, PutBatcher
from dwd.objects.regions_port import DRAFTED_FIELD
from dwd.objects.upload_budgets import PARTIAL_BLOCKS, SMALL_UPLOAD_BYTES, SMALL_WRITES, UNCOUNTED_BYTES
from dwd.objects.upload_port import Body, get_verified_md5
from dwd.runtime.budget import Lease
from dwd.runtime.concurrency import first_error
from dwd.runtime.files import Buffer
from dwd.runtime.observability import metrics
from dwd.runtime.observability.metrics import Audience

WRITES_AHEAD = 2
STAGE_EVERY_BLOCKS = 32
"""The most blocks in one Raft command. Earlier blocks are staged: recorded in the metadata shard during the upload."""
STAGE_SECONDS = 15.0
"""The age at which written blocks are staged. Shards reject blocks that are old or use a retired placement table."""
PARTIAL_BLOCK_SECONDS = 3_600.0
"""The longest wait before a partial block is written. An upload that stages no blocks would look abandoned."""
HASH_INLINE_BYTES_MAX = 128 * 1024
"""The most data that is hashed on the event loop. Passing so little to a thread would cost more than hashing it."""
WHOLE_BYTES_MAX = HASH_INLINE_BYTES_MAX
"""The largest body that is read whole before it is stored. It must fit into one block."""
_PLAIN = metrics.counter(
    "dwd.objects.packed.plain", "Object bytes before compression or encryption", "By", needed_by=Audience.PLANNERS
)
_STORED = metrics.counter(
    "dwd.objects.packed.stored",
    "Object bytes after compression or encryption, before erasure coding",
    "By",
    needed_by=Audience.PLANNERS,
)


@dataclass(slots=True, kw_only=True)
class Stored:
    """The result of storing a body. A small body is in `inline`, and any other body is in blocks."""

    size: int = 0
    etag: str = ""
    inline: Buffer | None = None
    staged: int = 0
    """The id of the block list that is already recorded in the shard, or 0. `blocks` holds the remaining blocks."""
    staged_blocks: int = 0
    blocks: list[StoredBlock] = field(default_factory=list)
    member: BundleMember | None = None
    bundle_key: str = ""
    """For a block that small objects share, the key recorded as its owner. `member` is this object's range in it."""


@frozen(kw_only=False)
class Target:
    """The bucket, key and storage class of an upload. An empty class means STANDARD."""

    row: BucketRow
    key: str
    storage_class: str = ""


class Upload:
    """Writes one request body to blocks."""

    def __init__(
        self,
        context: Context,
        target: Target,
        packer: Callable[[], Packer | None],
        *,
        inline: bool = True,
        batcher: PutBatcher | None = None,
        short_blocks: bool = False,
        deadline: float,
    ) -> None:
        """`packer` is called once, before the first block. `short_blocks` allows writing partial blocks early.
        A small body may go into the metadata if `inline`, or share a block through `batcher` (then call `commit`).
        """
        self._context = context
        self._row, self._key, self._storage_class = target.row, target.key, target.storage_class
        self._policy = policy_for(context, target.row, target.storage_class)
        self._packer_for = packer
        self._packer: Packer | None = None
        self._position = 0
        self._single = self._is_small = False
        self._inline_bytes_max = (
            context.meta.disk_shortages.limit_inline_bytes(context.inline_bytes_max) if inline else -1
        )
        self.deadline = deadline
        """The deadline, which is extended by the time spent waiting for the body."""
        self._short_blocks = short_blocks
        self._partial_leases: list[Lease] = []
        self._written_at = self._unstaged_since = self._waiting_since = context.clock.monotonic()
        self._staging: asyncio.Task[None] | None = None
        self._md5 = hashlib.md5(usedforsecurity=False)
        self._verified_md5: bytes | None = None
        self._writing: deque[asyncio.Task[StoredBlock]] = deque()
        self._batcher = batcher
        self._bundled: tuple[BatchEntry, Packed] | None = None
        self.stored = Stored()

    async def run(self, body: Body) -> Stored:
        """Stores the whole body. On failure, discards the written blocks and reraises."""
        check_space = partial(self._context.meta.disk_shortages.check_upload, self._row.name, self._key)
        try:
            check_space()
        except NoSpace as refusal:
            await self._context.meta.space_waiter.recheck(check_space, refusal, self.deadline)
        length, self._verified_md5 = body.length, get_verified_md5(body)
        self._is_small = length is not None and length <= SMALL_UPLOAD_BYTES
        if length is not None and length <= max(WHOLE_BYTES_MAX, self._inline_bytes_max):
            return await self._store_whole(body)
        _check_size(length or 0)
        chunker, errors = Chunker(), list[BaseException]()
        try:
            async with asyncio.TaskGroup() as tasks:
                await self._store(body, chunker, tasks)
        except BaseExceptionGroup as group:
            await self.discard()
            errors.append(first_error(group))
            group.__traceback__ = None
        except BaseException:
            await self.discard()
            raise
        finally:
            chunker.rest()  # the traceback of an error must not keep the bytes
            self._release_partial()
        if errors:
            raise errors.pop()  # chained to its group, or in a variable, it would keep the request in a reference cycle
        return self.stored

    async def _store_whole(self, body: Body) -> Stored:
        """Reads a small body whole, and stores it inline or as one block, without starting a task."""
        data = b"".join([chunk async for chunk in body.chunks()])
        self.deadline += self._context.clock.monotonic() - self._written_at
        stored, self._single = self.stored, True
        stored.size = len(data)
        if len(data) <= self._inline_bytes_max:
            await self._hash(data)
            stored.inline = data
        elif data:
            await self._write_only_block(data)
        stored.etag = (self._verified_md5 or self._md5.digest()).hex()
        return stored

    async def _write_only_block(self, block: bytes) -> None:
        """Writes a small body's block, and hashes it on the event loop while the devices sync it."""
        unhashed = [block] if self._verified_md5 is None else []

        def hash_once() -> None:
            if unhashed:
                self._md5.update(unhashed.pop())

        lease, loop = await self._prepare_write(len(block)), asyncio.get_running_loop()
        loop.call_soon(loop.call_soon, hash_once)  # the fragments reach their devices in the loop's next iteration
        try:
            self.stored.blocks.append(await self._pack_and_write(block, 0))
        finally:
            lease.release()
        hash_once()

    async def _store(self, body: Body, chunker: Chunker, tasks: asyncio.TaskGroup) -> None:
        async with aclosing(body.chunks()) as chunks:
            while (chunk := await self._receive(chunks, tasks)) is not None:
                self.stored.size += len(chunk)
                _check_size(self.stored.size)
                blocks = chunker.feed(chunk)
                del chunk  # a joined block has its own copy, and no budget counts this one
                while blocks:
                    await self._write(blocks.pop(0), tasks)
                if self._short_blocks and chunker.buffered_bytes and not self._reserve_partial(chunker.buffered_bytes):
                    await self._write(chunker.rest(), tasks)
                if self._writing and not chunker.buffered_bytes and self._context.budgets.is_writing_busy():
                    _ = await self._writing[-1]  # it stays queued, or no block would be staged by age
                if self._writing and self._context.clock.monotonic() - self._unstaged_since >= STAGE_SECONDS:
                    await self._stage_all()
        rest = chunker.rest()
        self._single, self._is_small = not self._position, self.stored.size <= SMALL_UPLOAD_BYTES
        if self._single and len(rest) <= self._inline_bytes_max:
            await self._hash(rest)
            self.stored.inline = rest
        elif len(rest):
            await self._write(rest, tasks)
        while self._writing:
            await self._await_oldest_write()
        self.stored.etag = (self._verified_md5 or self._md5.digest()).hex()

    async def _receive(self, chunks: AsyncIterator[Buffer], tasks: asyncio.TaskGroup) -> Buffer | None:
        """Returns the next chunk, or None at the end. Meanwhile, stages blocks that are STAGE_SECONDS old."""
        self._waiting_since, timer = self._context.clock.monotonic(), None
        if self._writing:
            seconds = self._unstaged_since + STAGE_SECONDS - self._waiting_since
            timer = asyncio.get_running_loop().call_later(seconds, self._start_staging, tasks)
        try:
            chunk = await anext(chunks, None)
        finally:
            if timer:
                timer.cancel()
            self.deadline += self._context.clock.monotonic() - self._waiting_since
        if self._staging:
            await self._staging
            self._staging = None
        return chunk

    def _start_staging(self, tasks: asyncio.TaskGroup) -> None:
        now, staging = self._context.clock.monotonic(), self._stage_all()
        self.deadline, self._waiting_since = self.deadline + now - self._waiting_since, now
        try:
            self._staging = tasks.create_task(staging)
        except RuntimeError:  # a write has just failed, so the group takes no more tasks
            staging.close()

    def _reserve_partial(self, size: int) -> bool:
        """Reserves memory for the partial block. Returns False if the block must be written now."""
        if self._context.clock.monotonic() - self._written_at >= PARTIAL_BLOCK_SECONDS:
            return False
        if size > UNCOUNTED_BYTES and (more := size - sum(lease.size for lease in self._partial_leases)) > 0:
            if (lease := PARTIAL_BLOCKS.try_take(max(more, UNCOUNTED_BYTES))) is None:
                return False
            self._partial_leases.append(lease)
        return True

    def _release_partial(self) -> None:
        while self._partial_leases:
            self._partial_leases.pop().release()

    async def _write(self, block: Buffer, tasks: asyncio.TaskGroup) -> None:
        while len(self._writing) >= WRITES_AHEAD:
            await self._await_oldest_write()
        lease = await self._prepare_write(len(block))
        self._release_partial()
        self._written_at = self._context.clock.monotonic()
        if not self._writing:
            self._unstaged_since = self._written_at
        task = tasks.create_task(self._pack_and_write(block, self._position))
        self._position += len(block)
        # A callback is needed: a task that is canceled before its first step runs no `finally`.
        task.add_done_callback(lambda _: lease.release())
        self._writing.append(task)
        await self._hash(block)

    async def _prepare_write(self, size: int) -> Lease:
        """Chooses the packer before the first block, and reserves memory for writing a block. Raises Busy."""
        if not self._position:
            self._packer = self._packer_for()
        writing, spare = self._context.budgets.writing, None
        if self._is_small and writing.free < size:
            spare = SMALL_WRITES.try_take(size)
        return spare or await writing.take(size, deadline=self.deadline, line=self)

    async def _pack_and_write(self, block: Buffer, position: int) -> StoredBlock:
        packed = Packed(data=block, packing=0)
        if self._packer is not None:
            packed = await self._offload(len(block), self._packer.pack, block, position)
        if packed.packing:
            record_packing_metrics(len(block), len(packed.data))
        plain, batcher = len(block) if packed.packing else 0, self._batcher
        if batcher is None or not self._may_share(batcher):
            return await self._write_unshared_block(packed, plain)
        row = self._row
        batch_key = BatchKey(row.name, row.created, self._context.meta.view.group_of(row.name, self._key), self._policy)
        written = await batcher.write(batch_key, self._key, packed.data, deadline=self.deadline)
        if isinstance(written, StoredBlock):
            return _apply_packing(written, packed, plain)
        self._bundled, self.stored.bundle_key = (written, packed), written.key
        self.stored.member = BundleMember(
            start=written.start,
            length=len(packed.data),
            crc32c=crc32c(packed.data),
            plain=plain,
            packing=packed.packing,
        )
        return written.stored

    def _may_share(self, batcher: PutBatcher) -> bool:
        """Returns whether the body may share a block with other small objects."""
        return self._single and self.stored.size <= batcher.object_bytes_max and not self._storage_class

    async def _write_unshared_block(self, packed: Packed, plain: int) -> StoredBlock:
        owner = Owner(bucket=self._row.name, key=self._key)
        stored = await self._context.blocks.write(packed.data, policy=self._policy, owner=owner, deadline=self.deadline)
        return _apply_packing(stored, packed, plain)

    async def _offload[*Ts, A](self, size: int, work: Callable[[*Ts], A], *arguments: *Ts) -> A:
        """Runs `work`, in another thread if `size` is large."""
        if size <= HASH_INLINE_BYTES_MAX:
            return work(*arguments)
        loop = asyncio.get_running_loop()
        return await loop.run_in_executor(self._context.hashing, work, *arguments)

    async def _hash(self, block: Buffer) -> None:
        if self._verified_md5 is None:
            await self._offload(len(block), self._md5.update, block)

    async def _await_oldest_write(self) -> None:
        stored = await self._writing[0]
        del self._writing[0]
        self.stored.blocks.append(stored)
        if len(self.stored.blocks) > STAGE_EVERY_BLOCKS:
            await self._stage(STAGE_EVERY_BLOCKS)
            self._unstaged_since = self._written_at

    async def _stage_all(self) -> None:
        while self._writing:
            await self._await_oldest_write()
        await self._stage(len(self.stored.blocks))

    async def _stage(self, count: int) -> None:
        """Records the first `count` written blocks in the shard.

        From then on the shard owns the blocks, unless the proposal definitely failed.
        """
        list_id = self.stored.staged = self.stored.staged or self._context.meta.random_id()
        batch, position = tuple(self.stored.blocks[:count]), self.stored.staged_blocks
        del self.stored.blocks[:count]
        try:
            await propose(
                self._context,
                self._row,
                lambda row: StageBlocks(
                    bucket=row.name,
                    key=self._key,
                    bucket_epoch=row.epoch,
                    staged=list_id,
                    position=position,
                    blocks=batch,
                    storage_class=self._storage_class,
                ),
                deadline=self.deadline,
            )
        except DwError as error:
            if not may_take_effect(error):
                self.stored.blocks[:0] = batch
            raise
        self.stored.staged_blocks += len(batch)

    async def commit_or_discard(self, proposing: Awaitable[Receipt]) -> Receipt:
        """Awaits the command that references the blocks. If the command definitely failed, discards the blocks."""
        try:
            return await proposing
        except DwError as error:
            if not may_take_effect(error):
                await self.discard()
            raise

    async def commit(self, proposing: Callable[[], Awaitable[Receipt]]) -> Receipt:
        """Like `commit_or_discard`, but retries in a separate block if the shared block accepts no more objects."""
        bundled, member = self._bundled, self.stored.member
        try:
            return await self.commit_or_discard(proposing())
        except Conflict as error:
            if bundled is None or member is None or error.code != BUNDLE_CLOSED:
                raise
        async with self._context.budgets.writing.hold(member.length, deadline=self.deadline, line=self):
            self.stored.blocks = [await self._write_unshared_block(bundled[1], member.plain)]
        self._bundled, self.stored.member, self.stored.bundle_key = None, None, ""
        return await self.commit_or_discard(proposing())

    async def discard(self) -> None:
        """Tries to free this upload's blocks, even if the caller is canceled. Garbage collection frees the rest."""
        blocks = list(self.stored.blocks)
        ended = [task for task in self._writing if task.done() and not task.cancelled()]
        blocks.extend(task.result() for task in ended if task.exception() is None)
        self._writing.clear()
        if self._batcher and self._bundled:
            self._batcher.release_entry(self._bundled[0])
        elif blocks:
            self._context.blocks.discard(blocks)
        if self.stored.staged:
            command = DropStaged(bucket=self._row.name, key=self._key, staged=self.stored.staged)
            try:
                await asyncio.shield(self._context.meta.keyed(command, deadline=self.deadline))
            except DwError:
                return


def _check_size(size: int) -> None:
    if size > OBJECT_BYTES_MAX:
        raise InvalidArgument("objects.too_large", "an object can be at most 5 TiB", limit=OBJECT_BYTES_MAX)


def _apply_packing(stored: StoredBlock, packed: Packed, plain: int) -> StoredBlock:
    return replace(stored, plain=plain, packing=packed.packing) if packed.packing else stored


def may_take_effect(error: DwError) -> bool:
    """Returns whether the failed command may still take effect, in which case its blocks must be kept."""
    return isinstance(error, OutcomeUnknown) or DRAFTED_FIELD in error.fields


def record_packing_metrics(plain: int, stored: int) -> None:
    """Adds a block's size before and after compression or encryption to the metrics."""
    _PLAIN.add(plain)
    _STORED.add(stored)

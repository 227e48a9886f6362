"""Rebuilds the fragments that a metadata shard's leader lists in a request (an *order*).

This usually runs on the node that will store the fragments. A fragment that only moves is copied from its current
device. A missing or unreadable fragment is decoded from the block's other fragments, which are verified against the
block's checksum. The blocks of all waiting orders are merged into batches (`dwd.blocks.healing.rebuild_batches`). Each
batch is read, written and read back with few requests to each device, and in disk order.

Invariants:
* This module chooses no device, changes no metadata and deletes nothing. A late or repeated order therefore leaves
  unused copies at worst.
* A fragment is reported as rebuilt only if it was written for this order and read back.
* The orders of all leaders share one memory budget. Urgent orders have a separate one, of half its size.
"""

from collections import deque
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import AsyncExitStack
from dataclasses import replace
from functools import partial

from dwd.base import wire
from dwd.base.blocks import Owner, StoredBlock
from dwd.base.clock import Clock
from dwd.base.errors import (
    Conflict,
    Corrupt,
    DwError,
    InvalidArgument,
    InvariantViolation,
    NoSpace,
    NotFound,
    Unavailable,
)
from dwd.base.ids import DeviceId, hex_id
from dwd.base.limits import BLOCK_BYTES, PACKED_BLOCK_BYTES_MAX
from dwd.blocks.batch_reads import is_expected, read_fragments, read_or_skip, read_singly
from dwd.blocks.codec import rebuild
from dwd.blocks.devices.batches import put_many
from dwd.blocks.devices.fragments import Fetched, Fragments, Purpose, PutFragment
from dwd.blocks.devices.volumes.fragment import FragmentKey, encode_head, page_checksums
from dwd.blocks.expected_fragments import locate_fragments
from dwd.blocks.healing.rebuild_batches import Batcher, Job, Request
from dwd.blocks.healing.rebuild_messages import (
    ORDER_BLOCKS_MAX,
    BlockOrder,
    FragmentAt,
    RebuildOrder,
    RebuildReport,
    RebuiltBlock,
)
from dwd.blocks.placement.core.layout import Layout
from dwd.blocks.placement.core.profiles import Kind, parse_scheme
from dwd.blocks.placement.topology import Topology
from dwd.blocks.reader import BlockReader, FetchedPieces
from dwd.runtime.budget import ByteBudget
from dwd.runtime.concurrency import run_all
from dwd.runtime.files import Buffer

BEGIN_SECONDS = 5.0
"""How long the blocks of a rebuild request may wait to start.

Blocks not started by then are returned to the leader, so that throttling does not time out the request.
"""
WRITE_SHARE = 0.8
"""The share of a request's time for reading and writing. The rest is for reading the new fragments back."""
BATCH_READ_SHARE = 0.5
"""The share of that time for reading a batch. The rest is for writing, and for reading around a hung device."""
WINDOW_SHARE = 2 / 3
"""The most of the memory budget that the blocks of one batch may fill. The rest is for rebuilt fragments."""
MEMORY_PER_CHARGE = 1.25
"""The memory that a block may need for each byte that it is charged. A block that needs more is charged more."""
CHARGE_BYTES_MIN = BLOCK_BYTES // 64
"""The fewest bytes that one block takes from the budget for concurrent rebuilds.

This limits how many small blocks are rebuilt at once.
"""

type _FragmentData = tuple[Buffer, Sequence[int]]
"""The bytes of a fragment and the checksums of its pages."""


class Rebuilder:
    """Executes rebuild requests. It reads `at_once` full-size blocks, or more small ones, while it writes as many."""

    def __init__(
        self,
        *,
        topology: Topology,
        fragments: Fragments,
        readers: Mapping[Purpose, BlockReader],
        memory: ByteBudget,
        clock: Clock,
        at_once: int = 8,
    ) -> None:
        self._topology, self._fragments, self._readers = topology, fragments, readers
        self._clock = clock
        urgent = ByteBudget(clock, memory.limit // 2, name="blocks being repaired urgently")
        self._memory = {purpose: urgent if purpose is Purpose.URGENT else memory for purpose in readers}
        limits = {
            purpose: min(at_once * PACKED_BLOCK_BYTES_MAX, int(WINDOW_SHARE * budget.limit))
            for purpose, budget in self._memory.items()
        }
        self._writing = {
            purpose: ByteBudget(clock, limit, name="rebuilt blocks being written") for purpose, limit in limits.items()
        }
        self._batchers = {
            purpose: Batcher(
                window=ByteBudget(clock, limits[purpose], name="blocks being read for a rebuild"),
                charge=_compute_charge,
                run=partial(self._rebuild_batch, purpose),
                tasks=reader.tasks,
                clock=clock,
            )
            for purpose, reader in readers.items()
        }

    def answers(self, device: DeviceId) -> bool:
        """Returns whether the device is up and has not recently failed a repair read."""
        return self._readers[Purpose.REPAIR].is_responsive(device)

    async def rebuild(self, order: RebuildOrder, *, deadline: float) -> RebuildReport:
        """Rebuilds the requested blocks, skipping those that cannot start promptly.

        Raises InvalidArgument for a malformed request. Raises Conflict blocks.order_too_new if the request names a
        device or a layout (placement table) that this node does not know yet.
        """
        now = self._clock.monotonic()
        request = Request(
            layout=self._validate_order(order),
            waiting=deque(order.blocks),
            write_by=now + WRITE_SHARE * (deadline - now),
            deadline=deadline,
        )
        batcher = self._batchers[Purpose.URGENT if order.urgent else Purpose.REPAIR]
        await batcher.serve(request, min(BEGIN_SECONDS, request.write_by - now))
        return RebuildReport(blocks=tuple(request.reports))

    def _validate_order(self, order: RebuildOrder) -> Layout:
        """Validates the rebuild request and returns the layout that it was planned with."""
        if len(order.blocks) > ORDER_BLOCKS_MAX or not all(map(_is_well_formed, order.blocks)):
            raise InvalidArgument(
                "blocks.order_malformed", "a rebuild request has too many blocks or invalid fragments"
            )
        layout, devices = self._topology.layout_of(order.layout_epoch), self._topology.devices()
        if layout is None or any(target.device not in devices for block in order.blocks for target in block.make):
            raise Conflict(
                "blocks.order_too_new",
                f"this node does not know layout {order.layout_epoch} or a device in the rebuild request",
                hint="the repair is retried automatically",
            )
        return layout

    async def _rebuild_batch(self, purpose: Purpose, batch: Sequence[Job], release: Callable[[], None]) -> None:
        """Reads, writes and verifies a batch. Blocks that it fails to read together are then read one by one."""
        jobs, reader = [job for job in batch if not _refuse_if_full(job)], self._readers[purpose]
        now, write_by = self._clock.monotonic(), min(job.request.write_by for job in batch)
        read_by = now + BATCH_READ_SHARE * (write_by - now)
        left = await self._transfer(purpose, jobs, partial(self._read_together, reader, read_by), write_by, release)
        if left:
            _ = await self._transfer(purpose, left, partial(self._read_singly, reader, write_by), write_by, bool)
        await self._verify_written(jobs, min(job.request.deadline for job in batch))

    async def _transfer(
        self,
        purpose: Purpose,
        jobs: Sequence[Job],
        read: Callable[[Sequence[Job]], Awaitable[dict[Job, list[_FragmentData]]]],
        deadline: float,
        on_read: Callable[[], object],
    ) -> list[Job]:
        """Writes the fragments that `read` returns, and returns the jobs for which it returned none."""
        try:
            size = sum(_estimate_memory(job.block, with_sources=True) for job in jobs)
            async with AsyncExitStack() as stack:
                lease = await self._memory[purpose].take(size, deadline=deadline, line=purpose)
                _ = stack.callback(lease.release)
                made = await read(jobs)
                lease.shrink(sum(_estimate_memory(job.block, with_sources=False) for job in made))
                charge = sum(_compute_charge(job.block) for job in made)
                await stack.enter_async_context(self._writing[purpose].hold(charge, deadline=deadline))
                _ = on_read()
                await self._write_fragments(purpose, {job: made[job] for job in jobs if job in made}, deadline)
        except InvariantViolation:
            raise
        except DwError as error:
            for job in jobs:
                job.report.failure = wire.encode(error)
            return []
        return [job for job in jobs if job not in made]

    async def _read_together(
        self, reader: BlockReader, deadline: float, jobs: Sequence[Job]
    ) -> dict[Job, list[_FragmentData]]:
        made = await self._fetch_copies(reader, jobs, deadline)
        rows = {job: _omit_unread(job) for job in jobs if job not in made}
        for job, views in zip(rows, await read_or_skip(reader, list(rows.values()), deadline=deadline), strict=True):
            if views is not None:
                made[job] = self._reconstruct_fragments(job, rows[job], views)
        return made

    async def _read_singly(
        self, reader: BlockReader, deadline: float, jobs: Sequence[Job]
    ) -> dict[Job, list[_FragmentData]]:
        blocks, made = [(_omit_unread(job), _get_owner(job.block)) for job in jobs], {}
        for job, (row, _), result in zip(
            jobs, blocks, await read_singly(reader, blocks, deadline=deadline), strict=True
        ):
            if isinstance(result, DwError):
                job.report.failure = wire.encode(result)
            else:
                made[job] = self._reconstruct_fragments(job, row, result)
        return made

    async def _fetch_copies(
        self, reader: BlockReader, jobs: Sequence[Job], deadline: float
    ) -> dict[Job, list[_FragmentData]]:
        """Fetches existing copies of the requested fragments. Omits the blocks for which any is unavailable."""
        sources = {job: copies for job in jobs if (copies := self._locate_copies(job))}
        wanted = [(job.block.owned.stored, at.index, at.device) for job, copies in sources.items() for at in copies]
        results, made = iter(await read_fragments(reader, wanted, deadline=deadline)), {}
        for job, copies in sources.items():
            report, contents = job.report, list[_FragmentData]()
            for at, result in zip(copies, results, strict=False):
                if isinstance(result, Fetched) and is_expected(result, job.block.owned.stored, at.index):
                    report.read += (at,)
                    report.read_bytes += len(result.content)
                    contents.append((result.content, result.head.page_checksums))
                elif isinstance(result, (Fetched, NotFound, Corrupt)):
                    report.unread += (at.index,)
            if len(contents) == len(copies):
                made[job] = contents
        return made

    def _locate_copies(self, job: Job) -> list[FragmentAt]:
        """Returns where the requested fragments can be copied from, or nothing unless all can."""
        try:
            places = locate_fragments(self._topology, job.block.owned.stored)
        except Unavailable:
            return []  # the block's read waits for its layout
        indexes = [target.index for target in job.block.make]
        if all(index in places and index not in job.report.unread and self.answers(places[index]) for index in indexes):
            return [FragmentAt(index=index, device=places[index]) for index in indexes]
        return []

    def _reconstruct_fragments(self, job: Job, row: StoredBlock, views: Sequence[memoryview]) -> list[_FragmentData]:
        """Computes only the requested fragments from the verified block."""
        profile, places, report = parse_scheme(row.profile), locate_fragments(self._topology, row), job.report
        size = profile.fragment_length(row.length)
        report.decoded = True
        report.read_bytes += profile.data * size
        if isinstance(views, FetchedPieces):
            report.read += tuple(FragmentAt(index=index, device=places[index]) for index in views.sources)
        columns = {index: _slice_zero_padded(views, index * size, size) for index in range(profile.data)}
        return [(data, page_checksums(data)) for data in rebuild(profile, columns, [at.index for at in job.block.make])]

    async def _write_fragments(
        self, purpose: Purpose, made: Mapping[Job, Sequence[_FragmentData]], deadline: float
    ) -> None:
        writes: dict[DeviceId, list[tuple[Job, FragmentAt, PutFragment]]] = {}
        for job, contents in made.items():
            for at, content in zip(job.block.make, contents, strict=True):
                writes.setdefault(at.device, []).append((job, at, _build_put(job, at, content, purpose)))

        async def write(entries: Sequence[tuple[Job, FragmentAt, PutFragment]]) -> None:
            errors = await put_many(self._fragments, [put for _, _, put in entries], deadline=deadline)
            for (job, at, _), error in zip(entries, errors, strict=True):
                if error is None:
                    job.report.written += (at,)
                    continue
                job.report.refusal = wire.encode(error)
                if isinstance(error, NoSpace):
                    job.request.full[at.device] = job.report.refusal

        await run_all([write(entries) for entries in writes.values()])

    async def _verify_written(self, jobs: Sequence[Job], deadline: float) -> None:
        """Reads back the written fragments, with one call per device. Two orders may name the same block."""
        written: dict[DeviceId, list[tuple[FragmentKey, RebuiltBlock]]] = {}
        for job in jobs:
            for at in job.report.written:
                written.setdefault(at.device, []).append(
                    (FragmentKey(job.block.owned.stored.block, at.index), job.report)
                )

        async def read_back(device: DeviceId, reports: Sequence[tuple[FragmentKey, RebuiltBlock]]) -> None:
            failure: DwError = Corrupt(
                "blocks.copy_unsound", f"cannot read back the copy just written to device {hex_id(device)}"
            )
            try:
                blocks = list(dict.fromkeys(key.block for key, _ in reports))
                held = await self._fragments.held(device, blocks, verify=True, deadline=deadline)
            except DwError as error:
                held, failure = (), error
            sound = {fragment.key for fragment in held if fragment.sound}
            for key, report in reports:
                if key not in sound:
                    report.failure = wire.encode(failure)

        await run_all([read_back(*entry) for entry in written.items()])


def _refuse_if_full(job: Job) -> bool:
    """Records a refusal if all of the block's target devices are full, and returns whether it did."""
    if is_full := all(at.device in job.request.full for at in job.block.make):
        job.report.refusal = job.request.full[job.block.make[0].device]
    return is_full


def _omit_unread(job: Job) -> StoredBlock:
    row = job.block.owned.stored
    return replace(row, missing=tuple(sorted({*row.missing, *job.report.unread}))) if job.report.unread else row


def _build_put(job: Job, at: FragmentAt, made: _FragmentData, purpose: Purpose) -> PutFragment:
    row, layout, (content, pages) = job.block.owned.stored, job.request.layout, made
    key = FragmentKey(row.block, at.index)
    head = encode_head(
        key=key,
        profile=parse_scheme(row.profile),
        block_length=row.length,
        block_crc32c=row.crc32c,
        length=len(content),
        partition=layout.partition_of(row.block),
        layout_epoch=layout.epoch,
        owner=_get_owner(job.block),
        pages=pages,
    )
    return PutFragment(
        device=at.device, key=key, layout_epoch=layout.epoch, head=head, content=content, purpose=purpose
    )


def _is_well_formed(block: BlockOrder) -> bool:
    row = block.owned.stored
    indexes = {target.index for target in block.make if 0 <= target.index < parse_scheme(row.profile).fragments}
    return 0 < len(indexes) == len(block.make) and 0 < row.length <= PACKED_BLOCK_BYTES_MAX


def _compute_charge(block: BlockOrder) -> int:
    for_memory = int(_estimate_memory(block, with_sources=True) / MEMORY_PER_CHARGE)
    return max(block.owned.stored.length, for_memory, CHARGE_BYTES_MIN)


def _estimate_memory(block: BlockOrder, *, with_sources: bool) -> int:
    """Returns the memory for the rebuilt fragments, and for those read to decode them. A replica reuses its buffer."""
    profile = parse_scheme(block.owned.stored.profile)
    read = profile.data if with_sources and profile.kind is not Kind.COPIES else 0
    return (read + len(block.make)) * profile.fragment_length(block.owned.stored.length)


def _get_owner(block: BlockOrder) -> Owner:
    return Owner(bucket=block.owned.bucket, key=block.owned.key)


def _slice_zero_padded(views: Sequence[memoryview], start: int, size: int) -> Buffer:
    """Returns `size` bytes of a block from `start`, padded with zeros. Avoids a copy if one view covers the range."""
    parts = []
    for view in views:
        if start < len(view) and start + size > 0:
            parts.append(view[max(0, start) : start + size])
        start -= len(view)
    if parts and len(parts[0]) == size:
        return parts[0]
    return b"".join((*parts, bytes(size - sum(map(len, parts)))))

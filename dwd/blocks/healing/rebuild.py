"""Rebuilds the fragments that a metadata shard's leader lists in a request (an *order*).

This usually runs on the node that will store the fragments. A fragment that only moves is copied from its current
device. A missing or unreadable fragment is decoded from the block's other fragments, which are verified against the
block's checksum. Blocks are rebuilt in parallel, so a device syncs many fragments at once.

Invariants:
* This module chooses no device, changes no metadata and deletes nothing. A late or repeated order therefore leaves
  unused copies at worst.
* A fragment is reported as rebuilt only if it was written for this order and read back.
* The orders of all leaders share one memory budget. Urgent orders have a separate budget.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import TypeAlias

from dwd.base import wire
from dwd.base.blocks import Owner
from dwd.base.clock import Clock
from dwd.base.errors import Busy, Conflict, Corrupt, DwError, InvalidArgument, InvariantViolation, NoSpace, NotFound
from dwd.base.ids import DeviceId, hex_id
from dwd.base.limits import BLOCK_BYTES, PACKED_BLOCK_BYTES_MAX
from dwd.blocks.codec import rebuild
from dwd.blocks.devices.fragments import Fragments, Purpose, PutFragment
from dwd.blocks.devices.volumes.fragment import FragmentKey, encode_head, page_checksums
from dwd.blocks.expected_fragments import contradicts_row, locate_fragments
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
from dwd.runtime.budget import ByteBudget, Lease
from dwd.runtime.concurrency import run_all
from dwd.runtime.files import Buffer

BEGIN_SECONDS = 2.0
"""How long the blocks of a rebuild request may wait to start.

Blocks not started by then are returned to the leader, so that throttling does not time out the request.
"""
WRITE_SHARE = 0.8
"""The share of a request's time for reading and writing. The rest is for reading the new fragments back."""
CHARGE_BYTES_MIN = BLOCK_BYTES // 16
"""The fewest bytes that one block takes from the budget for concurrent rebuilds.

This limits how many small blocks are rebuilt at once.
"""

_FragmentData: TypeAlias = tuple[Buffer, Sequence[int]]
"""The bytes of a fragment and the checksums of its pages."""


@dataclass(slots=True, kw_only=True, eq=False)
class _Run:
    """The state shared by the blocks of one rebuild request."""

    layout: Layout
    purpose: Purpose
    deadline: float
    full: dict[DeviceId, bytes] = field(default_factory=dict)
    """The encoded NoSpace error of each full device. A block whose targets are all full is not read."""


class Rebuilder:
    """Executes rebuild requests, up to `at_once` full-size blocks at a time, or more if they are smaller."""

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
        self._memory, self._clock = memory, clock
        self._windows = {
            purpose: ByteBudget(clock, at_once * PACKED_BLOCK_BYTES_MAX, name="blocks being rebuilt")
            for purpose in readers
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
        run = _Run(
            layout=self._validate_order(order),
            purpose=Purpose.URGENT if order.urgent else Purpose.REPAIR,
            deadline=now + WRITE_SHARE * (deadline - now),
        )
        window, begin_by = self._windows[run.purpose], min(now + BEGIN_SECONDS, run.deadline)
        begun: list[tuple[BlockOrder, RebuiltBlock]] = []
        leases: list[Lease] = []
        try:
            async with asyncio.TaskGroup() as tasks:
                for block in order.blocks:
                    size = max(block.owned.stored.length, CHARGE_BYTES_MIN)
                    try:  # the first block keeps its place in the line, or a slow pace could starve this leader
                        leases.append(await window.take(size, deadline=begin_by if begun else run.deadline, line=run))
                    except Busy:
                        break
                    begun.append((block, RebuiltBlock(unread=block.unread)))
                    _ = tasks.create_task(self._rebuild_block(run, *begun[-1], leases[-1]))
        finally:
            for lease in leases:  # a task that is cancelled before it runs gives nothing back
                lease.release()
        await self._verify_written(begun, deadline)
        return RebuildReport(blocks=tuple(report for _, report in begun))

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

    async def _rebuild_block(self, run: _Run, block: BlockOrder, report: RebuiltBlock, lease: Lease) -> None:
        try:
            if all(target.device in run.full for target in block.make):
                report.refusal = run.full[block.make[0].device]
                return
            async with self._memory.hold(_estimate_memory(block), deadline=run.deadline, line=run.purpose):
                contents = await self._fetch_copies(run, block, report) or await self._reconstruct_fragments(
                    run, block, report
                )
                await run_all(
                    [self._write_fragment(run, block, report, *pair) for pair in zip(block.make, contents, strict=True)]
                )
        except InvariantViolation:
            raise
        except DwError as error:
            report.failure = wire.encode(error)
        finally:
            lease.release()

    async def _fetch_copies(self, run: _Run, block: BlockOrder, report: RebuiltBlock) -> list[_FragmentData] | None:
        """Fetches existing copies of the requested fragments. Returns None if any is unavailable."""
        row = block.owned.stored
        places, length = locate_fragments(self._topology, row), parse_scheme(row.profile).fragment_length(row.length)
        indexes = [target.index for target in block.make]
        if not all(index in places and index not in report.unread and self.answers(places[index]) for index in indexes):
            return None
        contents: list[_FragmentData] = []
        for index in indexes:
            key = FragmentKey(row.block, index)
            try:
                fetched = await self._fragments.get(
                    places[index], key, offset=0, length=length, deadline=run.deadline, purpose=run.purpose
                )
            except (NotFound, Corrupt):
                fetched = None
            except DwError:
                return None
            if (
                fetched is None
                or contradicts_row(fetched.head, row)
                or fetched.head.key != key
                or len(fetched.content) != length
            ):
                report.unread += (index,)
                return None
            report.read += (FragmentAt(index=index, device=places[index]),)
            report.read_bytes += length
            contents.append((fetched.content, fetched.head.page_checksums))
        return contents

    async def _reconstruct_fragments(self, run: _Run, block: BlockOrder, report: RebuiltBlock) -> list[_FragmentData]:
        """Reads and verifies the whole block, then computes only the requested fragments."""
        row = block.owned.stored
        if report.unread:
            row = replace(row, missing=tuple(sorted({*row.missing, *report.unread})))
        views = await self._readers[run.purpose].read(
            row, owner=_get_owner(block), offset=0, length=row.length, deadline=run.deadline
        )
        profile, places = parse_scheme(row.profile), locate_fragments(self._topology, row)
        size = profile.fragment_length(row.length)
        report.decoded = True
        report.read_bytes += profile.data * size
        if isinstance(views, FetchedPieces):
            report.read += tuple(FragmentAt(index=index, device=places[index]) for index in views.sources)
        columns = {index: _slice_zero_padded(views, index * size, size) for index in range(profile.data)}
        return [
            (data, page_checksums(data)) for data in rebuild(profile, columns, [target.index for target in block.make])
        ]

    async def _write_fragment(
        self, run: _Run, block: BlockOrder, report: RebuiltBlock, at: FragmentAt, made: _FragmentData
    ) -> None:
        row, (content, pages) = block.owned.stored, made
        key = FragmentKey(row.block, at.index)
        head = encode_head(
            key=key,
            profile=parse_scheme(row.profile),
            block_length=row.length,
            block_crc32c=row.crc32c,
            length=len(content),
            partition=run.layout.partition_of(row.block),
            layout_epoch=run.layout.epoch,
            owner=_get_owner(block),
            pages=pages,
        )
        fragment = PutFragment(
            device=at.device, key=key, layout_epoch=run.layout.epoch, head=head, content=content, purpose=run.purpose
        )
        try:
            await self._fragments.put(fragment, deadline=run.deadline)
        except DwError as error:
            report.refusal = wire.encode(error)
            if isinstance(error, NoSpace):
                run.full[at.device] = report.refusal
        else:
            report.written += (at,)

    async def _verify_written(self, begun: Sequence[tuple[BlockOrder, RebuiltBlock]], deadline: float) -> None:
        """Reads back the written fragments, with one call per device."""
        written: dict[DeviceId, dict[FragmentKey, RebuiltBlock]] = {}
        for block, report in begun:
            for target in report.written:
                written.setdefault(target.device, {})[FragmentKey(block.owned.stored.block, target.index)] = report

        async def read_back(device: DeviceId, reports: Mapping[FragmentKey, RebuiltBlock]) -> None:
            failure: DwError = Corrupt(
                "blocks.copy_unsound", f"cannot read back the copy just written to device {hex_id(device)}"
            )
            try:
                held = await self._fragments.held(device, [k.block for k in reports], verify=True, deadline=deadline)
            except DwError as error:
                held, failure = (), error
            for key in reports.keys() - {fragment.key for fragment in held if fragment.sound}:
                reports[key].failure = wire.encode(failure)

        await run_all([read_back(*entry) for entry in written.items()])


def _is_well_formed(block: BlockOrder) -> bool:
    row = block.owned.stored
    indexes = {target.index for target in block.make if 0 <= target.index < parse_scheme(row.profile).fragments}
    return 0 < len(indexes) == len(block.make) and 0 < row.length <= PACKED_BLOCK_BYTES_MAX


def _estimate_memory(block: BlockOrder) -> int:
    """Returns the memory needed for the fragments read and rebuilt. A replica reuses its read buffer."""
    profile = parse_scheme(block.owned.stored.profile)
    read = 0 if profile.kind is Kind.COPIES else profile.data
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

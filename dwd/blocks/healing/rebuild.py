"""Makes the fragments that a shard's leader orders, usually on the node that is to hold them.

A fragment whose place changes is copied from where it is. What is missing or cannot be read is decoded from the others,
which are verified against the block's checksum. Blocks go side by side, so a device syncs many fragments at once.

Invariants:
* it decides no place, changes no row and deletes nothing, so an order that comes late or twice leaves strays at worst;
* a fragment is reported only if it was written for this order and read back;
* the orders of all leaders take turns in one window of bytes, and urgent orders have a window of their own.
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
from dwd.blocks.reader import BlockReader, locations, mismatch
from dwd.runtime.budget import ByteBudget, Lease
from dwd.runtime.concurrency import run_all
from dwd.runtime.files import Buffer

BEGIN_SECONDS = 2.0
"""Blocks whose turn has not come by then go back to the leader, so that a slow pace makes no order time out."""
WRITE_SHARE = 0.8
"""Reading and writing get this share of an order's time. The rest is kept for reading back."""
CHARGE_BYTES_MIN = BLOCK_BYTES // 16
"""A small block takes this much of the window, which bounds their number."""

_Made: TypeAlias = tuple[Buffer, Sequence[int]]
"""The bytes of a fragment and the checksums of its pages."""


@dataclass(slots=True, kw_only=True, eq=False)
class _Run:
    """What the blocks of one order share."""

    layout: Layout
    purpose: Purpose
    deadline: float
    full: dict[DeviceId, bytes] = field(default_factory=dict)
    """The refusals of devices that have no space: nothing more is read for them."""


class Rebuilder:
    """Carries out all orders to one process. It works on `at_once` blocks of full size, or on more smaller ones."""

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
        """Tell whether the device is up and has not failed repair's reads of late."""
        return self._readers[Purpose.REPAIR].answers(device)

    async def rebuild(self, order: RebuildOrder, *, deadline: float) -> RebuildReport:
        """Carry out as much of the order as can begin soon. Raises InvalidArgument, and Conflict
        blocks.order_too_new when this node has yet to learn of its layout or devices.
        """
        now = self._clock.monotonic()
        run = _Run(
            layout=self._checked(order),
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
                    _ = tasks.create_task(self._one(run, *begun[-1], leases[-1]))
        finally:
            for lease in leases:  # a task that is cancelled before it runs gives nothing back
                lease.give()
        await self._verify(begun, deadline)
        return RebuildReport(blocks=tuple(report for _, report in begun))

    def _checked(self, order: RebuildOrder) -> Layout:
        """Return the layout of an order that can be carried out here."""
        if len(order.blocks) > ORDER_BLOCKS_MAX or not all(map(_well_formed, order.blocks)):
            raise InvalidArgument(
                "blocks.order_malformed", "a rebuild request has too many blocks or invalid fragments"
            )
        layout, known = self._topology.layout_of(order.layout_epoch), self._topology.devices()
        if layout is None or any(at.device not in known for block in order.blocks for at in block.make):
            raise Conflict(
                "blocks.order_too_new",
                f"this node does not know layout {order.layout_epoch} or a device in the rebuild request",
                hint="the repair is retried automatically",
            )
        return layout

    async def _one(self, run: _Run, block: BlockOrder, report: RebuiltBlock, lease: Lease) -> None:
        try:
            if all(at.device in run.full for at in block.make):
                report.refusal = run.full[block.make[0].device]
                return
            async with self._memory.holding(_memory_of(block), deadline=run.deadline, line=run.purpose):
                made = await self._copy(run, block, report) or await self._decode(run, block, report)
                await run_all([self._put(run, block, report, *each) for each in zip(block.make, made, strict=True)])
        except InvariantViolation:
            raise
        except DwError as error:
            report.failure = wire.encode(error)
        finally:
            lease.give()

    async def _copy(self, run: _Run, block: BlockOrder, report: RebuiltBlock) -> list[_Made] | None:
        """Fetch the ordered fragments as they are. Returns None when one of them cannot be had."""
        row = block.owned.stored
        places, length = locations(self._topology, row), parse_scheme(row.profile).fragment_length(row.length)
        indexes = [at.index for at in block.make]
        if not all(index in places and index not in report.unread and self.answers(places[index]) for index in indexes):
            return None
        made: list[_Made] = []
        for index in indexes:
            key = FragmentKey(row.block, index)
            try:
                got = await self._fragments.get(
                    places[index], key, offset=0, length=length, deadline=run.deadline, purpose=run.purpose
                )
            except (NotFound, Corrupt):
                got = None
            except DwError:
                return None
            if got is None or mismatch(got.head, row) or got.head.key != key or len(got.content) != length:
                report.unread += (index,)
                return None
            report.read += (FragmentAt(index=index, device=places[index]),)
            report.read_bytes += length
            made.append((got.content, got.head.pages))
        return made

    async def _decode(self, run: _Run, block: BlockOrder, report: RebuiltBlock) -> list[_Made]:
        """Read the whole block, which verifies it against its checksum, and compute the ordered fragments alone."""
        row = block.owned.stored
        if report.unread:
            row = replace(row, missing=tuple(sorted({*row.missing, *report.unread})))
        views = await self._readers[run.purpose].read(
            row, owner=_owner(block), offset=0, length=row.length, deadline=run.deadline
        )
        profile, places = parse_scheme(row.profile), locations(self._topology, row)
        size = profile.fragment_length(row.length)
        report.decoded = True
        report.read_bytes += profile.data * size
        report.read += tuple(FragmentAt(index=i, device=device) for i, device in places.items() if i < profile.data)
        columns = {index: _column(views, index * size, size) for index in range(profile.data)}
        return [(each, page_checksums(each)) for each in rebuild(profile, columns, [at.index for at in block.make])]

    async def _put(self, run: _Run, block: BlockOrder, report: RebuiltBlock, at: FragmentAt, made: _Made) -> None:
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
            owner=_owner(block),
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

    async def _verify(self, begun: Sequence[tuple[BlockOrder, RebuiltBlock]], deadline: float) -> None:
        """Read back what was written, with one call a device."""
        written: dict[DeviceId, dict[FragmentKey, RebuiltBlock]] = {}
        for block, report in begun:
            for at in report.written:
                written.setdefault(at.device, {})[FragmentKey(block.owned.stored.block, at.index)] = report

        async def read_back(device: DeviceId, reports: Mapping[FragmentKey, RebuiltBlock]) -> None:
            why: DwError = Corrupt(
                "blocks.copy_unsound", f"cannot read back the copy just written to device {hex_id(device)}"
            )
            try:
                held = await self._fragments.held(device, [k.block for k in reports], verify=True, deadline=deadline)
            except DwError as error:
                held, why = (), error
            for key in reports.keys() - {fragment.key for fragment in held if fragment.sound}:
                reports[key].failure = wire.encode(why)

        await run_all([read_back(*each) for each in written.items()])


def _well_formed(block: BlockOrder) -> bool:
    row = block.owned.stored
    indexes = {at.index for at in block.make if 0 <= at.index < parse_scheme(row.profile).fragments}
    return 0 < len(indexes) == len(block.make) and 0 < row.length <= PACKED_BLOCK_BYTES_MAX


def _memory_of(block: BlockOrder) -> int:
    """Count the bytes of the fragments read and of those made. A copy is written from the buffer it was read into."""
    profile = parse_scheme(block.owned.stored.profile)
    read = 0 if profile.kind is Kind.COPIES else profile.data
    return (read + len(block.make)) * profile.fragment_length(block.owned.stored.length)


def _owner(block: BlockOrder) -> Owner:
    return Owner(bucket=block.owned.bucket, key=block.owned.key)


def _column(views: Sequence[memoryview], start: int, size: int) -> Buffer:
    """Return `size` bytes of a block from `start`, padded with zeros. Nothing is copied where one view has them all."""
    parts = []
    for view in views:
        if start < len(view) and start + size > 0:
            parts.append(view[max(0, start) : start + size])
        start -= len(view)
    if parts and len(parts[0]) == size:
        return parts[0]
    return b"".join((*parts, bytes(size - sum(map(len, parts)))))

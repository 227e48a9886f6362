"""Counts the blocks that remain on given devices, to show a drain's progress and completion.

The leader of each metadata shard counts that shard's blocks. In a large cluster the total is estimated from a sample.
An estimate of zero is confirmed by a full count, so a result of zero is always exact.

A layout is one version of the placement table. It hashes blocks into partitions, and gives each partition an ordered
list of devices. A position in that list is a slot. Layouts without the given devices are skipped, so counting becomes
almost free as the drain finishes.
"""

from collections.abc import Collection, Iterable
from typing import Protocol

from dwd.base.errors import Unavailable
from dwd.base.frozen import frozen
from dwd.base.ids import DeviceId, GroupId, LayoutEpoch
from dwd.blocks.expected_fragments import locate_fragments
from dwd.blocks.placement.core.layout import Layout
from dwd.blocks.placement.core.profiles import parse_scheme
from dwd.blocks.placement.topology import Topology
from dwd.meta.core.query import Query
from dwd.meta.core.shard.queries import FROM_THE_START, CountPlaced, PlacedCounts, RepairPage
from dwd.meta.core.shard.rows import ShardCounts

PAGE = 1_000
NOWHERE = 0xFF
SAMPLE_ROWS = 100_000
"""The approximate number of block metadata rows to sample for an estimate, over all shards."""
STRIDE_MAX = 1_021
"""The maximum step between sampled partitions. A larger step would sample too few partitions."""
REPAIR_SAMPLE_ROWS = 5_000


class Shards(Protocol):
    """The metadata calls that this module needs. `dwd.meta.client.MetaClient` provides them."""

    def shards(self) -> tuple[GroupId, ...]: ...

    async def read_group[A](self, group: GroupId, query: Query[A], *, deadline: float) -> A: ...

    async def counts(self, group: GroupId, *, deadline: float) -> ShardCounts: ...


@frozen
class Remaining:
    """The number of blocks with a fragment on the devices, and the size of those fragments."""

    blocks: int = 0
    bytes: int = 0

    def plus(self, blocks: int, size: int) -> Remaining:
        return Remaining(blocks=self.blocks + blocks, bytes=self.bytes + size)


async def count_remaining_blocks(
    meta: Shards, topology: Topology, devices: Collection[DeviceId], *, deadline: float
) -> Remaining:
    """Counts the live blocks on `devices`, according to the rows of all shards.

    Each count is a linearizable read. A block that moves between two reads is counted at its old location or not at
    all. Raises Unavailable or DeadlineExceeded if the count cannot be determined.
    """
    wanted = frozenset(devices)
    shards = {group: await meta.counts(group, deadline=deadline) for group in meta.shards()}
    sample_stride = min(STRIDE_MAX, sum(counts.blocks for counts in shards.values()) // SAMPLE_ROWS)
    epochs = {use.epoch for counts in shards.values() for use in counts.epochs if use.blocks}
    layouts = {epoch: _require_layout(topology, epoch) for epoch in epochs}
    slots = {epoch: encode_device_slots(layout, wanted) for epoch, layout in layouts.items()}
    remaining = Remaining()
    for stride in (sample_stride, 0) if sample_stride > 1 else (0,):
        for group, counts in shards.items():
            for epoch in (use.epoch for use in counts.epochs if use.blocks and slots[use.epoch]):
                query = CountPlaced(
                    epoch=epoch, partitions=layouts[epoch].partitions, slots=slots[epoch], stride=stride
                )
                answer = await meta.read_group(group, query, deadline=deadline)
                remaining = _add_placed_counts(answer, layouts[epoch].width, remaining)
            if counts.not_fully_redundant:
                handed_off = await _count_displaced_blocks(
                    meta, group, topology, wanted, counts.not_fully_redundant, deadline
                )
                remaining = remaining.plus(handed_off.blocks, handed_off.bytes)
        if remaining.blocks:
            break
    return remaining


def _require_layout(topology: Topology, epoch: LayoutEpoch) -> Layout:
    layout = topology.layout_of(epoch)
    if layout is None:
        raise Unavailable("blocks.layout_unknown", f"this node does not have layout {epoch}")
    return layout


def _add_placed_counts(answer: PlacedCounts, width: int, total: Remaining) -> Remaining:
    scale = max(1, answer.stride)
    for count in answer.counts:
        scheme = parse_scheme(count.profile)
        if count.slot < scheme.fragments:
            fragments = len(range(count.slot, scheme.fragments, width))
            size = -(-count.bytes // scheme.data) * fragments
            total = total.plus(scale * count.blocks if count.rank == 0 else 0, scale * size)
    return total


async def _count_displaced_blocks(
    meta: Shards,
    group: GroupId,
    topology: Topology,
    devices: frozenset[DeviceId],
    rows_total: int,
    deadline: float,
) -> Remaining:
    """Counts the blocks on `devices` among the blocks that are not stored as their layout says.

    An example is a block with a handed-off fragment: one that was written to a substitute device.
    """
    total, rows_read, after, more = Remaining(), 0, FROM_THE_START, True
    while more:
        page = await meta.read_group(group, RepairPage(after=after, limit=PAGE), deadline=deadline)
        for owned in page.blocks:
            row = owned.stored
            fragment_count = sum(device in devices for device in locate_fragments(topology, row).values())
            if fragment_count:
                total = total.plus(1, fragment_count * parse_scheme(row.profile).fragment_length(row.length))
            after = row.block
        more = page.more and bool(page.blocks)
        rows_read += len(page.blocks)
        if more and total.blocks and rows_total > rows_read >= REPAIR_SAMPLE_ROWS:
            return Remaining(blocks=total.blocks * rows_total // rows_read, bytes=total.bytes * rows_total // rows_read)
    return total


def encode_device_slots(layout: Layout, devices: Iterable[DeviceId]) -> tuple[bytes, ...]:
    """Returns the slots that the devices occupy in each partition, encoded for the `CountPlaced` query.

    Element r of the result has one byte per partition. The byte is the r-th slot that any of the devices occupies in
    that partition, or NOWHERE if they occupy fewer slots.
    """
    wanted = frozenset(devices)
    numbers = {number for number, device in enumerate(layout.devices) if device.device in wanted}
    if not numbers:
        return ()
    width = layout.width
    partition_slots = [
        [slot for slot in range(width) if layout.slots[partition * width + slot] in numbers]
        for partition in range(layout.partitions)
    ]
    ranks = max(map(len, partition_slots))
    return tuple(bytes(row[rank] if rank < len(row) else NOWHERE for row in partition_slots) for rank in range(ranks))

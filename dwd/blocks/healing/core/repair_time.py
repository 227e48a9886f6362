"""Estimates how long it takes to rebuild or move fragments, if clients leave the devices idle.

The shard leaders share the cost of the rows and fragments. The bytes take as long as the busiest device or node needs
for its part. The rates are those of ordinary hardware; running work replaces them with measured ones.
"""

from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from dataclasses import field

from dwd.base.estimates import Speed, Work
from dwd.base.frozen import frozen
from dwd.base.ids import DeviceId, NodeId
from dwd.base.units import format_time_left
from dwd.blocks.placement.core.movement import Load, Movement

START_SECONDS = 3.0
"""How long it takes until a new layout is applied and the first repair begins."""
ROWS_PER_SECOND = 10_000
"""How many block rows one shard leader checks and assigns to a new layout."""
FRAGMENTS_PER_SECOND = 1_500
"""How many small fragments one shard leader has rebuilt or moved."""
SOLID_STATE_BYTES_PER_SECOND = 300e6
ROTATING_BYTES_PER_SECOND = 130e6
"""What a hard disk transfers for repair, including its seeks."""
NODE_BYTES_PER_SECOND = 1e9
"""What a node transfers over a network of 10 Gbit/s."""
REPAIR_SPEED = Speed(objects_per_second=FRAGMENTS_PER_SECOND, bytes_per_second=100e6)
"""The speed of a small cluster, in fragments and bytes written. Calibrate it before use."""
SEEK_SECONDS = 0.008
DECODE_SPEED = Speed(objects_per_second=5_000, bytes_per_second=500e6)
"""The speed at which one process receives and decodes fragments."""
REENCODE_SPEED = Speed(objects_per_second=100, bytes_per_second=60e6)
"""The speed at which one node re-encodes blocks."""


@frozen
class Hardware:
    """`leaders` is how many nodes lead shards. `paces` holds the rates that an operator has fixed."""

    nodes: Mapping[DeviceId, NodeId]
    leaders: int = 1
    rotating: frozenset[DeviceId] = frozenset()
    paces: Mapping[DeviceId, float] = field(default_factory=dict)

    def estimate_transfer_seconds(self, read: Mapping[DeviceId, float], written: Mapping[DeviceId, float]) -> float:
        """Returns the time that the busiest device or node needs. Repair reads back what it writes."""
        by_node, seconds = dict[NodeId | DeviceId, float](), [0.0]
        for device in {*read, *written}:
            read_bytes, written_bytes = read.get(device, 0), written.get(device, 0)
            rate = ROTATING_BYTES_PER_SECOND if device in self.rotating else SOLID_STATE_BYTES_PER_SECOND
            seconds.append((read_bytes + 2 * written_bytes) / rate)
            if device in self.paces:
                seconds.append((read_bytes + written_bytes) / self.paces[device])
            node = self.nodes.get(device, device)
            by_node[node] = by_node.get(node, 0) + max(read_bytes, written_bytes)
        return max(*seconds, max(by_node.values(), default=0) / NODE_BYTES_PER_SECOND)

    def estimate_scattered_read_seconds(self, reads: Sequence[tuple[DeviceId, int]]) -> float:
        """Returns the time in which one node reads and decodes fragments that each need a seek."""
        sizes = Counter[DeviceId]()
        for device, size in reads:
            sizes[device] += size
        seeks = Counter(device for device, _ in reads if device in self.rotating)
        decoding = DECODE_SPEED.estimate_seconds(Work(objects=len(reads), bytes=sizes.total()))
        return max(seeks.values(), default=0) * SEEK_SECONDS + self.estimate_transfer_seconds(sizes, {}) + decoding

    def estimate_repair_seconds(
        self, *, rows: float, fragments: float, read: Mapping[DeviceId, float], written: Mapping[DeviceId, float]
    ) -> float:
        """Returns the time to scan `rows`, and to write `fragments` with these bytes on each device."""
        leader_seconds = rows / ROWS_PER_SECOND + fragments / FRAGMENTS_PER_SECOND
        return START_SECONDS + leader_seconds / self.leaders + self.estimate_transfer_seconds(read, written)


def estimate_move_seconds(
    movement: Movement, loads: Sequence[Load], hardware: Hardware, *, dead: Collection[DeviceId] = ()
) -> float:
    """Returns the time for a change of layout and its conversions. The fragments on `dead` devices are decoded."""
    converted = [load for load in loads if load.converted is not None]
    reencoded = Work(objects=sum(load.blocks for load in converted), bytes=sum(load.data_bytes for load in converted))
    if not movement.moved_bytes and not reencoded.bytes:
        return 0.0
    read = Counter({moved.device: moved.bytes_out for moved in movement.devices if moved.device not in dead})
    lost_bytes = sum(moved.bytes_out for moved in movement.devices if moved.device in dead)
    sources = {moved.device: moved.slots_before for moved in movement.devices if moved.device not in dead}
    read.update(spread(lost_bytes * count_reads_per_write(loads), sources))
    return (
        hardware.estimate_repair_seconds(
            rows=sum(load.blocks for load in loads),
            fragments=sum(load.fragments for load in loads) * movement.moved_bytes / max(1, movement.stored_bytes),
            read=read,
            written={moved.device: moved.bytes_in for moved in movement.devices},
        )
        + REENCODE_SPEED.estimate_seconds(reencoded) / hardware.leaders
    )


def count_reads_per_write(loads: Sequence[Load]) -> float:
    """Returns how many bytes a rebuild reads for each byte that it writes, on average."""
    stored = [(load.data_bytes * load.profile.overhead, load.profile.data) for load in loads]
    return sum(size * reads for size, reads in stored) / max(1, sum(size for size, _ in stored))


def spread(size: float, weights: Mapping[DeviceId, int]) -> dict[DeviceId, int]:
    """Divides `size` bytes among devices in proportion to their weights."""
    total = max(1, sum(weights.values()))
    return {device: int(size * weight / total) for device, weight in weights.items()}


def describe_move_time(seconds: float) -> str:
    """Returns the line of a plan that gives its estimated time."""
    return f"this takes about {format_time_left(seconds)}, or longer beside busy clients"

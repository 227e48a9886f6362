"""Creates a layout from a set of devices, keeping as much of the previous layout as possible.

A layout hashes blocks into partitions, and gives each partition an ordered list of devices. A *slot* is one entry of
such a list. The module `planner` fills the lists, and `domain_tree` computes how many slots each device should and may
hold.

Invariants:
* The same arguments always give the same layout.
* Every prefix of every list is spread over zones, racks and nodes as evenly as their sizes allow.
* No list contains a device twice while another device is unused.
* For each fragment count in the `held_for` argument of `plan_layout`, a device gets its weighted share of the slots to
  within 2%. This applies to shares of at least 100 slots, as far as the failure domains allow.
"""

from collections.abc import Iterable, Mapping, Sequence

from dwd.base.errors import InvalidArgument
from dwd.base.ids import DeviceId, LayoutEpoch
from dwd.blocks.placement.core.layout import (
    DEVICES_MAX,
    LAYOUT_BYTES_MAX,
    PARTITIONS_DEFAULT,
    PLACEMENT_BITS,
    Layout,
    LayoutDevice,
    compute_encoded_size,
    pack_slots,
)
from dwd.blocks.placement.core.planner import NONE, Planner
from dwd.blocks.placement.core.profiles import FRAGMENTS_MAX

HELD_FOR_DEFAULT = (6,)
"""The fragment counts that a first layout is balanced for. Six is a reasonable approximation for any profile."""
SLOTS_PER_DEVICE = 100
"""The desired average number of slots per device. The partition count is doubled until it is reached."""
SLOTS_FRAGMENTS = 6
"""The number of fragments per block assumed for SLOTS_PER_DEVICE."""


def plan_layout(
    devices: Sequence[LayoutDevice],
    *,
    epoch: LayoutEpoch,
    previous: Layout | None = None,
    partitions: int = 0,
    width: int = FRAGMENTS_MAX,
    held_for: Iterable[int] = (),
) -> Layout:
    """Computes a layout for the devices with a positive weight.

    If `partitions` is 0, it is derived from the cluster's size. `held_for` lists the fragment counts of the profiles in
    use. Raises InvalidArgument if there are no usable devices, or too many.
    """
    table = tuple(sorted((d for d in devices if d.weight > 0), key=lambda d: d.device))
    if not table or len(table) > DEVICES_MAX or len({d.device for d in table}) != len(table):
        raise InvalidArgument("blocks.layout_devices", "a layout needs distinct devices with positive weights")
    width = min(width, len(table))
    partitions = partitions or choose_partition_count(table, width, previous.partitions if previous is not None else 0)
    planner = Planner(
        table,
        partitions=partitions,
        width=width,
        held_for=tuple(held_for) or HELD_FOR_DEFAULT,
        kept=_remap_previous_lists(previous, table, partitions, width),
    )
    return Layout(epoch=epoch, partitions=partitions, width=width, devices=table, slots=pack_slots(planner.run()))


def choose_partition_count(table: Sequence[LayoutDevice], width: int, present: int = 0) -> int:
    """Returns the number of partitions for a layout, which is at least `present`.

    The number doubles until devices average SLOTS_PER_DEVICE slots, as long as the encoded layout fits in one Raft
    command. Raises InvalidArgument if even the minimum does not fit.
    """
    partitions = max(present, PARTITIONS_DEFAULT)
    if compute_encoded_size(table, partitions, width) > LAYOUT_BYTES_MAX:
        raise InvalidArgument(
            "blocks.layout_too_large",
            f"a layout with {len(table)} devices and {partitions} partitions exceeds {LAYOUT_BYTES_MAX} bytes",
            hint="use fewer and larger devices",
        )
    while (
        partitions * min(SLOTS_FRAGMENTS, width) < SLOTS_PER_DEVICE * len(table)
        and partitions < 1 << PLACEMENT_BITS
        and compute_encoded_size(table, partitions * 2, width) <= LAYOUT_BYTES_MAX
    ):
        partitions *= 2
    return partitions


def _remap_previous_lists(
    previous: Layout | None, table: Sequence[LayoutDevice], partitions: int, width: int
) -> list[list[int]]:
    """Returns the previous device lists as indexes into the new table, with NONE for removed devices."""
    if previous is None or previous.partitions > partitions:
        return [[NONE] * width for _ in range(partitions)]
    index: Mapping[DeviceId, int] = {d.device: i for i, d in enumerate(table)}
    new_indexes = [index.get(d.device, NONE) for d in previous.devices]
    factor = partitions // previous.partitions
    lists = []
    for partition in range(partitions):
        start = partition // factor * previous.width
        old = [new_indexes[i] for i in previous.slots[start : start + previous.width]]
        lists.append((old + [NONE] * width)[:width])
    return lists

"""Defines the layout, which assigns blocks to devices, and its encoding. A layout's epoch is its version number.

The first two random bytes of a block's id determine its partition. A layout divides the range of those bytes into equal
partitions. There are 1,024 at first, and they are split as the cluster grows. Each partition has an ordered list of
devices, and fragment i of a block is stored on device i of that list.

Every prefix of a list is spread over failure domains as evenly as the cluster allows. One list therefore serves
profiles with any number of fragments. The remaining devices of the list are the preferred substitutes when a device is
unavailable. With fewer devices than fragments the list wraps around, so some devices hold several fragments.

Version 2 has the following big-endian encoding. A *place* is a node with its zone and rack.

    [magic "DWLY"][version u8][epoch u64][partitions u32][width u8][devices u16][places u16]
    places x { [node u64][zone: u8 length, UTF-8][rack: u8 length, UTF-8] }
    devices x { [device u64][weight u32][index into the places u16] }
    partitions x width x [index into the device table: u8 up to 256 devices, else u16]
    [crc32 u32 of all preceding bytes]

Version 1 can still be read. It stores the node, zone and rack with each device, and always uses 16-bit indexes.

Invariants: a list never names a device twice. Every list has `width` entries. The device table is sorted by device id.
"""

import struct
import zlib
from array import array
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import field
from sys import byteorder

from dwd.base.errors import Corrupt, InvariantViolation, VersionRefused
from dwd.base.frozen import frozen
from dwd.base.ids import BlockId, DeviceId, LayoutEpoch, NodeId
from dwd.base.limits import COMMAND_BYTES_MAX
from dwd.base.units import KIB

PARTITIONS_DEFAULT = 1_024
PLACEMENT_BITS = 16
WIDTH_MAX = 32
DEVICES_MAX = 65_535

_MAGIC = b"DWLY"
LAYOUT_BYTES_MAX = COMMAND_BYTES_MAX - 64 * KIB
"""The limit on the encoded size, because a layout must fit in one Raft command."""

FORMAT = 2
_HEAD = struct.Struct(">4sBQIBH")
_PLACES = struct.Struct(">H")
_PLACE = struct.Struct(">Q")
_DEVICE = struct.Struct(">QIH")
_DEVICE_1 = struct.Struct(">QQI")
_BYTE_INDEXES = 256
"""The largest device count for which an index into the device table is encoded in one byte."""
_CRC = struct.Struct(">I")


@frozen
class LayoutDevice:
    """A device in a layout. `weight` is a positive number proportional to the data that it should hold (GiB)."""

    device: DeviceId
    node: NodeId
    weight: int
    zone: str = ""
    rack: str = ""


@frozen
class Layout:
    """The table that assigns each partition's fragments to devices.

    `slots[p * width + i]` is the index in `devices` of the device that holds fragment i of partition p.
    """

    epoch: LayoutEpoch
    partitions: int
    width: int
    devices: tuple[LayoutDevice, ...]
    slots: array[int] = field(repr=False)

    def __post_init__(self) -> None:
        fits = 0 < self.partitions <= 1 << PLACEMENT_BITS and self.partitions & (self.partitions - 1) == 0
        if not fits or len(self.slots) != self.partitions * self.width or not 0 < self.width <= WIDTH_MAX:
            raise InvariantViolation("layout of impossible shape", partitions=self.partitions, width=self.width)

    def partition_of(self, block: BlockId) -> int:
        return partition_of(block, self.partitions)

    def device_list(self, partition: int) -> tuple[DeviceId, ...]:
        """Returns the partition's devices in order: first those that hold fragments, then the preferred substitutes."""
        start = partition * self.width
        return tuple(self.devices[i].device for i in self.slots[start : start + self.width])

    def count_slots_by_device(self, fragments: int) -> Mapping[DeviceId, int]:
        """Counts each device's fragments over all partitions, for a profile with `fragments` fragments."""
        held = Counter[int]()
        for rank in range(fragments):
            held.update(self.slots[rank % self.width :: self.width])
        return {device.device: held[index] for index, device in enumerate(self.devices)}

    def assigned_devices(self, block: BlockId, fragments: int) -> tuple[DeviceId, ...]:
        """Returns the assigned device of each fragment. Devices repeat if there are fewer devices than fragments."""
        start = self.partition_of(block) * self.width
        slots, devices, width = self.slots, self.devices, self.width
        if fragments <= width:
            return tuple([devices[slot].device for slot in slots[start : start + fragments]])
        return tuple(devices[slots[start + i % width]].device for i in range(fragments))


def partition_of(block: BlockId, partitions: int) -> int:
    """Returns the block's partition. `partitions` must be a power of two."""
    return (block[8] << 8 | block[9]) * partitions >> PLACEMENT_BITS


def pack_slots(lists: Sequence[Sequence[int]]) -> array[int]:
    return array("H", [index for row in lists for index in row])


def encode_layout(layout: Layout) -> bytes:
    """Encodes the layout in the format shown in the module docstring."""
    places = list(dict.fromkeys((d.node, d.zone, d.rack) for d in layout.devices))
    index = {place: number for number, place in enumerate(places)}
    parts = [
        _HEAD.pack(_MAGIC, FORMAT, layout.epoch, layout.partitions, layout.width, len(layout.devices)),
        _PLACES.pack(len(places)),
    ]
    for node, zone, rack in places:
        parts.append(_PLACE.pack(node) + _encode_text(zone) + _encode_text(rack))
    parts += [_DEVICE.pack(d.device, d.weight, index[d.node, d.zone, d.rack]) for d in layout.devices]
    parts.append(_slots_to_wire(layout.slots, len(layout.devices)))
    body = b"".join(parts)
    return body + _CRC.pack(zlib.crc32(body))


def compute_encoded_size(devices: Sequence[LayoutDevice], partitions: int, width: int) -> int:
    """Returns the encoded size of a layout with this shape."""
    places = {(d.node, d.zone, d.rack) for d in devices}
    names = sum(_PLACE.size + len(_encode_text(zone)) + len(_encode_text(rack)) for _, zone, rack in places)
    table = _PLACES.size + names + _DEVICE.size * len(devices)
    return _HEAD.size + table + partitions * width * _index_bytes(len(devices)) + _CRC.size


def decode_layout(raw: bytes) -> Layout:
    """Decodes a layout of version 1 or 2. Raises Corrupt or VersionRefused."""
    if len(raw) < _HEAD.size + _CRC.size or zlib.crc32(raw[: -_CRC.size]) != _CRC.unpack(raw[-_CRC.size :])[0]:
        raise Corrupt("blocks.layout_corrupt", "layout checksum mismatch")
    magic, version, epoch, partitions, width, count = _HEAD.unpack_from(raw)
    if magic != _MAGIC:
        raise Corrupt("blocks.layout_corrupt", "data is not a layout")
    if version not in {1, FORMAT}:
        raise VersionRefused("blocks.layout_version", f"unsupported layout version {version}", version=version)
    try:
        devices, offset = (_decode_devices_v1 if version == 1 else _decode_devices)(raw, count)
    except IndexError, struct.error, UnicodeDecodeError:
        raise Corrupt("blocks.layout_corrupt", "the layout's device table is truncated") from None
    slots = _slots_from_wire(raw[offset : -_CRC.size], 2 if version == 1 else _index_bytes(count))
    if len(slots) != partitions * width or (slots and max(slots) >= count):
        raise Corrupt("blocks.layout_corrupt", "the layout's lists do not match its device table")
    return Layout(epoch=LayoutEpoch(epoch), partitions=partitions, width=width, devices=devices, slots=slots)


def _decode_devices(raw: bytes, count: int) -> tuple[tuple[LayoutDevice, ...], int]:
    offset = _HEAD.size
    (number,) = _PLACES.unpack_from(raw, offset)
    offset += _PLACES.size
    places = []
    for _ in range(number):
        (node,) = _PLACE.unpack_from(raw, offset)
        zone, offset = _decode_text(raw, offset + _PLACE.size)
        rack, offset = _decode_text(raw, offset)
        places.append((NodeId(node), zone, rack))
    devices = []
    for _ in range(count):
        device, weight, index = _DEVICE.unpack_from(raw, offset)
        offset += _DEVICE.size
        node, zone, rack = places[index]
        devices.append(LayoutDevice(device=DeviceId(device), node=node, weight=weight, zone=zone, rack=rack))
    return tuple(devices), offset


def _decode_devices_v1(raw: bytes, count: int) -> tuple[tuple[LayoutDevice, ...], int]:
    offset, devices = _HEAD.size, []
    for _ in range(count):
        device, node, weight = _DEVICE_1.unpack_from(raw, offset)
        zone, offset = _decode_text(raw, offset + _DEVICE_1.size)
        rack, offset = _decode_text(raw, offset)
        devices.append(LayoutDevice(device=DeviceId(device), node=NodeId(node), weight=weight, zone=zone, rack=rack))
    return tuple(devices), offset


def _encode_text(text: str) -> bytes:
    raw = text.encode()
    return bytes((len(raw),)) + raw


def _decode_text(raw: bytes, offset: int) -> tuple[str, int]:
    length = raw[offset]
    return raw[offset + 1 : offset + 1 + length].decode(), offset + 1 + length


def _index_bytes(devices: int) -> int:
    return 1 if devices <= _BYTE_INDEXES else 2


def _slots_to_wire(slots: array[int], devices: int) -> bytes:
    packed = array("B" if _index_bytes(devices) == 1 else "H", slots)
    if byteorder == "little":
        packed.byteswap()
    return packed.tobytes()


def _slots_from_wire(raw: bytes, index_bytes: int) -> array[int]:
    if len(raw) % index_bytes:
        raise Corrupt("blocks.layout_corrupt", "the layout's lists are truncated")
    packed = array("B" if index_bytes == 1 else "H")
    packed.frombytes(raw)
    if byteorder == "little":
        packed.byteswap()
    return array("H", packed)

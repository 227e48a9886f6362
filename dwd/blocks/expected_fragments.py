"""Derives from a block's metadata row where its fragments are, and what their headers must say."""

from dwd.base.blocks import StoredBlock
from dwd.base.errors import Unavailable
from dwd.base.ids import DeviceId
from dwd.blocks.devices.volumes.fragment import FragmentHead
from dwd.blocks.placement.core.profiles import parse_scheme
from dwd.blocks.placement.topology import Topology


def locate_fragments(topology: Topology, block: StoredBlock) -> dict[int, DeviceId]:
    """Returns each fragment's device, by fragment index. Raises Unavailable if this node lacks the block's layout."""
    layout = topology.layout_of(block.layout_epoch)
    if layout is None:
        raise Unavailable("blocks.layout_unknown", f"this node does not have layout {block.layout_epoch}")
    where = dict(enumerate(layout.assigned_devices(block.block, parse_scheme(block.profile).fragments)))
    for handoff in block.handoffs:
        where[handoff.index] = handoff.device
    for index in block.missing:
        where.pop(index, None)
    return where


def contradicts_row(head: FragmentHead, block: StoredBlock) -> bool:
    """Returns whether the header contradicts the block's metadata, so the fragment is stale, swapped or misplaced."""
    return (
        head.key.block != block.block
        or head.scheme != block.profile
        or head.block_length != block.length
        or head.block_crc32c != block.crc32c
    )

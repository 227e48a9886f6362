"""The rebuild request that a shard's leader sends to the node that will store the fragments, and its response."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Protocol

from dwd.base.frozen import frozen
from dwd.base.ids import DeviceId, LayoutEpoch, NodeId
from dwd.meta.core.shard.rows import OwnedBlock

ORDER_BLOCKS_MAX = 128


@frozen
class FragmentAt:
    index: int
    device: DeviceId


@frozen
class BlockOrder:
    """Names the fragments to `make` of one block. Those in `unread` are known to be gone or wrong."""

    owned: OwnedBlock
    make: tuple[FragmentAt, ...]
    unread: tuple[int, ...] = ()


@frozen
class RebuildOrder:
    """`layout_epoch` names the layout that the leader planned by. Blocks are `urgent` when they are exposed."""

    blocks: tuple[BlockOrder, ...]
    layout_epoch: LayoutEpoch
    urgent: bool = False


@dataclass(slots=True, kw_only=True)
class RebuiltBlock:
    """Tells what became of one block. Errors are encoded by `dwd.base.wire`, and empty where there was none."""

    read: tuple[FragmentAt, ...] = ()
    written: tuple[FragmentAt, ...] = ()
    """These are durable and were read back, unless there is a `failure`."""
    unread: tuple[int, ...] = ()
    read_bytes: int = 0
    decoded: bool = False
    refusal: bytes = b""
    """Says why a device did not take its fragment. Another device may."""
    failure: bytes = b""
    """Says why the block could not be read, or a fragment not be read back."""


@frozen
class RebuildReport:
    """The results for the first blocks of the request, in order. The other blocks were not started."""

    blocks: tuple[RebuiltBlock, ...]


class NodeRebuilder(Protocol):
    """Carries out the orders to this node, as `Rebuilder` does."""

    def answers(self, device: DeviceId) -> bool: ...

    async def rebuild(self, order: RebuildOrder, *, deadline: float) -> RebuildReport: ...


class Rebuilds(Protocol):
    """Reaches the `Rebuilder` of other nodes."""

    async def rebuild(self, node: NodeId, order: RebuildOrder, *, deadline: float) -> RebuildReport:
        """Has the node carry out the order. Raises Unavailable and DeadlineExceeded when it does not answer. Any
        other DwError means that it declines, as a node of an earlier release does with VersionRefused.
        """
        ...

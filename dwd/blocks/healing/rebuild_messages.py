"""Defines the request to rebuild fragments, and its response.

The leader of a metadata shard sends the request to the node that will store the fragments.
"""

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
    """A request to rebuild some fragments of one block. `make` lists those fragments and their target devices.

    `unread` lists the indexes of the fragments that are known to be missing or corrupt.
    """

    owned: OwnedBlock
    make: tuple[FragmentAt, ...]
    unread: tuple[int, ...] = ()


@frozen
class RebuildOrder:
    """A request to rebuild fragments of several blocks.

    `layout_epoch` is the version of the placement table that the leader planned with. The request is `urgent` if one
    more loss would make a block unreadable.
    """

    blocks: tuple[BlockOrder, ...]
    layout_epoch: LayoutEpoch
    urgent: bool = False


@dataclass(slots=True, kw_only=True)
class RebuiltBlock:
    """The result for one block. Error fields are encoded by `dwd.base.wire`, and are empty on success."""

    read: tuple[FragmentAt, ...] = ()
    written: tuple[FragmentAt, ...] = ()
    """The fragments that are durable and were read back, unless `failure` is set."""
    unread: tuple[int, ...] = ()
    read_bytes: int = 0
    decoded: bool = False
    refusal: bytes = b""
    """The error with which a device rejected its fragment. Another device may accept it."""
    failure: bytes = b""
    """The error from reading the block or from verifying a written fragment."""


@frozen
class RebuildReport:
    """The response to a rebuild request, with one result per started block, in request order.

    Blocks at the end of the request have no result if they were not started.
    """

    blocks: tuple[RebuiltBlock, ...]


class NodeRebuilder(Protocol):
    """Executes rebuild requests on this node. `Rebuilder` implements it."""

    def answers(self, device: DeviceId) -> bool: ...

    async def rebuild(self, order: RebuildOrder, *, deadline: float) -> RebuildReport: ...


class Rebuilds(Protocol):
    """Sends rebuild requests to other nodes."""

    async def rebuild(self, node: NodeId, order: RebuildOrder, *, deadline: float) -> RebuildReport:
        """Sends the request to a node. Raises Unavailable or DeadlineExceeded if the node does not respond.

        Any other DwError is a rejection.
        """
        ...

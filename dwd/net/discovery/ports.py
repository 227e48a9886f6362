"""The interface by which a node announces its address. `GrpcGossip` implements it, and tests have a fake."""

from typing import Protocol

from dwd.base.frozen import frozen
from dwd.base.ids import NodeId
from dwd.net.discovery.core.hints import Hint


@frozen
class GossipReply:
    """A node's reply: its own address, and those that it has heard for others."""

    answered: Hint | None
    """The responder's own address, or None if the responder does not know it yet.

    The address is authenticated only if the caller asked for that specific node.
    """
    heard: tuple[Hint, ...]
    excluded_by: str = ""
    """The address of the caller's twin, if the caller must stop (`dwd.net.discovery.core.twins`)."""


class Gossip(Protocol):
    async def tell(self, own: Hint, node: NodeId | None, address: str, *, seconds: float) -> GossipReply:
        """Sends this node's address, `own`, to the peer at `address`, and returns the addresses that the peer knows.

        If `node` is given, the peer must be that node. Raises DwError.
        """
        ...

"""Implements the client and the server of the gossip by which nodes exchange their addresses.

The caller's certificate identifies it, so a node can announce only its own address.

If the caller required a specific node's certificate, the responder's address in the reply is authenticated too.
Otherwise the caller treats that address as unverified, and only probes it.
"""

from __future__ import annotations

from contextlib import asynccontextmanager
from typing import TYPE_CHECKING, Any

import grpc

from dwd.base.clock import Clock
from dwd.base.errors import Busy, InvalidArgument, PermissionDenied
from dwd.base.ids import ID_BITS, NodeId
from dwd.net.discovery.core.hints import ADDRESS_CHARS_MAX, INCARNATION_MAX, Hint, is_address
from dwd.net.discovery.ports import GossipReply
from dwd.net.discovery.table import HEARD_MAX, AddressTable
from dwd.net.rpc.calls import call
from dwd.net.rpc.channels import Channels
from dwd.net.rpc.guard import peer_of
from dwd.net.rpc.server import RpcServer
from dwd.pb.addresses.v1 import addresses_pb2 as pb
from dwd.pb.addresses.v1 import addresses_pb2_grpc as wire

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

    Context = grpc.aio.ServicerContext[Any, Any]

TELL_SECONDS_MIN = 0.02
"""The shortest interval between two announcements of one node."""


class GrpcGossip:
    """Implements `Gossip`. `register` lets this node receive announcements."""

    def __init__(self, channels: Channels, whereabouts: AddressTable, clock: Clock) -> None:
        self._channels = channels
        self._servicer = _Servicer(whereabouts, clock)

    def register(self, server: RpcServer) -> None:
        server.add(lambda grpc_server: wire.add_AddressesServicer_to_server(self._servicer, grpc_server))

    async def tell(self, own: Hint, node: NodeId | None, address: str, *, seconds: float) -> GossipReply:
        """Announces this node's address.

        Raises DwError if nobody or the wrong node answers, or if the peer does not know this method or this node.
        """
        async with self._open_channel(node, address) as channel:
            request = pb.TellRequest(address=own.address, incarnation=own.incarnation)
            reply = await call(wire.AddressesStub(channel).Tell, request, seconds=seconds, mutation=False)
        answered = None
        if reply.address:
            responder = node if node is not None else NodeId(reply.node)
            answered = _validate_hint(responder, reply.address, reply.incarnation)
        heard = tuple(
            _validate_hint(NodeId(hint.node), hint.address, hint.incarnation) for hint in reply.heard[:HEARD_MAX]
        )
        return GossipReply(answered=answered, heard=heard)

    @asynccontextmanager
    async def _open_channel(self, node: NodeId | None, address: str) -> AsyncIterator[grpc.aio.Channel]:
        """Yields the cached channel if it leads to `address`, or else a temporary one."""
        if node is not None and self._channels.leads_to(node) == address:
            yield self._channels.to(node)
            return
        async with self._channels.once(address, node) as channel:
            yield channel


class _Servicer(wire.AddressesServicer):
    def __init__(self, whereabouts: AddressTable, clock: Clock) -> None:
        self._table = whereabouts
        self._clock = clock
        self._last: dict[NodeId, float] = {}
        """When each node last called. It is cleared when a new caller finds more entries than there are peers."""

    async def Tell(self, request: pb.TellRequest, context: Context) -> pb.TellReply:
        caller = peer_of(context).node_id
        if caller is None:
            raise PermissionDenied("addresses.nodes_only", "only cluster nodes can announce their addresses")
        self._check_rate_limit(caller)
        gossip = self._table.handle_announcement(_validate_hint(caller, request.address, request.incarnation))
        reply = pb.TellReply(node=self._table.node)
        if gossip.answered is not None:
            reply.address, reply.incarnation = gossip.answered.address, gossip.answered.incarnation
        for hint in gossip.heard:
            reply.heard.add(node=hint.node, address=hint.address, incarnation=hint.incarnation)
        return reply

    def _check_rate_limit(self, caller: NodeId) -> None:
        """Raises Busy if the node announces too often."""
        now = self._clock.monotonic()
        if now - self._last.get(caller, -TELL_SECONDS_MIN) < TELL_SECONDS_MIN:
            raise Busy(
                "addresses.too_often",
                "addresses were announced to this node too recently",
                hint="retry in a few seconds",
            )
        if caller not in self._last and len(self._last) > len(self._table.hints.list_other_nodes()):
            self._last.clear()
        self._last[caller] = now


def _validate_hint(node: NodeId, address: str, incarnation: int) -> Hint:
    """Builds a `Hint` from received values. Raises InvalidArgument for values that no correct node sends."""
    if not (0 < node < 1 << ID_BITS and is_address(address) and 0 < incarnation <= INCARNATION_MAX):
        raise InvalidArgument("addresses.malformed", f"invalid node address: {address[:ADDRESS_CHARS_MAX]!r}")
    return Hint(node=node, address=address, incarnation=incarnation)

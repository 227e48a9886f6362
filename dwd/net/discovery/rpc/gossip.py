"""Implements the client and the server of the gossip by which nodes exchange their addresses.

The caller's certificate identifies it, so a node can announce only its own address.

If the caller required a specific node's certificate, the responder's address in the reply is authenticated too.
Otherwise the caller treats that address as unverified, and only probes it.

Invariant: a node's address is not replaced while another daemon answers there as that node, unless the rule for twins
prefers the newcomer (`dwd.net.discovery.core.twins`). Raft messages and fragments go only to that one address.
"""

from contextlib import asynccontextmanager
from typing import TYPE_CHECKING, Any

import grpc

from dwd.base.clock import Clock
from dwd.base.errors import Busy, InvalidArgument, PermissionDenied
from dwd.base.ids import ID_BITS, NodeId
from dwd.net.discovery.core.hints import ADDRESS_CHARS_MAX, INCARNATION_MAX, Hint, is_address
from dwd.net.discovery.core.twins import Claimant, Ruling, judge_newcomer
from dwd.net.discovery.ports import GossipReply
from dwd.net.discovery.table import HEARD_MAX, AddressTable
from dwd.net.rpc.calls import call
from dwd.net.rpc.channels import Channels
from dwd.net.rpc.guard import peer_of
from dwd.net.rpc.server import RpcServer
from dwd.pb.addresses.v1 import addresses_pb2 as pb
from dwd.pb.addresses.v1 import addresses_pb2_grpc as wire
from dwd.runtime.concurrency import fan_out

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

    Context = grpc.aio.ServicerContext[Any, Any]

TELL_SECONDS_MIN = 0.02
"""The shortest interval between two announcements of one node."""
IDENTIFY_SECONDS = 1.5
"""How long a node's known address may take to answer before its daemon counts as gone."""
IDENTIFY_SHARE = 0.6
"""The share of a caller's remaining time that may go into asking that address."""
FIND_TWIN_SECONDS = 2.5
PEERS_ASKED_MAX = 16
INDIRECT_PROBES_MAX = 4
"""How many peers a node asks to look for a twin that it may not reach itself."""


class GrpcGossip:
    """Implements `Gossip`. `register` lets this node receive announcements."""

    def __init__(self, channels: Channels, whereabouts: AddressTable, clock: Clock) -> None:
        self._channels, self._table = channels, whereabouts
        self._servicer = _Servicer(whereabouts, clock, self)
        self._accepted: dict[NodeId, tuple[str, int]] = {}
        """The address and instance of the daemon that was last accepted as each node."""

    def register(self, server: RpcServer) -> None:
        server.add(lambda grpc_server: wire.add_AddressesServicer_to_server(self._servicer, grpc_server))

    async def tell(self, own: Hint, node: NodeId | None, address: str, *, seconds: float) -> GossipReply:
        """Announces this node's address.

        Raises DwError if nobody or the wrong node answers, or if the peer does not know this method or this node.
        """
        async with self._open_channel(node, address) as channel:
            request = pb.TellRequest(address=own.address, incarnation=own.incarnation, claimant=_describe(self._table))
            reply = await call(wire.AddressesStub(channel).Tell, request, seconds=seconds, mutation=False)
        answered = None
        if reply.address:
            responder = node if node is not None else NodeId(reply.node)
            answered = _validate_hint(responder, reply.address, reply.incarnation)
        if node is not None and answered is not None and node != self._table.node and reply.HasField("claimant"):
            ruling, _ = await self.judge(answered, reply.claimant, seconds=IDENTIFY_SECONDS)
            answered = answered if ruling is Ruling.ACCEPT else None
        heard = tuple(
            _validate_hint(NodeId(hint.node), hint.address, hint.incarnation) for hint in reply.heard[:HEARD_MAX]
        )
        excluded_by = reply.twin_address[:ADDRESS_CHARS_MAX] if reply.is_excluded else ""
        return GossipReply(answered=answered, heard=heard, excluded_by=excluded_by)

    async def find_own_twin(self) -> str:
        """Asks the peers whether another daemon runs as this node. Returns its address, or "" if none finds one."""

        async def ask(peer: NodeId) -> str:
            request = pb.FindTwinRequest(instance=self._table.instance)
            async with self._channels.once(self._table.hints.list_addresses(peer)[0], peer) as channel:
                method = wire.AddressesStub(channel).FindTwin
                reply = await call(method, request, seconds=FIND_TWIN_SECONDS, mutation=False)
            return reply.address if is_address(reply.address) else ""

        answers = await fan_out(self._table.hints.list_other_nodes()[:PEERS_ASKED_MAX], ask)
        return max(answers.values(), default="")

    async def find_twin(self, node: NodeId, instance: int, *, seconds: float) -> Claimant | None:
        """Returns a daemon other than `instance` that answers as `node`, to this node or else to one of a few peers."""
        peers = [peer for peer in self._table.hints.list_other_nodes() if peer != node]
        peers.sort(key=lambda peer: peer ^ instance ^ self._table.instance)  # each node asks different peers

        async def ask(peer: NodeId) -> Claimant | None:
            if peer == self._table.node:
                return await self.probe_twin(node, instance, seconds=seconds)
            request = pb.FindTwinRequest(instance=instance, node=node)
            async with self._open_channel(peer, self._table.hints.list_addresses(peer)[0]) as channel:
                reply = await call(wire.AddressesStub(channel).FindTwin, request, seconds=seconds, mutation=False)
            return _decode_claimant(reply.claimant, reply.address) if is_address(reply.address) else None

        answers = await fan_out((self._table.node, *peers[:INDIRECT_PROBES_MAX]), ask)
        return next(filter(None, answers.values()), None)

    async def probe_twin(self, node: NodeId, instance: int, *, seconds: float) -> Claimant | None:
        """Returns a daemon other than `instance` that answers as `node` at a known address, the one in use first."""
        hints = self._table.hints
        addresses = dict.fromkeys(filter(None, (hints.address(node), hints.get_committed_address(node))))
        answers = await fan_out(addresses, lambda address: self._identify(node, address, seconds))
        return next((claimant for claimant in answers.values() if claimant.instance != instance), None)

    async def judge(self, hint: Hint, claim: pb.Claimant, *, seconds: float) -> tuple[Ruling, str]:
        """Decides whether a daemon may stand for its node. Also returns the address of its twin, if it has one."""
        table, node = self._table, hint.node
        committed = table.hints.get_committed_address(node)
        is_settled = table.hints.address(node) == hint.address == committed
        if committed is None or (is_settled and self._accepted.get(node) == (hint.address, claim.instance)):
            return Ruling.ACCEPT, ""
        search = self.probe_twin if is_settled else self.find_twin
        ruling, holder = Ruling.ACCEPT, await search(node, claim.instance, seconds=seconds)
        if holder is not None:
            newcomer = _decode_claimant(claim, hint.address)
            ruling = judge_newcomer(newcomer, holder, committed if table.has_leader() else None)
            kept, other = (newcomer, holder) if ruling is Ruling.ACCEPT else (holder, newcomer)
            table.twins.record(node, kept.address, other.address)
            if ruling is Ruling.ACCEPT:
                table.hints.forget_announcement(node)  # the holder may have the higher incarnation
        if ruling is Ruling.ACCEPT:
            self._accepted[node] = (hint.address, claim.instance)
        return ruling, "" if holder is None else holder.address

    async def _identify(self, node: NodeId, address: str, seconds: float) -> Claimant:
        """Returns the daemon that answers as `node` at `address`. Raises DwError if none does."""
        async with self._channels.once(address, node) as channel:
            method = wire.AddressesStub(channel).Identify
            reply = await call(method, pb.IdentifyRequest(), seconds=seconds, mutation=False)
        return _decode_claimant(reply, address)

    @asynccontextmanager
    async def _open_channel(self, node: NodeId | None, address: str) -> AsyncIterator[grpc.aio.Channel]:
        """Yields the cached channel if it leads to `address`, or else a temporary one."""
        if node is not None and self._channels.leads_to(node) == address:
            yield self._channels.to(node)
            return
        async with self._channels.once(address, node) as channel:
            yield channel


class _Servicer(wire.AddressesServicer):
    def __init__(self, whereabouts: AddressTable, clock: Clock, gossip: GrpcGossip) -> None:
        self._table = whereabouts
        self._clock = clock
        self._gossip = gossip
        self._last: dict[NodeId, float] = {}
        """When each node last called. It is cleared when a new caller finds more entries than there are peers."""

    async def Tell(self, request: pb.TellRequest, context: Context) -> pb.TellReply:
        table, caller = self._table, _require_node(context)
        self._check_rate_limit(caller)
        announced = _validate_hint(caller, request.address, request.incarnation)
        reply = pb.TellReply(node=table.node, claimant=_describe(table))
        if caller == table.node:
            if request.claimant.instance != table.instance and table.own is not None:
                table.twins.record(caller, table.own.address, context.peer())
        elif request.HasField("claimant"):
            ruling, twin = await self._gossip.judge(announced, request.claimant, seconds=_limit_probe(context))
            if ruling is not Ruling.ACCEPT:  # it hears no addresses, so it does not outbid its twin's incarnation
                reply.twin_address, reply.is_excluded = twin, ruling is Ruling.EXCLUDE
                return reply
        gossip = table.handle_announcement(announced)
        if gossip.answered is not None:
            reply.address, reply.incarnation = gossip.answered.address, gossip.answered.incarnation
        for hint in gossip.heard:
            reply.heard.add(node=hint.node, address=hint.address, incarnation=hint.incarnation)
        return reply

    async def Identify(self, request: pb.IdentifyRequest, context: Context) -> pb.Claimant:
        return _describe(self._table)

    async def FindTwin(self, request: pb.FindTwinRequest, context: Context) -> pb.FindTwinReply:
        caller = _require_node(context)
        node = NodeId(request.node) or caller
        search = self._gossip.probe_twin if request.node else self._gossip.find_twin
        holder = await search(node, request.instance, seconds=_limit_probe(context))
        if holder is None:
            return pb.FindTwinReply()
        if node == caller:
            self._table.twins.record(caller, holder.address, context.peer())
        claimant = pb.Claimant(
            instance=holder.instance, incarnation=holder.incarnation, is_committed=holder.is_committed
        )
        return pb.FindTwinReply(address=holder.address, claimant=claimant)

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


def _require_node(context: Context) -> NodeId:
    caller = peer_of(context).node_id
    if caller is None:
        raise PermissionDenied("addresses.nodes_only", "only cluster nodes can announce their addresses")
    return caller


def _limit_probe(context: Context) -> float:
    """Returns how long to wait for a node's known address, so that the caller still gets its reply."""
    remaining = context.time_remaining()
    return IDENTIFY_SECONDS if remaining is None else min(IDENTIFY_SECONDS, IDENTIFY_SHARE * remaining)


def _describe(table: AddressTable) -> pb.Claimant:
    incarnation = 0 if table.own is None else table.own.incarnation
    return pb.Claimant(instance=table.instance, incarnation=incarnation, is_committed=table.is_committed)


def _decode_claimant(claim: pb.Claimant, address: str) -> Claimant:
    return Claimant(
        instance=claim.instance, address=address, incarnation=claim.incarnation, is_committed=claim.is_committed
    )


def _validate_hint(node: NodeId, address: str, incarnation: int) -> Hint:
    """Builds a `Hint` from received values. Raises InvalidArgument for values that no correct node sends."""
    if not (0 < node < 1 << ID_BITS and is_address(address) and 0 < incarnation <= INCARNATION_MAX):
        raise InvalidArgument("addresses.malformed", f"invalid node address: {address[:ADDRESS_CHARS_MAX]!r}")
    return Hint(node=node, address=address, incarnation=incarnation)

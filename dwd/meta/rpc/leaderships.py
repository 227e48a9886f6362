"""Asks which Raft groups a node leads, and transfers their leadership.

It calls other nodes over gRPC, and this node directly.
"""

from dwd.base.clock import Clock
from dwd.base.ids import GroupId, NodeId
from dwd.meta.core.leaderships import Leading, LedGroup
from dwd.meta.leaderships import LeadingHost, get_local_leaderships
from dwd.net.rpc.calls import call
from dwd.net.rpc.channels import Channels
from dwd.pb.meta.v1 import meta_pb2, meta_pb2_grpc


class GrpcLeaderships:
    """Lists and transfers any node's Raft leaderships over gRPC. Implements `dwd.meta.leaderships.Leaderships`."""

    def __init__(self, node: NodeId, host: LeadingHost, channels: Channels, clock: Clock) -> None:
        self._node = node
        self._host = host
        self._channels = channels
        self._clock = clock

    async def tell(self, node: NodeId, *, seconds: float) -> Leading:
        """Returns the groups that the node leads, and the eligible successors in each group."""
        if node == self._node:
            return get_local_leaderships(self._host)
        request = meta_pb2.TellLeadershipsRequest()
        reply = await call(self._stub(node).TellLeaderships, request, seconds=seconds, mutation=False)
        return decode_leaderships(reply)

    async def hand_over(self, node: NodeId, group: GroupId, to: NodeId, *, seconds: float) -> None:
        """Transfers the group's leadership from `node` to `to`."""
        if node == self._node:
            await self._host.transfer(group, to, deadline=self._clock.monotonic() + seconds)
            return
        request = meta_pb2.HandOverRequest(group=group, to=to, milliseconds_left=int(seconds * 1000))
        await call(self._stub(node).HandOver, request, seconds=seconds, mutation=True)

    async def hand_over_vote(self, node: NodeId, group: GroupId, to: NodeId, *, seconds: float) -> None:
        """Makes the metadata mirror `to` the group's only voter, in place of `node`."""
        if node == self._node:
            await self._host.hand_over_vote(group, to, deadline=self._clock.monotonic() + seconds)
            return
        request = meta_pb2.HandOverRequest(group=group, to=to, milliseconds_left=int(seconds * 1000), with_vote=True)
        await call(self._stub(node).HandOver, request, seconds=seconds, mutation=True)

    def _stub(self, node: NodeId) -> meta_pb2_grpc.MetaAsyncStub:
        return meta_pb2_grpc.MetaStub(self._channels.to(node))


def encode_leaderships(leading: Leading) -> meta_pb2.TellLeadershipsReply:
    reply = meta_pb2.TellLeadershipsReply(reluctant=leading.reluctant)
    for led in leading.groups:
        reply.groups.add(group=led.group, fit=led.fit)
    return reply


def decode_leaderships(reply: meta_pb2.TellLeadershipsReply) -> Leading:
    return Leading(
        groups=tuple(
            LedGroup(group=GroupId(led.group), fit=tuple(NodeId(node) for node in led.fit)) for led in reply.groups
        ),
        reluctant=reply.reluctant,
    )

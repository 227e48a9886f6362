"""Runs a request on the leader of a Raft group. A request is forwarded at most once, so it cannot loop."""

from collections.abc import Awaitable, Callable

from dwd.api.admin.context import OPERATION_SECONDS, AdminContext
from dwd.api.admin.rpc.raft_status import fetch_raft_status
from dwd.base.errors import Unavailable
from dwd.base.ids import GroupId, NodeId, parse_hex_id
from dwd.base.rescue_hint import WITHOUT_KEY
from dwd.net.pki.peers import PeerKind
from dwd.net.rpc.guard import peer_of
from dwd.pb.admin.v1 import consensus_pb2_grpc

Stub = consensus_pb2_grpc.ConsensusStub


def is_forwarded_call(context: object) -> bool:
    """Returns whether another node forwarded this call. Such a call is never forwarded again."""
    return peer_of(context).kind is PeerKind.NODE  # type: ignore[arg-type]


def stub_of(context: AdminContext, node: NodeId) -> consensus_pb2_grpc.ConsensusAsyncStub:
    return Stub(context.channels.to(node))


async def run_on_leader[Answer](
    context: AdminContext,
    group: GroupId,
    *,
    forwarded: bool,
    here: Callable[[], Awaitable[Answer]],
    there: Callable[[consensus_pb2_grpc.ConsensusAsyncStub, float], Awaitable[Answer]],
) -> Answer:
    """Calls `here` if this node leads the group. Otherwise calls `there` with the leader's stub and a timeout.

    Raises NotFound for an unknown group, and Unavailable if it has no leader.
    """
    leader = await find_group_leader(context, group, search=not forwarded)
    if leader == context.node:
        return await here()
    if forwarded or not leader:
        raise Unavailable(
            "raft.no_leader",
            f"group {group} currently has no leader",
            hint=(
                f"check `dwctl raft status {group}` and retry; if a majority of its voters is permanently lost, "
                f"run `dwctl cluster recover plan`; {WITHOUT_KEY}"
            ),
        )
    return await there(stub_of(context, leader), OPERATION_SECONDS)


async def find_group_leader(context: AdminContext, group: GroupId, *, search: bool) -> NodeId:
    """Returns the group's leader, or 0 if none is known.

    If this node knows no leader and `search` is set, it asks all nodes. It then raises NotFound if no node knows the
    group.
    """
    known = context.host.leader_node(group)
    if known or not search:
        return known
    (status,) = (await fetch_raft_status(context, frozenset({group}), local=False)).groups
    return NodeId(parse_hex_id(status.leader)) if status.leader else NodeId(0)

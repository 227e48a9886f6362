"""What `dwctl cluster status` costs the node that is asked and dwctl itself, in processor time.

The nodes' answers are made beforehand by the daemon's own functions. One gRPC server on loopback hands them out, so the
calls are real, but they share one connection without TLS, and the time of both ends counts. Then the daemon's code puts
the answers together, and dwctl's code draws the page for a terminal.
"""

import asyncio
import io
from collections.abc import Mapping

import grpc
from rich.console import Console

from dwctl.views import status_page
from dwd.api.admin.rpc.status import group_info, merge_node_statuses, node_info
from dwd.base.ids import CONTROL_GROUP, GroupId, LogIndex, NodeId, Term, hex_id
from dwd.base.limits import MESSAGE_BYTES_MAX
from dwd.base.units import GIB, MIB
from dwd.pb.admin.v1 import admin_pb2 as pb
from dwd.raft.core.types import Configuration, Member, Role
from dwd.raft.host.report import list_members_to_report
from dwd.raft.options import HostOptions
from dwd.raft.status import GroupStatus, MemberStatus
from perf.cluster.scale.fleet import Fleet
from perf.cluster.scale.table import Figures, How, Row, timed

INDEX = LogIndex(1_000_000)
COLUMNS = 120
CALL_SECONDS = 60.0

ANSWERS = Row("answers of all nodes, MiB", How.COUNTED)
REPLY = Row("answer to dwctl, MiB", How.COUNTED, aim=MESSAGE_BYTES_MAX / MIB)
ASKING = Row("asking all nodes, s", How.TIMED)
JOINING = Row("putting the answers together, s", How.TIMED)
DRAWING = Row("drawing the page, s", How.TIMED)
TOTAL = Row("in all, s", How.TIMED, aim=2)


def measure(fleet: Fleet) -> Figures:
    answers = _answers(fleet)
    heard, asking = timed(lambda: asyncio.run(_ask_all(answers)))
    reply, joining = timed(lambda: _put_together(fleet, heard))
    _, drawing = timed(lambda: _draw(reply))
    return {
        ANSWERS: sum(map(len, answers.values())) / MIB,
        REPLY: len(reply) / MIB,
        ASKING: asking,
        JOINING: joining,
        DRAWING: drawing,
        TOTAL: asking + joining + drawing,
    }


def _answers(fleet: Fleet) -> dict[NodeId, bytes]:
    replies = {}
    for row, device in zip(fleet.topology.nodes, fleet.topology.devices, strict=True):
        reply = replies[row.node] = pb.NodeStatusReply(node=node_info(row), by_shard=True)
        reply.node.state, reply.node.memory_bytes, reply.node.sync_seconds = "up", 200 * MIB, 0.002
        reply.devices.add(id=hex_id(device.device), state="active", used_bytes=GIB, total_bytes=device.capacity_bytes)
    for group, members in {CONTROL_GROUP: fleet.control, **fleet.shards}.items():
        for member in members.members:
            replies[member.node].groups.append(group_info(_status(group, members, member)))
        if group != CONTROL_GROUP:
            replies[members.members[0].node].shards.add(group=group, leads=True, objects=INDEX, blocks=INDEX)
    return {node: reply.SerializeToString() for node, reply in replies.items()}


def _status(group: GroupId, members: Configuration, own: Member) -> GroupStatus:
    """Return what the host of `own` says of a group in which all is well."""
    leader = members.members[0]
    leads = own is leader
    in_tree = len(members.members) > HostOptions().relay_above and own not in members.voters()
    told = tuple(
        MemberStatus(
            member=one,
            match=LogIndex(INDEX * leads),
            state="replicate" * leads,
            caught_up=leads,
            last_contact_seconds=0.1,
        )
        for one in list_members_to_report(members, own.replica, in_tree=in_tree)
    )
    return GroupStatus(
        group=group,
        replica=own.replica,
        role=Role.LEADER if leads else Role.FOLLOWER,
        leader=leader.replica,
        leader_node=leader.node,
        term=Term(3),
        commit=INDEX,
        applied=INDEX,
        last=INDEX,
        first=LogIndex(1),
        log_bytes=MIB,
        configuration=members,
        members=told,
        snapshot=None,
        tail_doubt=False,
        failed=None,
    )


async def _ask_all(answers: Mapping[NodeId, bytes]) -> dict[NodeId, pb.NodeStatusReply]:
    async def answer(asked: bytes, _context: object) -> bytes:
        return answers[NodeId(int(asked))]

    server = grpc.aio.server()
    handlers = {"Status": grpc.unary_unary_rpc_method_handler(answer)}
    server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler("Nodes", handlers)])
    port = server.add_insecure_port("127.0.0.1:0")
    await server.start()
    try:
        async with grpc.aio.insecure_channel(f"127.0.0.1:{port}", [("grpc.enable_http_proxy", 0)]) as channel:
            ask = channel.unary_unary("/Nodes/Status", response_deserializer=pb.NodeStatusReply.FromString)
            heard = await asyncio.gather(*(ask(b"%d" % node, timeout=CALL_SECONDS) for node in answers))
    finally:
        await server.stop(None)
    return dict(zip(answers, heard, strict=True))


def _put_together(fleet: Fleet, heard: dict[NodeId, pb.NodeStatusReply]) -> bytes:
    reply = pb.ClusterStatusReply(layout_epoch=1)
    merge_node_statuses(reply, fleet.topology, (CONTROL_GROUP, *fleet.shards), heard, buckets=1)
    assert reply.health == "healthy", reply.reasons[:3]
    return reply.SerializeToString()


def _draw(reply: bytes) -> None:
    console = Console(file=io.StringIO(), width=COLUMNS, force_terminal=True)
    console.print(status_page.render_status_page(pb.ClusterStatusReply.FromString(reply), width=COLUMNS))

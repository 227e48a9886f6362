"""The Consensus service, with which operators inspect and manage Raft groups.

This module transfers leadership and compacts logs. It delegates the rest to `raft_status`, `members` and `recovery`.

A recovery restores Raft groups that have lost their quorum. A recovery order is a recovery plan that an operator has
approved. Each recovery is identified by an increasing number, its epoch.
"""

from collections.abc import AsyncIterator

from dwd.api.admin.context import OPERATION_SECONDS, AdminContext
from dwd.api.admin.rpc import members, recovery
from dwd.api.admin.rpc.base import Context, Servicer
from dwd.api.admin.rpc.leaders import is_forwarded_call, run_on_leader, stub_of
from dwd.api.admin.rpc.raft_status import fetch_raft_status
from dwd.base.errors import DwError, NotFound
from dwd.base.ids import GroupId, NodeId, hex_id, parse_hex_id
from dwd.base.version import VERSION
from dwd.meta.core.control.lookup import resolve_node
from dwd.net.pki.trust import build_ca_bundle
from dwd.net.rpc.calls import call
from dwd.net.rpc.guard import peer_of
from dwd.pb.admin.v1 import consensus_pb2 as pb
from dwd.pb.admin.v1 import consensus_pb2_grpc
from dwd.raft.quorum_loss.plan import decode_order
from dwd.runtime.concurrency import map_concurrent

TRANSFER_LEADERSHIP_SECONDS = 10.0


class ConsensusServicer(Servicer, consensus_pb2_grpc.ConsensusServicer):
    async def RaftStatus(self, request: pb.RaftStatusRequest, context: Context) -> pb.RaftStatusReply:
        groups = frozenset(GroupId(group) for group in request.groups)
        return await fetch_raft_status(self._context, groups, local=request.local)

    async def ChangeMembers(self, request: pb.ChangeMembersRequest, context: Context) -> pb.ChangeMembersReply:
        return await members.change_members(self._context, request, forwarded=is_forwarded_call(context))

    async def TransferLeadership(
        self, request: pb.TransferLeadershipRequest, context: Context
    ) -> pb.TransferLeadershipReply:
        return await transfer_leadership(self._context, request, forwarded=is_forwarded_call(context))

    async def CompactGroup(self, request: pb.CompactGroupRequest, context: Context) -> pb.CompactGroupReply:
        return await compact_group(self._context, request, forwarded=is_forwarded_call(context))

    async def PlanRecovery(self, request: pb.PlanRecoveryRequest, context: Context) -> pb.RecoveryPlan:
        return await recovery.plan_recovery(self._context, request.places)

    async def ApplyRecovery(
        self, request: pb.ApplyRecoveryRequest, context: Context
    ) -> AsyncIterator[pb.RecoveryProgress]:
        ordered_by = str(peer_of(context))
        updates = recovery.apply_recovery(
            self._context,
            request.hash,
            request.places,
            ordered_by=ordered_by,
            force=request.force,
            without=request.without,
        )
        async for progress in updates:
            yield progress

    async def ListRecoveries(self, request: pb.ListRecoveriesRequest, context: Context) -> pb.ListRecoveriesReply:
        return recovery.list_recoveries(self._context)

    async def TellEpoch(self, request: pb.TellEpochRequest, context: Context) -> pb.TellEpochReply:
        """Returns this node's recovery epoch, the certificate authorities that it trusts, and the store's name."""
        topology = self._context.meta.view.topology_or_none()
        authorities = b"" if topology is None else build_ca_bundle(topology.authorities())
        stale = not self._context.meta.freshness.is_fresh()
        reply = pb.TellEpochReply(
            epoch=self._context.recovery.epoch, authorities=authorities, stale=stale, version=VERSION
        )
        if topology is not None and topology.cluster is not None:
            reply.cluster_name, reply.region = topology.cluster.name, self._context.meta.view.region_name()
        return reply

    async def Inspect(self, request: pb.InspectRequest, context: Context) -> pb.InspectReply:
        """Reports this node's Raft replicas and saved recovery orders, for planning a recovery."""
        return recovery.report_recovery_state(self._context)

    async def PrepareRecovery(self, request: pb.PrepareRecoveryRequest, context: Context) -> pb.PrepareRecoveryReply:
        """Saves a recovery order on this node without executing it."""
        await self._context.recovery.prepare(decode_order(request.order))
        return pb.PrepareRecoveryReply()

    async def CommitRecovery(self, request: pb.CommitRecoveryRequest, context: Context) -> pb.CommitRecoveryReply:
        """Executes the recovery order that `PrepareRecovery` saved on this node."""
        await recovery.execute_saved_order(self._context, request.epoch)
        return pb.CommitRecoveryReply()


async def transfer_leadership(
    context: AdminContext, request: pb.TransferLeadershipRequest, *, forwarded: bool
) -> pb.TransferLeadershipReply:
    """Transfers a group's leadership and waits for the new leader.

    Raises NotFound, SafetyRefused, DeadlineExceeded or Unavailable.
    """
    return await run_on_leader(
        context,
        GroupId(request.group),
        forwarded=forwarded,
        here=lambda: _transfer_on_leader(context, request),
        there=lambda stub, seconds: call(stub.TransferLeadership, request, seconds=seconds, mutation=True),
    )


async def _transfer_on_leader(
    context: AdminContext, request: pb.TransferLeadershipRequest
) -> pb.TransferLeadershipReply:
    group = GroupId(request.group)
    to = resolve_node(context.meta.view.topology(), request.node).node if request.node else None
    began = context.clock.monotonic()
    leader = await context.host.transfer(group, to, deadline=context.deadline(TRANSFER_LEADERSHIP_SECONDS))
    return pb.TransferLeadershipReply(
        group=group,
        leader=hex_id(leader),
        previous=hex_id(context.node),
        seconds=context.clock.monotonic() - began,
    )


async def compact_group(
    context: AdminContext, request: pb.CompactGroupRequest, *, forwarded: bool
) -> pb.CompactGroupReply:
    """Compacts a group's log on the named node, or on all replicas. Failures are reported per node.

    Raises NotFound if the group, node or replica does not exist.
    """
    group = GroupId(request.group)
    if forwarded:
        return pb.CompactGroupReply(nodes=[await _compact_locally(context, group)])
    (status,) = (await fetch_raft_status(context, frozenset({group}), local=False)).groups
    holders = [NodeId(parse_hex_id(member.node)) for member in status.members]
    if request.node:
        node = resolve_node(context.meta.view.topology(), request.node).node
        if node not in holders:
            raise NotFound(
                "raft.no_member",
                f"node {request.node} has no replica of group {group}",
                hint=f"run `dwctl raft member list {group}` to list the members",
            )
        holders = [node]
    return pb.CompactGroupReply(
        nodes=await map_concurrent(holders, lambda node: _compact_on_node(context, node, request))
    )


async def _compact_on_node(context: AdminContext, node: NodeId, request: pb.CompactGroupRequest) -> pb.Compacted:
    if node == context.node:
        return await _compact_locally(context, GroupId(request.group))
    try:
        stub = stub_of(context, node)
        (compacted,) = (await call(stub.CompactGroup, request, seconds=OPERATION_SECONDS, mutation=True)).nodes
    except DwError as error:
        return pb.Compacted(node=hex_id(node), group=request.group, error=str(error))
    return compacted


async def _compact_locally(context: AdminContext, group: GroupId) -> pb.Compacted:
    try:
        report = await context.host.compact(group)
    except DwError as error:
        return pb.Compacted(node=hex_id(context.node), group=group, error=str(error))
    return pb.Compacted(
        node=hex_id(context.node),
        group=group,
        first_index=report.first,
        applied_index=report.applied,
        entries_removed=report.entries_removed,
        bytes_removed=report.bytes_removed,
    )

"""Handles operators' changes to the membership of a Raft group.

The group's leader validates a change. The result is a pin: a fixed member list that overrides automatic membership. The
pin is stored in the control group, which is the Raft group for cluster-wide state.

A background worker then changes the group step by step until it matches the pin. An operator's request never changes
the members directly, so it cannot race with that worker (see `dwd.meta.core.pins`).
"""

import structlog

from dwd.api.admin.context import AdminContext
from dwd.api.admin.rpc.leaders import run_on_leader
from dwd.api.admin.rpc.raft_status import role_name
from dwd.base.errors import InvalidArgument, Unavailable
from dwd.base.ids import AUDIT_GROUP, CONTROL_GROUP, GroupId, NodeId, group_kind, hex_id
from dwd.meta.core import pins
from dwd.meta.core.control.commands import SetSetting
from dwd.meta.core.control.lookup import resolve_node
from dwd.meta.core.control.rows import Liveness
from dwd.meta.core.membership import THREE_AND_TWO, Desired, choose_members, find_pinned_members
from dwd.meta.core.pins import Pin, voters_setting
from dwd.net.rpc.calls import call
from dwd.pb.admin.v1 import consensus_pb2 as pb
from dwd.raft.core.types import MemberRole
from dwd.raft.status import GroupStatus

REACHABLE_SECONDS = 3.0
TURNING = "witnesses require five nodes; while members change role, the shard tolerates the loss of only one node"
_Verb = pb.ChangeMembersRequest.Verb
_log = structlog.get_logger("dwd.admin")


async def change_members(
    context: AdminContext, request: pb.ChangeMembersRequest, *, forwarded: bool
) -> pb.ChangeMembersReply:
    """Changes a group's desired membership through its leader.

    Raises SafetyRefused, Conflict, AlreadyExists, NotFound, InvalidArgument or Unavailable.
    """
    try:
        return await run_on_leader(
            context,
            GroupId(request.group),
            forwarded=forwarded,
            here=lambda: _change_on_leader(context, request),
            there=lambda stub, seconds: call(stub.ChangeMembers, request, seconds=seconds, mutation=True),
        )
    except Unavailable:
        if request.group != AUDIT_GROUP or request.verb != _Verb.AUTO or request.voters or forwarded:
            raise
    # A leaderless audit group can still be unpinned, or its pin would block the removal of lost nodes.
    name = pins.pin_setting_name(AUDIT_GROUP)
    changed = bool(context.meta.view.topology().setting(name)) and not request.dry_run
    if changed:
        await context.meta.control(SetSetting(name=name, value=""), deadline=context.deadline())
    remark = "the group has no leader; its membership will not change until it has one"
    return pb.ChangeMembersReply(group=AUDIT_GROUP, membership="auto", remarks=(remark,), changed=changed)


async def _change_on_leader(context: AdminContext, request: pb.ChangeMembersRequest) -> pb.ChangeMembersReply:
    """Validates and stores the change. It runs on the leader, which knows which members respond."""
    group = GroupId(request.group)
    topology = context.meta.view.topology()
    status = context.host.status(group)
    present = find_pinned_members(topology, group)
    requested, remarks = _plan_membership(context, request, status, present)
    before, after = topology.setting(pins.pin_setting_name(group)), pins.encode_pin(requested) if requested else ""
    old_voters = topology.setting(voters_setting(group))
    voters = _encode_voters(request) if request.voters else old_voters
    changes = before != after or old_voters != voters
    if request.voters and not request.dry_run:
        await context.meta.control(SetSetting(name=voters_setting(group), value=voters), deadline=context.deadline())
    if before != after and not request.dry_run:
        command = SetSetting(name=pins.pin_setting_name(group), value=after, expected=before)
        await context.meta.control(command, deadline=context.deadline())
        _log.info("members pinned" if requested else "membership set to automatic", group=group, wanted=after)
    reply = pb.ChangeMembersReply(
        group=group,
        membership="pinned" if requested else "auto",
        remarks=remarks,
        changed=changes and not request.dry_run,
    )
    everywhere = group == CONTROL_GROUP
    shown = requested or _convert_to_pin(
        group, choose_members(topology.nodes, status.configuration, everywhere=everywhere, witnesses=bool(voters))
    )
    for node, role in sorted(shown.roles.items(), key=lambda item: (item[1], item[0])):
        reply.wanted.add(node=hex_id(node), role=role_name(role))
    return reply


def _encode_voters(request: pb.ChangeMembersRequest) -> str:
    """Returns the setting value for the requested voter count. Raises InvalidArgument."""
    if request.voters not in {"5", THREE_AND_TWO} or request.verb != _Verb.AUTO or group_kind(request.group) != "shard":
        raise InvalidArgument(
            "raft.voters",
            "voters must be 5 or 3+2, and can only be set for a shard with automatic membership",
            hint="for example: dwctl raft member auto 1 --voters 3+2",
        )
    return THREE_AND_TWO if request.voters == THREE_AND_TWO else ""


def _convert_to_pin(group: GroupId, members: Desired) -> Pin:
    """Converts the automatically chosen membership to a `Pin`, an explicit list of members and their roles."""
    roles = {
        node: role for node in (*members.voting_nodes, *members.learners) if (role := members.role_of(node)) is not None
    }
    return Pin(group=group, roles=roles)


def _plan_membership(
    context: AdminContext, request: pb.ChangeMembersRequest, status: GroupStatus, present: Pin | None
) -> tuple[Pin | None, tuple[str, ...]]:
    """Returns the desired membership, or None for automatic, and remarks for the operator."""
    if request.verb == _Verb.AUTO:
        return None, (TURNING,) if request.voters else ()
    node = resolve_node(context.meta.view.topology(), request.node).node
    base = present or pins.make_pin_from_members(status.group, status.configuration)
    requested = _apply_member_change(base, request, node)
    return requested, pins.check_membership_change(
        status.configuration, requested, reachable=_find_reachable_nodes(context, status), force=request.force
    )


def _apply_member_change(base: Pin, request: pb.ChangeMembersRequest, node: NodeId) -> Pin:
    match request.verb:
        case _Verb.ADD:
            role = pins.parse_member_role(request.role) if request.role else MemberRole.LEARNER
            return pins.add(base, node, role, name=request.node)
        case _Verb.PROMOTE:
            return pins.promote(base, node, name=request.node)
        case _Verb.DEMOTE:
            return pins.demote(base, node, name=request.node)
        case _Verb.REMOVE:
            return pins.remove(base, node, name=request.node)
        case _:
            raise InvalidArgument("raft.no_verb", "no membership operation was specified")


def _find_reachable_nodes(context: AdminContext, status: GroupStatus) -> frozenset[NodeId]:
    """Returns the members that responded recently, and the live nodes that are not members."""
    members = {m.member.node: m for m in status.members}
    up = {row.node for row in context.meta.view.topology().nodes if row.liveness is Liveness.UP} - set(members)
    reachable = {
        node
        for node, member in members.items()
        if node == context.node or member.last_contact_seconds <= REACHABLE_SECONDS
    }
    return frozenset(up | reachable)

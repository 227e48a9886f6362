"""Defines pins. A pin is a Raft group's membership as chosen by an operator, and it overrides automatic placement.

A pin lists the nodes of one group with their roles, and applies until it is removed. It is stored as a setting in the
control Raft group, so it survives leader changes. The setting is changed by compare-and-swap:

    raft.members.GROUP = "voter=ID,ID learner=ID witness=ID"      node IDs, 16 hex digits each

Operators change only this setting. The membership worker, a background task, then makes the actual Raft membership
changes. An operator's changes therefore never conflict with the worker's.

Three rules apply despite a pin:

* A member that has lost its log is replaced by a new replica, with a new ID, on the same node.
* A node that has left the cluster is dropped from the group.
* In the control group, every node that the pin does not list is a learner.
"""

from collections.abc import Mapping

from dwd.base.errors import AlreadyExists, Corrupt, DwError, InvalidArgument, NotFound, SafetyRefused
from dwd.base.frozen import frozen
from dwd.base.ids import CONTROL_GROUP, GroupId, NodeId, hex_id, parse_hex_id
from dwd.base.units import counted
from dwd.raft.core.types import Configuration, MemberRole

PREFIX = "raft.members."


@frozen
class Pin:
    """The role that an operator assigned to each member of `group`."""

    group: GroupId
    roles: Mapping[NodeId, MemberRole]

    def nodes_with_role(self, role: MemberRole) -> tuple[NodeId, ...]:
        """Returns the nodes with this role, sorted by ID."""
        return tuple(sorted(node for node, given in self.roles.items() if given is role))


def voters_setting(group: GroupId) -> str:
    """Returns the name of the setting that selects whether automatic placement adds witness replicas to the shard."""
    return f"raft.voters.{group}"


def pin_setting_name(group: GroupId) -> str:
    """Returns the name of the setting that holds the group's pin."""
    return f"{PREFIX}{group}"


def encode_pin(pin: Pin) -> str:
    parts = ((role.name.lower(), pin.nodes_with_role(role)) for role in MemberRole)
    return " ".join(f"{name}={','.join(map(hex_id, nodes))}" for name, nodes in parts if nodes)


def decode_pin(group: GroupId, text: str) -> Pin | None:
    """Parses a pin, or returns None if the text is empty. Raises Corrupt."""
    if not text:
        return None
    roles: dict[NodeId, MemberRole] = {}
    try:
        for part in text.split(" "):
            name, _, nodes = part.partition("=")
            role = MemberRole[name.upper()]
            roles.update({NodeId(parse_hex_id(node)): role for node in nodes.split(",")})
    except (KeyError, DwError) as error:
        raise Corrupt("meta.pin", f"the members pinned for group {group} cannot be read: {text[:80]!r}") from error
    return Pin(group=group, roles=roles)


def make_pin_from_members(group: GroupId, present: Configuration) -> Pin:
    """Returns the group's current members as a `Pin`. An operator's first membership change starts from this value."""
    staying = (member for member in present.members if member.replica not in present.leaving)
    return Pin(group=group, roles={member.node: member.role for member in staying})


# Operators' changes to a pin. `name` is the node's name, for error messages.


def add(pin: Pin, node: NodeId, role: MemberRole, *, name: str) -> Pin:
    """Returns a copy of the pinned membership with the node added.

    Raises AlreadyExists if the node is already a member. As an exception, a learner of the control group may be added
    in another role.
    """
    present = pin.roles.get(node)
    is_control_learner = pin.group == CONTROL_GROUP and present is MemberRole.LEARNER
    if present is not None and not (is_control_learner and role is not MemberRole.LEARNER):
        raise AlreadyExists(
            "raft.member_exists",
            f"node {name} is already a {present.name.lower()} of group {pin.group}",
            hint="use `dwctl raft member promote` or `demote` to change its role",
        )
    return Pin(group=pin.group, roles={**pin.roles, node: role})


def promote(pin: Pin, node: NodeId, *, name: str) -> Pin:
    """Returns the pin with the node as a voter. Raises NotFound or AlreadyExists."""
    if _require_role(pin, node, name) is MemberRole.VOTER:
        raise AlreadyExists("raft.voter_exists", f"node {name} is already a voter of group {pin.group}")
    return Pin(group=pin.group, roles={**pin.roles, node: MemberRole.VOTER})


def demote(pin: Pin, node: NodeId, *, name: str) -> Pin:
    """Returns the pin with the node as a learner. Raises NotFound or AlreadyExists."""
    if _require_role(pin, node, name) is MemberRole.LEARNER:
        raise AlreadyExists("raft.learner_exists", f"node {name} is already a learner of group {pin.group}")
    return Pin(group=pin.group, roles={**pin.roles, node: MemberRole.LEARNER})


def remove(pin: Pin, node: NodeId, *, name: str) -> Pin:
    """Returns the pin without the node.

    Raises NotFound for a non-member, and SafetyRefused for the control group, which every node must replicate.
    """
    _require_role(pin, node, name)
    if pin.group == CONTROL_GROUP:
        raise SafetyRefused(
            "raft.control_everywhere",
            "every node must keep a replica of the control group",
            hint="run `dwctl raft member demote 0 NODE` to make it a learner instead",
        )
    return Pin(group=pin.group, roles={n: role for n, role in pin.roles.items() if n != node})


def _require_role(pin: Pin, node: NodeId, name: str) -> MemberRole:
    role = pin.roles.get(node)
    if role is None:
        raise NotFound(
            "raft.no_member",
            f"node {name} is not a member of group {pin.group}",
            hint=f"run `dwctl raft member list {pin.group}` to list the members",
        )
    return role


def check_membership_change(
    before: Configuration, after: Pin, *, reachable: frozenset[NodeId], force: bool
) -> tuple[str, ...]:
    """Checks that a membership change is safe, and returns warnings for the operator.

    Raises SafetyRefused if the group would lack a data voter or a reachable quorum. Without `force`, it also refuses a
    change after which the group would tolerate fewer failures.
    """
    voters = (*after.nodes_with_role(MemberRole.VOTER), *after.nodes_with_role(MemberRole.WITNESS))
    if not after.nodes_with_role(MemberRole.VOTER):
        raise SafetyRefused(
            "raft.last_voter",
            f"group {after.group} would have no voter that stores its data",
            hint="add or promote another node first",
        )
    answering = [node for node in voters if node in reachable]
    majority = len(voters) // 2 + 1
    if len(answering) < majority:
        raise SafetyRefused(
            "raft.quorum_at_risk",
            (
                f"group {after.group} would have {counted(len(voters), 'voter')}, of which "
                f"{counted(len(answering), 'is', 'are')} reachable; a quorum needs {majority}"
            ),
            hint="bring the voters back online; if they are permanently lost, see `dwctl cluster recover plan`",
        )
    old_tolerance, new_tolerance = (
        _count_tolerated_failures(len(before.voters())),
        _count_tolerated_failures(len(voters)),
    )
    if new_tolerance < old_tolerance and not force:
        raise SafetyRefused(
            "raft.fewer_losses",
            (
                f"group {after.group} would have {counted(len(voters), 'voter')}, and the failures it tolerates "
                f"would drop from {old_tolerance} to {new_tolerance}"
            ),
            hint="add a voter first, or pass --force",
        )
    if len(voters) % 2 == 0:
        return (f"{len(voters)} voters tolerate no more failures than {len(voters) - 1}; use an odd number",)
    return ()


def _count_tolerated_failures(voters: int) -> int:
    return (voters - 1) // 2


def parse_member_role(name: str) -> MemberRole:
    """Parses a lowercase role name. Raises InvalidArgument if it is unknown."""
    named_role = next((role for role in MemberRole if role.name.lower() == name), None)
    if named_role is None:
        known = ", ".join(role.name.lower() for role in MemberRole)
        raise InvalidArgument("raft.no_role", f"{name[:40]!r} is not a valid role", hint=f"use one of: {known}")
    return named_role

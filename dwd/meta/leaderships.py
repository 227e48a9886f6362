"""Reports the Raft groups that this node leads, and the nodes that could take over each one, for leader balancing."""

from typing import Protocol

from dwd.base.errors import NotFound
from dwd.base.ids import GroupId, NodeId
from dwd.meta.core.leaderships import Leading, LedGroup
from dwd.raft.core.types import MemberRole
from dwd.raft.host.clock_guard import ClockStatus
from dwd.raft.host.disk_latency import DiskStatus
from dwd.raft.status import GroupStatus

CONTACT_SECONDS = 3.0


class LeadingHost(Protocol):
    """The methods of `dwd.raft.host.host.Host` that leader balancing uses."""

    def groups(self) -> tuple[GroupId, ...]: ...

    def leads(self, group: GroupId) -> bool: ...

    def status(self, group: GroupId) -> GroupStatus: ...

    def clock(self) -> ClockStatus:
        """Returns the local clock's skew relative to the other voters."""
        ...

    def disk(self) -> DiskStatus:
        """Returns the log disk's latency, and whether it is too slow for this node to lead."""
        ...

    async def transfer(self, group: GroupId, to: NodeId | None, *, deadline: float) -> NodeId:
        """Transfers leadership to `to`, or to the best voter if None, and returns the new leader's node."""
        ...

    async def hand_over_vote(self, group: GroupId, to: NodeId, *, deadline: float) -> None:
        """Makes the learner on `to` the group's only voter and its leader."""
        ...


class Leaderships(Protocol):
    """Lists and transfers the Raft leaderships of any node, including this one. Methods raise RPC errors."""

    async def tell(self, node: NodeId, *, seconds: float) -> Leading:
        """Returns the groups that the node leads, and the eligible successors in each group."""
        ...

    async def hand_over(self, node: NodeId, group: GroupId, to: NodeId, *, seconds: float) -> None:
        """Transfers the group's leadership from `node` to `to`, and waits for it to complete."""
        ...

    async def hand_over_vote(self, node: NodeId, group: GroupId, to: NodeId, *, seconds: float) -> None:
        """Does the same where `node` is the only voter, and `to` is its metadata mirror. The two swap roles."""
        ...


def get_local_leaderships(host: LeadingHost) -> Leading:
    """Returns the groups that this node leads. It reads only memory, so idle groups stay in hibernation."""
    groups = []
    for group in host.groups():
        if not host.leads(group):
            continue
        try:
            groups.append(LedGroup(group=group, fit=_find_successors(host.status(group))))
        except NotFound:  # dropped meanwhile
            continue
    return Leading(groups=tuple(groups), reluctant=host.clock().off or host.disk().slow)


def _find_successors(status: GroupStatus) -> tuple[NodeId, ...]:
    """Returns the nodes that could take over the group's leadership.

    These are the other voters that store data, responded recently, are replicating, and have the leader's priority.
    There are none while a member catches up from a snapshot, which it would have to fetch again.
    """
    leader = status.configuration.find(status.replica)
    if leader is None or status.configuration.is_joint or status.quarantined is not None:
        return ()
    if status.is_sending_snapshot:
        return ()
    return tuple(
        peer.member.node
        for peer in status.members
        if peer.member.role is MemberRole.VOTER
        and peer.member.replica != status.replica
        and peer.member.priority == leader.priority
        and peer.state == "replicate"
        and peer.last_contact_seconds <= CONTACT_SECONDS
    )

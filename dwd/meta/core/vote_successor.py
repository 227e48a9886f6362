"""Decides whether a group's only voter may hand its vote to its metadata mirror."""

from dwd.base.ids import GroupId
from dwd.meta.core.control.queries import Topology
from dwd.meta.core.membership import compute_target_members
from dwd.raft.core.types import Configuration, Member
from dwd.raft.core.vote_handover import with_only_voter


def find_vote_successor(topology: Topology, group: GroupId, present: Configuration) -> Member | None:
    """Returns the learner that may become the group's only voter, whether or not it is running.

    Returns None unless the group has one voter, and the membership worker would leave the vote with the learner. It
    would not if the members are pinned, if the shard is being split or merged, or if the learner's node is drained.
    Raises Corrupt if the pinned members cannot be read.
    """
    voters = present.voters()
    if len(voters) != 1 or present.is_joint:
        return None
    for member in present.members:
        if member is not voters[0] and member.priority:
            wanted = compute_target_members(topology, group, with_only_voter(present, member.replica))
            if wanted.voting_nodes == (member.node,):
                return member
    return None

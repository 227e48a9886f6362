"""Finds the live nodes of a large Raft group, and chooses the nodes to compare clocks and disk latency with.

The learners of a large group forward the log through a tree (`dwd.raft.core.relay`), so most nodes never talk to each
other directly. The forwarded messages show which nodes are alive.
"""

from bisect import bisect_right
from collections.abc import Iterator, Sequence

from dwd.base.ids import NodeId
from dwd.raft.core.messages import Heartbeat, HeartbeatReply
from dwd.raft.core.types import NO_REPLICA
from dwd.raft.host.leadership import NO_NODE
from dwd.raft.host.replica import Replica
from dwd.raft.transport import Parcel

NEIGHBOURS = 4
"""How many members a learner in a large group compares its clock and disk latency with.

The value matches the number of peers that each voter has in a group of five.
"""


def iter_reported_nodes(replica: Replica, parcels: Sequence[Parcel]) -> Iterator[NodeId]:
    """Yields the nodes that these relayed messages report as alive: the leader and downstream learners."""
    for parcel in parcels:
        if isinstance(parcel, Heartbeat) and parcel.leader != NO_REPLICA:
            named = [parcel.leader]
        elif isinstance(parcel, HeartbeatReply):
            named = [learner for learner, _ in parcel.below]
        else:
            continue
        yield from (node for node in map(replica.node_of, named) if node != NO_NODE)


def list_comparison_nodes(replica: Replica) -> list[NodeId]:
    """Returns the group's nodes with which this node compares its clock and disk.

    These are normally the voters. A learner in a tree uses the next members by ID, to avoid overloading the voters.
    """
    _, configuration = replica.configurations[-1]
    if not replica.core.is_relay_tree_learner:
        return [member.node for member in configuration.voters()]
    members = configuration.members
    after = bisect_right(members, replica.id, key=lambda member: member.replica)
    return [members[(after + step) % len(members)].node for step in range(min(NEIGHBOURS, len(members)))]

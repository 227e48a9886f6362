"""Tracks which node hosts each replica of a Raft group, and sends messages to those nodes.

The nodes are learned from the group's configuration and from the senders of incoming messages.
"""

from collections.abc import Sequence

from dwd.base.ids import GroupId, NodeId, ReplicaId
from dwd.raft.core.messages import Message
from dwd.raft.core.types import Configuration
from dwd.raft.host.leadership import NO_NODE
from dwd.raft.transport import Absence, Absent, Parcel, Transport


class Routes:
    """One replica's routing table."""

    def __init__(self, group: GroupId, transport: Transport) -> None:
        self._group = group
        self._transport = transport
        self._nodes: dict[ReplicaId, NodeId] = {}

    def add_members(self, configuration: Configuration) -> None:
        for member in configuration.members:
            self._nodes[member.replica] = member.node

    def record_route(self, replica: ReplicaId, node: NodeId) -> None:
        self._nodes[replica] = node

    def node_of(self, replica: ReplicaId) -> NodeId:
        """Returns the replica's node, or 0 if it is unknown."""
        return self._nodes.get(replica, NO_NODE)

    def send(self, messages: Sequence[Message]) -> None:
        by_node: dict[NodeId, list[Message]] = {}
        for message in messages:
            node = self._nodes.get(message.target)
            if node is not None:
                by_node.setdefault(node, []).append(message)
        for node, parcels in by_node.items():
            self._transport.send(node, self._group, parcels)

    def reply_absent(self, node: NodeId, parcel: Parcel) -> None:
        """Sends an `Absent` message, which tells the sender of `parcel` that the addressed replica is not on this node.

        Sends nothing if `parcel` is itself an `Absent` message.
        """
        if not isinstance(parcel, Absent):
            absent = Absent(source=parcel.target, target=parcel.source, reason=Absence.UNKNOWN)
            self._transport.send(node, self._group, [absent])

"""Tracks which node leads a Raft group, and notifies subscribers when the leader or the term changes."""

from collections.abc import Callable

from dwd.base.frozen import frozen
from dwd.base.ids import NodeId, Term

LeadershipCallback = Callable[[NodeId, Term, bool], None]
"""Receives the leader's node (0 if unknown), the term, and whether this node is the leader."""

NO_NODE = NodeId(0)


@frozen
class Election:
    """An election that this node won. `former` is the previous leader, or NO_NODE if unknown."""

    term: Term
    former: NodeId


class Leadership:
    """This node's view of a group's leader.

    The view outlives the local replica. While there is no local replica, the leader is reported as node 0.
    """

    def __init__(self, node: NodeId) -> None:
        self._self = node
        self._callbacks: list[LeadershipCallback] = []
        self.node = NO_NODE
        self.term = Term(0)
        self.won: Election | None = None
        """The latest election that this node won, until `take_elections` collects it."""
        self._last_known = NO_NODE

    def watch(self, callback: LeadershipCallback) -> Callable[[], None]:
        self._callbacks.append(callback)
        callback(self.node, self.term, self.node == self._self)

        def unwatch() -> None:
            if callback in self._callbacks:
                self._callbacks.remove(callback)

        return unwatch

    def set_leader(self, node: NodeId, term: Term) -> bool:
        """Notifies watchers if the leader or term changed, and returns whether it did."""
        if (node, term) == (self.node, self.term):
            return False
        self.node, self.term = node, term
        if node == self._self:
            self.won = Election(term=term, former=self._last_known)
        self._last_known = node or self._last_known
        for callback in tuple(self._callbacks):
            callback(node, term, node == self._self)
        return True

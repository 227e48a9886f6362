"""Tells this node's network listeners whether to accept clients, and counts the requests that they still serve.

The listeners stop accepting clients when the node is failed over or is stopping.
"""

from collections.abc import Callable

from dwd.base.admission import Admission
from dwd.base.ids import NodeId
from dwd.meta.core.absences import AbsenceKind, list_absences
from dwd.meta.core.control.queries import Topology


class ListenerState:
    """Tracks whether this node's listeners accept client requests.

    Every request checks this, so the result is cached until the cluster topology changes.
    """

    def __init__(self, node: NodeId, topology: Callable[[], Topology | None]) -> None:
        self._node, self._topology = node, topology
        self._seen: Topology | None = None
        self._admission = Admission.OPEN
        self._stopping: Admission | None = None
        self._counters: list[Callable[[], int]] = []

    def admission(self) -> Admission:
        """Returns whether the listeners are open, closing or closed to clients.

        While this node has no copy of the cluster topology, the last known failover state applies.
        """
        topology = self._topology()
        if topology is not None and topology is not self._seen:
            own = list_absences(topology, AbsenceKind.FAILOVER).get(self._node)
            self._admission = (
                Admission.OPEN if own is None else Admission.CLOSED if own.notice.closed else Admission.CLOSING
            )
            self._seen = topology
        return self._admission if self._admission is Admission.CLOSED else self._stopping or self._admission

    def set_stop_admission(self, admission: Admission) -> None:
        """Records that the daemon is stopping, and sets whether the listeners still accept clients meanwhile."""
        self._stopping = admission

    def get_stop_admission(self) -> Admission | None:
        return self._stopping

    def why_not_ready(self) -> str:
        """Returns why the node is not ready, or an empty string.

        Load balancers learn of a failover or shutdown from this check.
        """
        if self._stopping is not None:
            return "this node is stopping"
        if self.admission() is Admission.OPEN:
            return ""
        return "this node is failed over; run `dwctl failover node NODE --return` to fail back"

    def add_request_counter(self, requests: Callable[[], int]) -> None:
        """Adds a listener's count of requests in progress."""
        self._counters.append(requests)

    def count_requests(self) -> int:
        return sum(counter() for counter in self._counters)

"""Marks nodes as up or down in the control group, which is the Raft group for cluster-wide state.

The decision depends on when that group's leader last heard from each node.
"""

from dwd.base.clock import Clock
from dwd.base.ids import CONTROL_GROUP, NodeId
from dwd.meta.client import MetaClient
from dwd.meta.core.control.commands import SetNodeLiveness
from dwd.meta.core.control.rows import Liveness
from dwd.meta.local import Consensus
from dwd.runtime.worker import UNTIL_CHANGE, Progress

DOWN_SECONDS = 5.0
"""How long a node may go without contact before it is marked DOWN.

A new leader also waits this long before marking any node down.
"""
UP_SECONDS = 2.0
PROPOSE_SECONDS = 5.0


class LivenessWorker:
    """Marks nodes as up or down.

    A new node sends no messages until it is a member of the control group, so it is not marked down before then.
    A node that has devices is not new: a recovery from quorum loss has taken it out of the group.
    """

    name = "meta.liveness"
    idle_seconds = 0.5

    def __init__(self, *, node: NodeId, client: MetaClient, host: Consensus, clock: Clock) -> None:
        self._node = node
        self._client = client
        self._host = host
        self._clock = clock
        self._leading_since: float | None = None

    @property
    def quiet_seconds(self) -> float:
        """The time until a node could first be marked as down. The leader sleeps for this long."""
        if self._leading_since is None:
            return UNTIL_CHANGE
        nodes = self._client.view.topology().nodes
        return DOWN_SECONDS - max((self._host.last_contact(row.node) for row in nodes), default=0.0)

    async def work(self) -> Progress:
        """On the control group's leader, marks nodes as up or down."""
        now = self._clock.monotonic()
        if not self._client.leads(CONTROL_GROUP):
            self._leading_since = None
            return Progress.IDLE
        if self._leading_since is None:
            self._leading_since = now
        for command in self._find_liveness_changes(judging=now - self._leading_since >= DOWN_SECONDS):
            await self._client.control(command, deadline=now + PROPOSE_SECONDS)
        return Progress.IDLE

    def _find_liveness_changes(self, *, judging: bool) -> list[SetNodeLiveness]:
        topology = self._client.view.topology()
        expected = {m.node for m in self._host.status(CONTROL_GROUP).configuration.members}
        expected.update(device.node for device in topology.devices)
        commands: list[SetNodeLiveness] = []
        for row in topology.nodes:
            silence = 0.0 if row.node == self._node else self._host.last_contact(row.node)
            if row.liveness is Liveness.DOWN and silence <= UP_SECONDS:
                commands.append(SetNodeLiveness(node=row.node, liveness=Liveness.UP))
            if row.liveness is Liveness.UP and judging and row.node in expected and silence > DOWN_SECONDS:
                commands.append(SetNodeLiveness(node=row.node, liveness=Liveness.DOWN))
        return commands

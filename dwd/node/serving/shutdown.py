"""Shuts a node down gracefully, so that no request fails.

1. /health/ready starts to fail.
2. The node hands its Raft leaderships to other nodes, while load balancers notice that it is not ready. The voter of
   two nodes hands over its votes too.
3. The listeners close, and their connections drain. By now, requests go to leaders on other nodes.
4. Everything else stops. Until this step, the node still votes and serves fragments.
"""

import asyncio

from dwd.base.admission import FAILED_DRAIN_SECONDS, Admission
from dwd.cluster.failover.listener_state import ListenerState
from dwd.meta.quorum_watch import wait_for_quorum_loss
from dwd.meta.vote_handover import hand_over_votes
from dwd.node.context import NodeContext
from dwd.node.metadata import Metadata
from dwd.runtime.tasks import Tasks


class GracefulShutdown:
    """Sequences a node's shutdown. `begin` runs first, and the listeners then share the remaining time."""

    def __init__(self, node_context: NodeContext, metadata: Metadata, state: ListenerState, tasks: Tasks) -> None:
        self._times, self._clock = node_context.settings.stop, node_context.clock
        self._metadata, self._listener_state, self._tasks = metadata, state, tasks
        self._hand_over_seconds = node_context.settings.raft.hand_over_seconds
        self._drain_deadline = float("-inf")

    async def begin(self, *, failed: bool) -> None:
        """Starts the shutdown, and returns when the listeners may close."""
        if failed:
            self._listener_state.set_stop_admission(Admission.CLOSED)
            self._metadata.begin_shutdown()
            self._drain_deadline = self._clock.monotonic() + FAILED_DRAIN_SECONDS
            return
        self._listener_state.set_stop_admission(Admission.CLOSING)
        _ = self._tasks.spawn(self._shut_down_on_quorum_loss(), name="quorum watch")
        _ = await asyncio.gather(self._hand_over(), asyncio.sleep(self._times.notice_seconds))
        self._drain_deadline = self._clock.monotonic() + self._times.drain_seconds

    def seconds_left(self) -> float:
        """Returns how long requests in progress may still take."""
        return max(0.0, self._drain_deadline - self._clock.monotonic())

    async def _hand_over(self) -> None:
        host = self._metadata.host
        await host.drain_leaderships()
        await hand_over_votes(host, self._metadata.client.view, self._clock, seconds=self._hand_over_seconds)

    async def _shut_down_on_quorum_loss(self) -> None:
        await wait_for_quorum_loss(self._metadata.client, self._clock)
        self._metadata.begin_shutdown(0.0)

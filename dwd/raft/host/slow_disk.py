"""Moves Raft leadership off a node whose log disk is slow, or whose network links are poor.

A slow leader delays every request, while a quorum can commit without a slow follower. Until its disk recovers, the node
also waits longer than other nodes before it starts an election.

To detect a slow disk, nodes send each other their write latencies once a second, in `Pace` messages.
"""

from collections.abc import Awaitable, Callable

import structlog

from dwd.base.clock import Clock
from dwd.base.errors import DwError
from dwd.base.ids import GroupId, NodeId
from dwd.raft.core.types import Role
from dwd.raft.host.disk_latency import DiskLatency
from dwd.raft.host.engine import Engine
from dwd.raft.host.relays import list_comparison_nodes
from dwd.raft.telemetry import DISK_SLOW, HANDED_OVER, SYNC_P99_SECONDS
from dwd.raft.transport import NODES, Pace, Transport

TRANSFER_SECONDS = 2.0
AGAIN_SECONDS = 10.0
"""How long a node with a slow disk waits before it retries a leadership transfer."""
POOR_LINKS_SECONDS = 20.0
SENDING_SYNC_SECONDS_MAX = 3.0
"""The log write latency up to which a leader keeps a group whose snapshot it is sending.

Copying a database slows any disk. If that moved the leadership, every leader in turn would start a copy and give it up.
"""

_log = structlog.get_logger("dwd.raft")


class SlowDisk:
    """Reacts to a slow log disk. `transfer(group, deadline)` must move leadership to another voter."""

    def __init__(
        self,
        *,
        node: NodeId,
        pace: DiskLatency,
        clock: Clock,
        engine: Engine,
        transport: Transport,
        transfer: Callable[[GroupId, float], Awaitable[object]],
        is_sending_snapshot: Callable[[GroupId], bool] = lambda _group: False,
    ) -> None:
        self._is_sending_snapshot = is_sending_snapshot
        self._node = node
        self._pace = pace
        self._clock = clock
        self._engine = engine
        self._transport = transport
        self._transfer = transfer
        self._gauges = (
            DISK_SLOW.watch(lambda: float(pace.slow)),
            SYNC_P99_SECONDS.watch(lambda: pace.sync_seconds(clock.monotonic()) or 0.0),
        )
        self._not_before: dict[GroupId, float] = {}
        self._poor_links_until = float("-inf")

    def report_poor_links(self) -> None:
        """Moves leaderships off this node and avoids new ones for POOR_LINKS_SECONDS, as for a slow disk."""
        self._poor_links_until = self._clock.monotonic() + POOR_LINKS_SECONDS
        self._transfer_leaderships(self._clock.monotonic())

    def has_poor_links(self) -> bool:
        return self._clock.monotonic() < self._poor_links_until

    def check_latency(self, now: float) -> None:
        """Sends the disk's latency to peers, and transfers leaderships if the disk is slow or the links are poor.

        Call this once a second.
        """
        seconds = self._pace.sync_seconds(now)
        if seconds is not None:
            for node in self._list_peers():
                self._transport.send(node, NODES, [Pace(sync_us=int(seconds * 1_000_000))])
        if self._pace.update_status(now):
            rounded = None if seconds is None else round(seconds, 3)
            if self._pace.slow:
                _log.warning("log disk is slow", sync_p99_seconds=rounded, hint="measure it with `dwctl debug perf`")
            else:
                _log.info("log disk is no longer slow", sync_p99_seconds=rounded)
            self._not_before.clear()
        if self._pace.slow or self.has_poor_links():
            self._transfer_leaderships(now)

    def close(self) -> None:
        for unwatch in self._gauges:
            unwatch()

    def _list_peers(self) -> set[NodeId]:
        nodes: set[NodeId] = set()
        for replica in self._engine.replicas.values():
            if not replica.dormant:
                nodes.update(list_comparison_nodes(replica))
        return nodes - {self._node}

    def _transfer_leaderships(self, now: float) -> None:
        """Starts a leadership transfer for each group that this node leads.

        Hibernating groups write nothing, so they are not transferred until they wake.
        """
        for group, replica in self._engine.replicas.items():
            if replica.dormant or replica.soft.role is not Role.LEADER or self._not_before.get(group, now) > now:
                continue
            if len(replica.configurations[-1][1].voters()) > 1 and not self._must_finish_snapshot(group, now):
                self._not_before[group] = now + (AGAIN_SECONDS if self._pace.slow else TRANSFER_SECONDS)
                self._engine.spawn(group, self._transfer_leadership(group), name="slow-disk")

    def _must_finish_snapshot(self, group: GroupId, now: float) -> bool:
        if self.has_poor_links() or not self._is_sending_snapshot(group):
            return False
        return (self._pace.sync_seconds(now) or 0.0) < SENDING_SYNC_SECONDS_MAX

    async def _transfer_leadership(self, group: GroupId) -> None:
        reason = "slow disk" if self._pace.slow else "poor links"
        try:
            await self._transfer(group, self._clock.monotonic() + TRANSFER_SECONDS)
        except DwError as error:
            _log.info("leadership transfer failed", group=group, reason=reason, error=error.message)
        else:
            HANDED_OVER.add(1, reason=reason)
            _log.info("leadership transferred", group=group, reason=reason)

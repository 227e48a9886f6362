"""Defines the services that a Raft replica gets from its host, which runs all replicas of a node.

It also defines the rate-limited log of rejected messages, which is one of those services.
"""

from collections.abc import Callable, Coroutine
from typing import Any, Protocol

import structlog

from dwd.base.clock import Clock
from dwd.base.frozen import frozen
from dwd.base.ids import GroupId, NodeId, ReplicaId, hex_id
from dwd.raft.core.messages import SnapshotOffer
from dwd.raft.host.clock_guard import ClockGuard
from dwd.raft.host.disk_latency import DiskLatency
from dwd.raft.host.persister import Persister
from dwd.raft.options import HostOptions
from dwd.raft.ports import LogStore
from dwd.raft.telemetry import REFUSED
from dwd.raft.transport import Nap, NapReply, Transport

_log = structlog.get_logger("dwd.raft")

LOG_SECONDS = 60.0
WRONG_NODE = "wrong_node"
NO_REPLICA_HERE = "no_replica_here"


class RejectionLog:
    """Counts rejected messages, and logs each kind at most once a minute.

    A peer that sends invalid or forged messages may send many. They must not flood the log or its disk.

    Each host has one instance. Memory use is bounded, because the rejection reasons are a small fixed set.
    """

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._next_log_at: dict[str, float] = {}
        self._unlogged: dict[str, int] = {}

    def record_rejection(self, reason: str, *, group: GroupId, source: ReplicaId, node: NodeId, count: int = 1) -> None:
        REFUSED.add(count, reason=reason)
        unlogged = self._unlogged[reason] = self._unlogged.get(reason, 0) + count
        now = self._clock.monotonic()
        if now < self._next_log_at.get(reason, now):
            return
        self._next_log_at[reason] = now + LOG_SECONDS
        self._unlogged[reason] = 0
        _log.warning(
            "messages rejected",
            reason=reason,
            count=unlogged,
            group=group,
            source=source,
            from_node=hex_id(node),
            hint="if it lasts after members have changed, see `dwctl raft status`",
        )


class Spawn(Protocol):
    """Starts background work for a group. An error stops the group on this node, and StorageFailed stops the node."""

    def __call__(self, group: GroupId, work: Coroutine[Any, Any, None], *, name: str) -> None: ...


@frozen
class HostContext:
    node: NodeId
    boot: int
    """A random number that distinguishes this run of the process from earlier ones."""
    clock: Clock
    guard: ClockGuard
    """Supplies log timestamps, and prevents leading while the clock is skewed."""
    pace: DiskLatency
    """The latency of the log disk. Replicas on a slow disk campaign late."""
    departing: Callable[[], bool]
    """Whether this node is about to stop, and so accepts no leadership."""
    standing_back: Callable[[], bool]
    """Whether this node should avoid leading. Its replicas then campaign late, as they do on a slow disk.

    This is the case while a failover has closed the node to clients, or while its network links are poor.
    """
    options: HostOptions
    rejections: RejectionLog
    log: LogStore
    persister: Persister
    transport: Transport
    spawn: Spawn
    nap: Callable[[GroupId, NodeId, Nap | NapReply], None]
    """Handles a request to hibernate an idle group, or the reply to one (`dwd.raft.host.hibernation`)."""
    stir: Callable[[GroupId], None]
    """Schedules the group for the next iteration of the host's main loop (`dwd.raft.host.engine`)."""
    fail: Callable[[GroupId, BaseException], None]
    """Stops the group's broken replica on this node."""
    fetch_snapshot: Callable[[GroupId, SnapshotOffer], None]
    """Starts or replaces the transfer of an offered snapshot. The replica is notified when it ends."""

"""Holds everything that a replica needs from its host."""

from __future__ import annotations

from collections.abc import Callable, Coroutine
from typing import Any, Protocol

from dwd.base.clock import Clock
from dwd.base.frozen import frozen
from dwd.base.ids import GroupId, NodeId
from dwd.raft.core.messages import SnapshotOffer
from dwd.raft.host.clock_guard import ClockGuard
from dwd.raft.host.disk_latency import DiskLatency
from dwd.raft.host.persister import Persister
from dwd.raft.host.rejections import RejectionLog
from dwd.raft.options import HostOptions
from dwd.raft.ports import LogStore
from dwd.raft.transport import Nap, NapReply, Transport


class Spawn(Protocol):
    """Starts background work for a group. An error stops the group on this node, and StorageFailed stops the node."""

    def __call__(self, group: GroupId, work: Coroutine[Any, Any, None], *, name: str) -> None: ...


@frozen
class HostContext:
    node: NodeId
    boot: int
    """Random bits that tell this run from earlier ones."""
    clock: Clock
    guard: ClockGuard
    """What time goes into the log, and whether a wrong clock keeps this node from leading."""
    pace: DiskLatency
    """The latency of the log disk. Replicas on a slow disk campaign late."""
    departing: Callable[[], bool]
    """Whether this node is about to stop, and so accepts no leadership."""
    standing_back: Callable[[], bool]
    """Whether this node is failed over. Its replicas then campaign late, as on a slow disk."""
    options: HostOptions
    rejections: RejectionLog
    log: LogStore
    persister: Persister
    transport: Transport
    spawn: Spawn
    nap: Callable[[GroupId, NodeId, Nap | NapReply], None]
    """Handles a request to quiesce, or the reply to one (`dwd.raft.host.hibernation`)."""
    stir: Callable[[GroupId], None]
    """Schedules the group for the engine's next turn."""
    fail: Callable[[GroupId, BaseException], None]
    """Stops the group's broken replica on this node."""
    fetch_snapshot: Callable[[GroupId, SnapshotOffer], None]
    """Starts or replaces the transfer of an offered snapshot. The replica is notified when it ends."""

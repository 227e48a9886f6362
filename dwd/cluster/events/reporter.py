"""Sends this node's events to the control Raft group, one at a time. That group stores the cluster's event log.

Invariant: all nodes together send at most about EVENTS_PER_SECOND events per second, however much happens. Each node
pauses between events, in proportion to the number of nodes. During the pause, each event source aggregates what it
observes. The memory for this is bounded by the number of Raft groups.
Hazard: events that a node has not sent yet are lost when the node stops.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable
from typing import Protocol

from dwd.base import subjects
from dwd.base.clock import Clock
from dwd.base.ids import NodeId
from dwd.base.version import VERSION
from dwd.blocks.healing.context import HealContext
from dwd.cluster.events.elections import Elections, ElectionSource
from dwd.cluster.events.repairs import Repairs
from dwd.meta.client import MetaClient
from dwd.meta.core.control.events.commands import RecordEvent
from dwd.meta.core.control.queries import Topology
from dwd.meta.events import Proposing, record
from dwd.runtime.worker import UNTIL_CHANGE, Progress

EVENTS_PER_SECOND = 20
PAUSE_SECONDS_MIN = 1.0
PROPOSE_SECONDS = 5.0


class Source(Protocol):
    """Produces one kind of event that a node observes. Times are monotonic seconds."""

    def look(self, now: float) -> None:
        """Records what happened since the last call."""
        ...

    def take(self, now: float, topology: Topology) -> RecordEvent | None:
        """Removes and returns an event that is due. The event has a deduplication key, since it may be sent again."""
        ...


class Reporter:
    """The worker that polls the sources in turn and sends their events."""

    name = "events.report"
    quiet_seconds = UNTIL_CHANGE

    def __init__(
        self, *, sources: Iterable[Source], meta: Proposing, topology: Callable[[], Topology], clock: Clock
    ) -> None:
        self._sources = deque(sources)
        self._meta, self._topology, self._clock = meta, topology, clock
        self._unsent: RecordEvent | None = None
        self.idle_seconds = PAUSE_SECONDS_MIN

    async def work(self) -> Progress:
        """Polls the event sources, and records at most one event in the cluster's event log."""
        now, topology = self._clock.monotonic(), self._topology()
        self.idle_seconds = max(PAUSE_SECONDS_MIN, len(topology.nodes) / EVENTS_PER_SECOND)
        for source in self._sources:
            source.look(now)
        for _ in range(len(self._sources)):
            if self._unsent is None:
                self._unsent = self._sources[0].take(now, topology)
                self._sources.rotate(-1)  # a busy source starves no other
        if self._unsent is not None:
            await record(self._meta, self._unsent, deadline=now + PROPOSE_SECONDS)
            self._unsent = None
        return Progress.IDLE


class Start:
    """The `Source` of the "node.started" event. `boot` uniquely identifies this start of the node."""

    def __init__(self, *, node: NodeId, version: str, boot: int) -> None:
        self._node, self._version, self._boot = node, version, boot
        self._reported = False

    def look(self, now: float) -> None:
        """Does nothing, because this source has no observations to collect."""

    def take(self, now: float, topology: Topology) -> RecordEvent | None:  # noqa: ARG002 - it is due at once
        """Returns the "node.started" event once, as soon as the topology includes this node."""
        row = None if self._reported else topology.node(self._node)
        if row is None:
            return None
        self._reported = True
        return RecordEvent(
            kind="node.started",
            text=f"{row.name} started dwd {self._version}",
            about=(subjects.node(row.name),),
            key=f"start/{self._node}/{self._boot}",
        )


def build_event_reporter(
    node: NodeId, meta: MetaClient, host: ElectionSource, healing: HealContext, clock: Clock
) -> Reporter:
    boot = meta.random_id()
    sources = (
        Start(node=node, version=VERSION, boot=boot),
        Elections(node=node, host=host),
        Repairs(node=node, untold=healing.worker.healed.untold, waiting=lambda: len(healing.queue), boot=boot),
    )
    return Reporter(sources=sources, meta=meta, topology=meta.view.topology, clock=clock)

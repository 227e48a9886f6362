"""Sends this node's events to the control Raft group, one at a time. That group stores the cluster's event log.

Invariant: all nodes together send at most about EVENTS_PER_SECOND events per second, however much happens. Each node
pauses between events, in proportion to the number of nodes. During the pause, each event source aggregates what it
observes. The memory for this is bounded by the number of Raft groups.
Hazard: events that a node has not sent yet are lost when the node stops.

One source reports the Raft elections that this node won. All groups taken over from the same node share one event. When
a leader fails, its successor is elected before the control Raft group marks the failed node as down. The event
therefore waits until the old leader is marked down or responds again. This way, the event log shows a node's failure
before the elections that it caused.

Another source reports a series of block repairs (a run) as two events, one at its start and one at its end. A run ends
when the repair queue is empty and no block was repaired for QUIET_SECONDS. A run of fewer than BULK_BLOCKS blocks
produces no events. It appears only in the repair log (`dwctl heal list`), which lists every block.
"""

from collections import Counter, deque
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Protocol

from dwd.base import subjects
from dwd.base.clock import Clock
from dwd.base.ids import AUDIT_GROUP, CONTROL_GROUP, GroupId, NodeId, Term, group_kind, hex_id
from dwd.base.units import format_duration
from dwd.base.version import VERSION
from dwd.blocks.healing.context import HealContext
from dwd.blocks.healing.core.needs import Cause as Need
from dwd.meta.client import MetaClient
from dwd.meta.core.absences import AbsenceKind, list_absences
from dwd.meta.core.control.events.commands import Cause, RecordEvent
from dwd.meta.core.control.queries import Topology
from dwd.meta.core.control.rows import Liveness, NodeRow, NodeStanding
from dwd.meta.events import Proposing, record
from dwd.raft.host.leadership import NO_NODE, Election
from dwd.runtime.worker import UNTIL_CHANGE, Progress

EVENTS_PER_SECOND = 20
PAUSE_SECONDS_MIN = 1.0
PROPOSE_SECONDS = 5.0
GATHER_SECONDS = 3.0
"""The period within which elections are combined into one event."""
PATIENCE_SECONDS = 12.0
"""The longest time that an event waits for the old leader to be marked down or to respond.

The control group marks an unresponsive node down sooner than this, even if its own leader has just changed.
"""
HEARD_SECONDS = 1.5
GROUPS_MAX = 1_000
"""The maximum number of groups in one event."""
GROUPS_NAMED_MAX = 4
RECENT_MS = 120_000
HAND_OVERS = ("failover.began", "failover.relieved")
"""The kinds of events after which a node transfers its leaderships to other nodes."""
ARRIVALS = ("node.joined", "node.up", "failover.ended")
"""The kinds of events after which a node receives leaderships."""
BULK_BLOCKS = 16
QUIET_SECONDS = 10.0
RETURN_MS = 3_600_000
_RETURN = Cause(kinds=("node.up", "device.recovered", "device.added"), within_ms=RETURN_MS)
_NEEDS = {
    Need.MISSING: ("rebuild missing fragments", (_RETURN,)),
    Need.DEAD: ("rebuild data from failed devices", (Cause(kinds=("device.lost", "device.failed", "node.down")),)),
    Need.LOAN: ("move fragments back to their assigned devices", (_RETURN,)),
    Need.WEAKER: ("restore full redundancy of blocks stored on too few devices", (_RETURN,)),
    Need.MOVE: ("move blocks to their new devices", (Cause(kinds=("layout.applied",)),)),
}
"""For each kind of repair, its description and its possible causes."""


class Source(Protocol):
    """Produces one kind of event that a node observes. Times are monotonic seconds."""

    def look(self, now: float) -> None:
        """Records what happened since the last call."""
        ...

    def take(self, now: float, topology: Topology) -> RecordEvent | None:
        """Removes and returns an event that is due. The event has a deduplication key, since it may be sent again."""
        ...


class ElectionSource(Protocol):
    """The methods of `dwd.raft.host.host.Host` that election reporting uses."""

    def take_elections(self) -> Mapping[GroupId, Election]: ...

    def last_contact(self, node: NodeId) -> float: ...


@dataclass(slots=True, kw_only=True)
class _Takeover:
    """The groups that were taken over from one node and have not been reported yet."""

    since: float
    terms: dict[GroupId, Term] = field(default_factory=dict)


@dataclass(slots=True, kw_only=True)
class _Run:
    began: float
    last: float
    """When a block was last repaired."""
    needs: Counter[Need] = field(default_factory=Counter)
    groups: set[GroupId] = field(default_factory=set)
    kind: str = ""
    """Empty until the start is reported, and then "repair" or "rebalance"."""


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


class Elections:
    """The event `Source` for elections that this node wins."""

    def __init__(self, *, node: NodeId, host: ElectionSource) -> None:
        self._node, self._host = node, host
        self._won: dict[NodeId, _Takeover] = {}

    def look(self, now: float) -> None:
        """Collects the elections won since the last call."""
        for group, election in self._host.take_elections().items():
            self._won.setdefault(election.former, _Takeover(since=now)).terms[group] = election.term

    def take(self, now: float, topology: Topology) -> RecordEvent | None:
        """Removes and returns one event for the groups taken over from one node, or None if no event is due."""
        own = topology.node(self._node)
        former = next((node for node, won in self._won.items() if self._is_due(node, now - won.since, topology)), None)
        if own is None or former is None:
            return None
        won = self._won.pop(former)
        groups = sorted(won.terms)[:GROUPS_MAX]
        key = f"election/{groups[0]}/{won.terms[groups[0]]}"
        for group in groups:
            del won.terms[group]
        if won.terms:
            self._won[former] = won
        about = [subjects.node(own.name)]
        text = f"{own.name} was {'reelected' if former == own.node else 'elected'} leader of {_format_groups(groups)}"
        causes: tuple[Cause, ...] = ()
        if former == NO_NODE:
            causes = (
                Cause(about=subjects.group(groups[0]), kinds=("shard.split", "shard.merged"), within_ms=RECENT_MS),
                Cause(about=about[0], kinds=("node.started",), within_ms=RECENT_MS),
            )
        elif former != own.node:
            row = topology.node(former)
            name = hex_id(former) if row is None else row.name
            text = f"{own.name} took over {_format_groups(groups)} from {name}"
            about.append(subjects.node(name))
            is_relieved = any(
                former in list_absences(topology, kind) for kind in (AbsenceKind.FAILOVER, AbsenceKind.RELIEF)
            )
            causes = () if row is None else _list_causes(row, own, groups, is_relieved=is_relieved)
        about += map(subjects.group, groups)
        return RecordEvent(kind="group.elected", text=text, about=tuple(about), causes=causes, key=key)

    def _is_due(self, former: NodeId, waited: float, topology: Topology) -> bool:
        row = topology.node(former)
        settled = row is None or row.liveness is Liveness.DOWN or self._host.last_contact(former) <= HEARD_SECONDS
        return waited >= (GATHER_SECONDS if settled else PATIENCE_SECONDS)


class Repairs:
    """The event `Source` for repairs. It consumes `untold`, the counts of unreported repairs.

    `waiting` returns the number of blocks that are still queued.
    """

    def __init__(
        self, *, node: NodeId, untold: Counter[tuple[Need, GroupId]], waiting: Callable[[], int], boot: int
    ) -> None:
        self._node, self._untold, self._waiting, self._boot = node, untold, waiting, boot
        self._run: _Run | None = None
        self._event_count = 0

    def look(self, now: float) -> None:
        """Adds the repairs since the last call to the current run."""
        for (need, group), blocks in (+self._untold).items():
            self._run = self._run or _Run(began=now, last=now)
            self._run.last = now
            self._run.needs[need] += blocks
            self._run.groups.add(group)
        self._untold.clear()

    def take(self, now: float, topology: Topology) -> RecordEvent | None:
        """Returns the event for the start or end of a run of repairs, or None if neither is due."""
        run, row = self._run, topology.node(self._node)
        if run is None or row is None:
            return None
        node, blocks = subjects.node(row.name), run.needs.total()
        if not run.kind and blocks >= BULK_BLOCKS:
            need = run.needs.most_common(1)[0][0]
            run.kind = "rebalance" if need is Need.MOVE else "repair"
            words, causes = _NEEDS[need]
            return self._build_event(run, "began", f"{row.name} started to {words}", node, causes)
        if now - run.last < QUIET_SECONDS or self._waiting():
            return None
        self._run = None
        if not run.kind:
            return None
        moved = run.needs[Need.MOVE]
        done = " and ".join(f"{verb} {n:,}" for verb, n in (("repaired", blocks - moved), ("moved", moved)) if n)
        unit = "block" if (moved or blocks) == 1 else "blocks"  # agrees with the last number
        text = f"{row.name} {done} {unit} in about {format_duration(max(1.0, run.last - run.began))}"
        return self._build_event(run, "ended", text, node, (Cause(about=node, kinds=(f"{run.kind}.began",)),))

    def _build_event(self, run: _Run, what: str, text: str, node: str, causes: tuple[Cause, ...]) -> RecordEvent:
        self._event_count += 1
        return RecordEvent(
            kind=f"{run.kind}.{what}",
            text=text,
            about=(node, *map(subjects.group, sorted(run.groups)[:GROUPS_MAX])),
            causes=causes,
            key=f"repair/{self._node}/{self._boot}/{self._event_count}",
        )


def _list_causes(former: NodeRow, own: NodeRow, groups: Sequence[GroupId], *, is_relieved: bool) -> tuple[Cause, ...]:
    """Returns the possible causes of the leader change, the most likely first."""
    node = subjects.node(former.name)
    causes = [Cause(about=node, kinds=("node.down",))] if former.liveness is Liveness.DOWN else []
    if is_relieved:
        causes.insert(0, Cause(about=node, kinds=HAND_OVERS))
    if len(groups) == 1:
        causes.append(Cause(about=subjects.group(groups[0]), kinds=("job.started",), within_ms=RECENT_MS))
    if former.standing is not NodeStanding.ACTIVE:
        causes.append(Cause(about=node, kinds=("node.draining",)))
    causes.append(Cause(about=subjects.node(own.name), kinds=ARRIVALS, within_ms=RECENT_MS))
    return tuple(causes)


def _format_groups(groups: Sequence[GroupId]) -> str:
    """Returns "the control group and shards 1, 4", or "the control group and 800 shards"."""
    shards = [str(group) for group in groups if group_kind(group) == "shard"]
    listed = f"{len(shards):,} shards" if len(shards) > GROUPS_NAMED_MAX else f"shards {', '.join(shards)}"
    parts = ["the control group"] if CONTROL_GROUP in groups else []
    parts += [f"shard {shards[0]}" if len(shards) == 1 else listed] if shards else []
    parts += ["the audit log"] if AUDIT_GROUP in groups else []
    return " and ".join(parts)

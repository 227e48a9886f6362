"""Reports the Raft elections that this node won. All Raft groups taken over from the same node share one event.

When a leader fails, its successor is elected before the control Raft group marks the failed node as down. The event
therefore waits until the old leader is marked down or responds again. This way, the event log shows a node's failure
before the elections that it caused.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Protocol

from dwd.base import subjects
from dwd.base.ids import AUDIT_GROUP, CONTROL_GROUP, GroupId, NodeId, Term, group_kind, hex_id
from dwd.meta.core.absences import AbsenceKind, list_absences
from dwd.meta.core.control.events.commands import Cause, RecordEvent
from dwd.meta.core.control.queries import Topology
from dwd.meta.core.control.rows import Liveness, NodeRow, NodeStanding
from dwd.raft.host.leadership import NO_NODE, Election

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


class ElectionSource(Protocol):
    """The methods of `dwd.raft.host.host.Host` that election reporting uses."""

    def take_elections(self) -> Mapping[GroupId, Election]: ...

    def last_contact(self, node: NodeId) -> float: ...


@dataclass(slots=True, kw_only=True)
class _Takeover:
    """The groups that were taken over from one node and have not been reported yet."""

    since: float
    terms: dict[GroupId, Term] = field(default_factory=dict)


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

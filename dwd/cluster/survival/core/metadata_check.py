"""Decides whether every Raft group keeps a quorum without some nodes, and otherwise whether it can be recovered.

Invariant: a recovery counts only on a replica that its leader reports as caught up, and a quorum only on voters that
are not far behind. Without a leader nobody can tell, so the outcome is UNKNOWN.
"""

from __future__ import annotations

from collections.abc import Iterator, Set

from dwd.base.frozen import frozen
from dwd.base.ids import NodeId
from dwd.cluster.decommission.core.facts import GroupFacts
from dwd.cluster.decommission.core.quorum import format_group_names
from dwd.cluster.survival.core.loss import Hardware
from dwd.cluster.survival.core.snapshot import SurvivalSnapshot
from dwd.cluster.survival.core.verdict import Finding, Need, Outcome
from dwd.raft.core.quorum import majority
from dwd.raft.core.types import MemberRole

RECOVER = "dwctl cluster recover plan # then run the command that it prints"


@frozen
class _Replicas:
    """The members of a group, by node. Groups with equal members and states have the same fate."""

    voters: frozenset[NodeId]
    """The members that vote, including witnesses."""
    with_data: frozenset[NodeId]
    working: frozenset[NodeId]
    caught_up: frozenset[NodeId]
    far_behind: frozenset[NodeId]
    has_leader: bool
    is_joint: bool


@frozen
class _Fate:
    """What happens to a group. `text` continues a sentence that starts with the group's name."""

    outcome: Outcome
    text: str
    need: Need = Need.METADATA
    commands: tuple[str, ...] = ()


class MetadataCheck:
    """Checks any number of losses against one snapshot. `running` are the nodes that respond now."""

    def __init__(self, snapshot: SurvivalSnapshot, hardware: Hardware, running: Set[NodeId]) -> None:
        self._hardware, reports = hardware, snapshot.nodes or {}
        self._full = {node for node, report in reports.items() if report.is_full}
        self._unable_to_lead = {node for node, report in reports.items() if not report.can_lead}
        self._groups: dict[_Replicas, list[str]] = {}
        for group in snapshot.groups:
            self._groups.setdefault(_summarize_group(group, running), []).append(group.name)
        self._troubled = [replicas for replicas in self._groups if self._judge(replicas, frozenset())]
        self._by_voter: dict[NodeId, list[_Replicas]] = {}
        for replicas in self._groups:
            for node in replicas.voters:
                self._by_voter.setdefault(node, []).append(replicas)

    def check(self, stopped: Set[NodeId]) -> Iterator[Finding]:
        """Yields a finding for each kind of trouble that groups have without these nodes."""
        affected = (replicas for node in sorted(stopped) for replicas in self._by_voter.get(node, ()))
        names_by_fate: dict[_Fate, list[str]] = {}
        for replicas in dict.fromkeys((*self._troubled, *affected)):
            if fate := self._judge(replicas, stopped):
                names_by_fate.setdefault(fate, []).extend(self._groups[replicas])
        for fate, names in names_by_fate.items():
            text = f"{format_group_names(names)} {fate.text}"
            yield Finding(outcome=fate.outcome, need=fate.need, text=text, commands=fate.commands)

    def _judge(self, replicas: _Replicas, stopped: Set[NodeId]) -> _Fate | None:
        voters, quorum = replicas.working & replicas.voters - stopped, majority(len(replicas.voters))
        if replicas.with_data and replicas.with_data <= stopped:
            return _Fate(outcome=Outcome.LOST, text="would have no replica left")
        if not replicas.has_leader:
            return _Fate(outcome=Outcome.UNKNOWN, text="cannot be assessed without a leader: see `dwctl why cluster`")
        if replicas.is_joint and not replicas.voters.isdisjoint(stopped):
            return _Fate(outcome=Outcome.UNKNOWN, text="cannot be assessed during a change of voters")
        if len(voters) < quorum or voters.isdisjoint(replicas.with_data):
            return self._judge_recovery(replicas, stopped)
        return self._judge_quorum(replicas, voters, quorum)

    def _judge_quorum(self, replicas: _Replicas, voters: Set[NodeId], quorum: int) -> _Fate | None:
        """Checks that the remaining `voters`, which are a majority, can elect a leader and commit."""
        current = voters - replicas.far_behind
        if len(current) < quorum or current.isdisjoint(replicas.with_data):
            return self._describe_lag(voters - current)
        if current & replicas.with_data <= self._unable_to_lead:
            names = self._hardware.format_nodes(current & replicas.with_data)
            return _Fate(outcome=Outcome.UNKNOWN, text=f"would have to be led by {names}, whose clock is wrong")
        if len(current - self._full) < quorum:
            names = self._hardware.format_nodes(current & self._full)
            text = f"would reject new objects, because the metadata disk of {names} is full"
            command = "dwctl help free-a-full-metadata-disk"
            return _Fate(outcome=Outcome.RECOVERABLE, text=text, need=Need.WRITES, commands=(command,))
        return None

    def _judge_recovery(self, replicas: _Replicas, stopped: Set[NodeId]) -> _Fate:
        survivors = replicas.with_data - stopped
        if not survivors & replicas.working:
            names = self._hardware.format_nodes(survivors)
            return _Fate(outcome=Outcome.LOST, text=f"would have no replica left, unless that on {names} comes back")
        if not survivors & replicas.working & replicas.caught_up:
            return self._describe_lag(survivors & replicas.working)
        if len(replicas.voters) == 1:
            text = "would stop until recovered from the metadata mirror, which has every acknowledged write"
        else:
            text = "would have no quorum until recovered, which can lose the writes of the last moments"
        return _Fate(outcome=Outcome.RECOVERABLE, text=text, commands=(RECOVER,))

    def _describe_lag(self, lagging: Set[NodeId]) -> _Fate:
        names = self._hardware.format_nodes(lagging)
        return _Fate(outcome=Outcome.UNKNOWN, text=f"would depend on {names}, which has not caught up")


def _summarize_group(group: GroupFacts, running: Set[NodeId]) -> _Replicas:
    members = group.configuration.members
    return _Replicas(
        voters=group.voters,
        with_data=frozenset(member.node for member in members if member.role is not MemberRole.WITNESS),
        working=group.working & running,
        caught_up=group.working - group.lagging,
        far_behind=group.far_behind,
        has_leader=group.leader in running,
        is_joint=group.configuration.is_joint,
    )

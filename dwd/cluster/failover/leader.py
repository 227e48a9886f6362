"""The job "failover.leader", which transfers the leadership of one Raft group, or of all groups that a node leads.

The node keeps serving clients. After it has handed over all its groups, it gets no new leadership for RELIEF_SECONDS.
Otherwise the leader balancer would move the leaderships back at once. The only voter of two nodes hands over its votes
with its leaderships, and they stay with the other node.
"""

from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import partial

from dwd.base.errors import Conflict, DwError, InvalidArgument, NotFound, SafetyRefused, Unavailable
from dwd.base.frozen import frozen
from dwd.base.ids import CONTROL_GROUP, GroupId, NodeId
from dwd.base.json_form import from_json, to_json
from dwd.base.numbers import parse_number
from dwd.cluster.decommission.core.facts import GroupFacts, group_label, group_name
from dwd.cluster.decommission.core.quorum import format_group_names
from dwd.cluster.failover.context import CHECK, LocalContext
from dwd.cluster.failover.core.successors import best_successors, list_leader_candidates, priority_of
from dwd.cluster.failover.core.votes import explain_kept_votes, find_ready_mirror
from dwd.cluster.failover.history import CANCELLED, DONE, PLAN_CHANGED
from dwd.meta.core.absences import AbsenceKind, Notice, absence_command
from dwd.meta.core.control.lookup import node_name, resolve_node
from dwd.meta.core.control.queries import Topology
from dwd.meta.core.leaderships import Move
from dwd.meta.jobs.kinds import JobPlan, RunningJob

RELIEF_SECONDS = 600
HAND_OVER = "hand over"
_SEE = "run `dwctl raft status` to list the groups and their voters"


@frozen
class Details:
    """The planned transfer of the leadership of `group` from the node `source` to the node `target`.

    Without a `group`, `source` transfers all its leaderships and `target` is unused.
    """

    subject: str
    source: int
    group: int | None = None
    target: int = 0


class LeaderFailover:
    """The job that transfers leadership.

    It takes `reason`, and either `node`, or `group` (a number or "control") with an optional `to`.
    """

    name = "failover.leader"

    def __init__(self, parts: LocalContext) -> None:
        self._parts, self._survey = parts, parts.assessor.survey

    async def plan(self, arguments: Mapping[str, str], *, force: bool) -> JobPlan:
        del force
        self._parts.validate_request(self.name, arguments, ("group", "to", "node"))
        if ("group" in arguments) == ("node" in arguments) or {"node", "to"} <= arguments.keys():
            raise InvalidArgument(
                "failover.arguments",
                "specify either one group or one node",
                hint="run `dwctl failover leader GROUP [--to NODE]` or `dwctl failover leader --all-of NODE`",
            )
        groups = await self._survey.read_stable_groups()
        if "node" in arguments:
            return self._plan_node_handover(groups, arguments["node"])
        return self._plan_group_transfer(groups, _find_group(groups, arguments["group"]), arguments.get("to", ""))

    def _plan_group_transfer(self, groups: Sequence[GroupFacts], group: GroupFacts, to: str) -> JobPlan:
        topology, takers = self._survey.meta.view.topology(), self._parts.handing.get_eligible_nodes()
        if not group.leader:
            raise Unavailable("raft.no_leader", f"{group.name} has no leader", hint=_SEE)
        led = Counter(facts.leader for facts in groups)
        willing = self._parts.handing.get_preferred_nodes()
        best = min(
            best_successors(group, takers), key=lambda node: (node not in willing, led[node], node), default=None
        )
        mirror = find_ready_mirror(topology, group)
        if mirror is not None:
            best = mirror.node
        if best is None:
            raise _make_no_successor_error(topology, [group], group.leader)
        target = resolve_node(topology, to).node if to else best
        old, new = node_name(topology, group.leader), node_name(topology, target)
        if target == group.leader:
            raise Conflict("failover.leads_already", f"{new} is already the leader of {group.name}", hint=_SEE)
        if target != best and target not in list_leader_candidates(group, takers):
            raise SafetyRefused(
                "failover.no_heir", f"{new} is not a voter of {group.name}, or cannot lead right now", hint=_SEE
            )
        outranked = any(priority_of(group, node) > priority_of(group, target) for node in (best, group.leader))
        warnings = ["a voter with a higher priority will take leadership back"] if outranked else []
        if mirror is not None and any(other.leader == group.leader and other is not group for other in groups):
            warnings.append(
                f"the crash of either node will then stop some groups; `dwctl failover leader --all-of {old}` moves all"
            )
        label = group_label(group.group)
        return JobPlan(
            steps=(CHECK, HAND_OVER),
            lines=(f"{label}: transfer {'the vote and ' if mirror else ''}leadership from {old} to {new}",),
            warnings=tuple(warnings),
            details=to_json(
                Details(subject=f"{label} on {old}", source=group.leader, group=group.group, target=target)
            ),
        )

    def _plan_node_handover(self, groups: Sequence[GroupFacts], wanted: str) -> JobPlan:
        topology, takers = self._survey.meta.view.topology(), self._parts.handing.get_eligible_nodes()
        row = resolve_node(topology, wanted)
        led = [group for group in groups if group.leader == row.node]
        unmirrored = (group for group in led if find_ready_mirror(topology, group) is None)
        if stuck := [group for group in unmirrored if not list_leader_candidates(group, takers)]:
            raise _make_no_successor_error(topology, stuck, row.node)
        return JobPlan(
            steps=(CHECK, HAND_OVER),
            lines=(
                f"transfer all leaderships away from {row.name}, and assign it none for {RELIEF_SECONDS // 60} minutes",
            ),
            estimates=(f"it currently leads {format_group_names([group.name for group in led]) or 'no groups'}",),
            details=to_json(Details(subject=row.name, source=row.node)),
        )

    async def run(self, job: RunningJob) -> None:
        details, parts = from_json(Details, job.plan.details), self._parts
        source = NodeId(details.source)
        if job.step_name == CHECK:
            row = await parts.history.require_exclusive(job)
            if details.group is not None and await self._find_leader(details.group) != source:
                name = group_name(GroupId(details.group))
                raise Conflict(PLAN_CHANGED, f"the leader of {name} has already changed", hint=_SEE)
            await parts.history.begin(job, row, manner="leader", subject=details.subject)
        elif details.group is None:
            await job.control(absence_command(AbsenceKind.RELIEF, source, Notice(seconds=RELIEF_SECONDS, job=job.id)))
            await parts.handing.transfer_away(job, {source})
        else:
            move = Move(group=GroupId(details.group), source=source, target=NodeId(details.target))
            await parts.handing.try_transfers(job, partial(self._plan_move, move))
            if await self._find_leader(move.group) == source and not await parts.history.has_transfers(job):
                raise DwError(
                    "failover.not_taken_over", f"no other voter took over {group_name(move.group)}", hint=_SEE
                )

    async def verify(self, job: RunningJob) -> None:
        """Checks that the group has a leader, or transfers the node's remaining leaderships. Records the outcome."""
        details = from_json(Details, job.plan.details)
        if details.group is None:
            await self._parts.handing.transfer_away(job, {NodeId(details.source)})
            now = f"{details.subject} leads no groups"
        elif leader := await self._find_leader(details.group):
            now = f"{node_name(self._survey.meta.view.topology(), leader)} leads {group_name(GroupId(details.group))}"
        else:
            raise Unavailable("raft.no_leader", f"{group_name(GroupId(details.group))} has no leader")
        job.conclude(f"{now}; {await self._parts.history.record_outcome(job, DONE)}")

    async def cancelled(self, job: RunningJob) -> None:
        """Handles cancellation by letting the node lead groups again. Completed transfers are not undone."""
        await self._parts.withdraw_absences(job, AbsenceKind.RELIEF, lambda absence: absence.notice.job == job.id)
        await self._parts.history.record_outcome(job, CANCELLED)

    def _plan_move(self, move: Move, groups: Sequence[GroupFacts]) -> list[Move]:
        group = _find_group(groups, str(move.group))
        mirror = find_ready_mirror(self._survey.meta.view.topology(), group)
        with_vote = mirror is not None and mirror.node == move.target
        return [replace(move, with_vote=with_vote)] if group.leader == move.source else []

    async def _find_leader(self, group: int) -> NodeId:
        return _find_leader(await self._survey.fleet.groups(), group)


def _make_no_successor_error(topology: Topology, groups: Sequence[GroupFacts], leader: NodeId) -> SafetyRefused:
    message = f"no other voter could lead {format_group_names([group.name for group in groups])}"
    reasons = explain_kept_votes(topology, groups, {leader})
    return SafetyRefused("failover.last_voter", "; ".join([message, *reasons]), hint=_SEE)


def _find_leader(groups: Sequence[GroupFacts], group: int) -> NodeId:
    """Returns the group's leader. Raises NotFound if the group no longer exists."""
    return _find_group(groups, str(group)).leader


def _find_group(groups: Sequence[GroupFacts], wanted: str) -> GroupFacts:
    number = CONTROL_GROUP if wanted == "control" else parse_number(wanted)
    for group in groups:
        if group.group == number:
            return group
    raise NotFound("raft.no_group", f"group {wanted[:40]!r} not found", hint=_SEE)

"""The job "shard.move", which moves one replica of a shard to another node while the shard keeps serving.

The job sets a *pin*, which is an explicit list of the shard's members that overrides automatic placement. The shard's
leader then changes its membership to match (`dwd.meta.core.membership`). The leader adds a learner, lets it catch up,
changes the voters by joint consensus, and removes the old replica. The job then restores automatic placement.

Invariant: the job changes the pin only by compare-and-swap. If an operator sets a pin meanwhile, that pin stays and the
job fails.
Invariant: the previous pin is restored if the job is canceled or its target becomes unavailable.
"""

from collections.abc import Callable, Mapping

from dwd.base.clock import Clock
from dwd.base.errors import Conflict, InvalidArgument, NotFound, SafetyRefused, Unavailable
from dwd.base.frozen import frozen
from dwd.base.ids import GroupId, NodeId
from dwd.base.json_form import from_json, to_json
from dwd.base.limits import CALL_SECONDS
from dwd.base.numbers import parse_number
from dwd.base.units import counted
from dwd.cluster.sharding.busy import find_shard_job, require_oldest_job, shard_busy_error
from dwd.cluster.sharding.core.decisions import Action
from dwd.cluster.sharding.core.facts import ShardFacts
from dwd.cluster.sharding.core.replica_moves import choose_move_target, is_move_stable
from dwd.cluster.sharding.survey import ShardSurvey
from dwd.meta.core import pins
from dwd.meta.core.absences import AbsenceKind, list_absences
from dwd.meta.core.control.commands import SetSetting
from dwd.meta.core.control.job_rows import arguments_of
from dwd.meta.core.control.lookup import node_name, resolve_node
from dwd.meta.core.control.queries import GetTopology, Topology
from dwd.meta.core.control.rows import Liveness, NodeStanding
from dwd.meta.core.membership import find_pinned_members
from dwd.meta.jobs.kinds import JobPlan, RunningJob
from dwd.meta.jobs.ports import JobMeta
from dwd.raft.core.types import MemberRole

PIN, LEARN, CHANGE, REMOVE, UNPIN = STEPS = (
    "pin the new members",
    "add a learner",
    "catch up, and change the voters",
    "remove the old replica",
    "give the choice of members back",
)
POLL_SECONDS = 0.5


@frozen
class Details:
    """The details of a move.

    `before`, `during` and `after` encode the shard's pinned member list at each stage. An empty string means that
    members are placed automatically.
    """

    group: GroupId
    source: NodeId
    target: NodeId
    members: tuple[NodeId, ...]
    before: str
    during: str
    after: str


_REACHED: Mapping[str, tuple[str, Callable[[ShardFacts, Details], bool]]] = {
    LEARN: ("a replica on {target}", lambda shard, move: shard.members.find_on_node(move.target) is not None),
    CHANGE: ("{target} to catch up", lambda shard, move: move.target in shard.voters),
    REMOVE: ("removal of the replica on {source}", lambda shard, move: _has_source_left(shard, move)),  # noqa: PLW0108 - it is defined below
}
"""Maps each waiting step to a description of what it waits for, and a predicate that ends the wait."""


class MoveKind:
    """The job that moves a replica. It takes `shard`, `from` and `to`. Without `to`, it chooses the target."""

    name = Action.MOVE.job_kind

    def __init__(self, *, meta: JobMeta, survey: ShardSurvey, clock: Clock) -> None:
        self._meta, self._survey, self._clock = meta, survey, clock

    async def plan(self, arguments: Mapping[str, str], *, force: bool) -> JobPlan:
        number = parse_number(arguments.get("shard", ""))
        if number is None or "from" not in arguments or set(arguments) - {"shard", "from", "to"}:
            hint = "for example: dwctl shard move 1 --from n1 --to n6"
            raise InvalidArgument(
                "shard.move_arguments", "a move requires `shard` and `from`; `to` is optional", hint=hint
            )
        topology = self._meta.view.topology()
        group = GroupId(number)
        topology.shard_map.require(group)
        if live := find_shard_job(self._meta.view, group):
            if (live.kind, live.arguments) == (self.name, arguments_of(arguments)):
                return live.plan
            raise shard_busy_error(live, group)
        shards = await self._survey.fetch_shards()
        shard = next((facts for facts in shards if facts.group == group and facts.leader), None)
        if shard is None:
            raise _no_leader_error(group)
        source = resolve_node(topology, arguments["from"]).node
        named = arguments.get("to")
        target = resolve_node(topology, named).node if named else choose_move_target(topology, shards, shard, source)
        return _build_plan(
            topology, shard, source, _check_target(topology, shard, source, target, force=force), force=force
        )

    async def run(self, job: RunningJob) -> None:
        move = from_json(Details, job.plan.details)
        if job.step_name == PIN:
            await self._pin_members(job, move)
        elif job.step_name == UNPIN:
            await _repin(job, move, move.after)
        else:
            await self._wait_for_members(job, move)

    async def verify(self, job: RunningJob) -> None:
        """Checks that the target is a voter of the shard, and that the source no longer is."""
        move = from_json(Details, job.plan.details)
        shard, topology = await self._read_shard_facts(move), self._meta.view.topology()
        source, target = node_name(topology, move.source), node_name(topology, move.target)
        if move.target not in shard.voters or move.source in shard.voters:
            raise Conflict(
                "shard.move_undone", f"{target} is no longer a voter of the shard", hint=_format_hint(move.group)
            )
        job.conclude(f"shard {move.group} has moved from {source} to {target}")

    async def cancelled(self, job: RunningJob) -> None:
        """Handles cancellation by restoring the membership pin that the shard had before the move."""
        move = from_json(Details, job.plan.details)
        await _repin(job, move, move.before)

    async def _pin_members(self, job: RunningJob, move: Details) -> None:
        """Pins the new members. Refuses during a split or merge, as the new shards would inherit the pin forever."""
        setting = pins.pin_setting_name(move.group)
        if (await self._read_topology()).setting(setting) == move.during:
            return
        require_oldest_job(self._meta.view, job.id, move.group)
        _require_no_resharding(await self._read_topology(), move.group)
        if _list_members(await self._read_shard_facts(move)) != move.members:
            raise _members_changed_error(move.group)
        _ = await job.control(SetSetting(name=setting, value=move.during, expected=move.before))

    async def _wait_for_members(self, job: RunningJob, move: Details) -> None:
        words, reached = _REACHED[job.step_name]
        while True:
            try:
                shard = await self._read_shard_facts(move)
                if reached(shard, move):
                    return
                if _find_conflict(self._meta.view.topology(), shard, move):  # this node's copy may be behind
                    await self._raise_if_conflict_confirmed(shard, move)
            except Conflict, NotFound:
                await _repin(job, move, move.before)
                raise
            source, target = (node_name(self._meta.view.topology(), node) for node in (move.source, move.target))
            await job.report(blocker=words.format(source=source, target=target))
            await job.wait(POLL_SECONDS)

    async def _raise_if_conflict_confirmed(self, shard: ShardFacts, move: Details) -> None:
        if trouble := _find_conflict(await self._read_topology(), shard, move):
            raise trouble

    async def _read_shard_facts(self, move: Details) -> ShardFacts:
        shard = await self._survey.shard(move.group, among=(*move.members, move.target))
        if not shard.leader:
            shard = await self._survey.shard(move.group)
        if not shard.leader:
            raise _no_leader_error(move.group)
        return shard

    async def _read_topology(self) -> Topology:
        return await self._meta.read(GetTopology(), deadline=self._clock.monotonic() + CALL_SECONDS)


def _check_target(
    topology: Topology, shard: ShardFacts, source: NodeId, target: NodeId | None, *, force: bool
) -> NodeId:
    """Validates the source and target, and returns the target. Raises NotFound, InvalidArgument or SafetyRefused."""
    name, group = node_name(topology, source), shard.group
    if source not in shard.voters:
        raise NotFound("shard.no_voter", f"{name} is not a voter of shard {group}", hint=_format_hint(group))
    if shard.voters == (source,) and (target is None or not force):
        message = f"{name} is the last voter of shard {group}, which would stop if either node failed during the move"
        hint = "add nodes first" + ("" if target is None else ", or pass --force")
        raise SafetyRefused("shard.last_voter", message, hint=hint)
    if target is None:
        raise SafetyRefused(
            "shard.no_target", f"every available node already has a replica of shard {group}", hint="add a node first"
        )
    name = node_name(topology, target)
    if target in shard.voters:
        raise InvalidArgument(
            "shard.target_votes", f"{name} is already a voter of shard {group}", hint=_format_hint(group)
        )
    if not _accepts_replicas(topology, target):
        raise SafetyRefused("shard.bad_target", f"{name} is down, drained or failed over", hint="see `dwctl node list`")
    return target


def _build_plan(topology: Topology, shard: ShardFacts, source: NodeId, target: NodeId, *, force: bool) -> JobPlan:
    """Builds the plan of a move. Raises SafetyRefused, or Conflict while the members are changing."""
    group, present, pinned = (
        shard.group,
        pins.make_pin_from_members(shard.group, shard.members),
        find_pinned_members(topology, shard.group),
    )
    is_mirrored = shard.voters == (source,) and target in present.roles
    settled = pinned.roles == present.roles if pinned else is_mirrored or len(shard.voters) == len(present.roles)
    _require_no_resharding(topology, group)
    if shard.members.is_joint or not settled:
        hint = f"wait until `dwctl raft status {group}` shows no pending changes"
        raise Conflict("shard.members_changing", f"the members of shard {group} are changing", hint=hint)
    roles = {node: role for node, role in present.roles.items() if node != source} | {target: present.roles[source]}
    if is_mirrored:  # the two change roles, so that the shard keeps both replicas
        roles[source] = MemberRole.LEARNER
    new_pin = pins.Pin(group=group, roles=roles)
    up = frozenset(row.node for row in topology.nodes if row.liveness is Liveness.UP)
    leaving = list_absences(topology, AbsenceKind.FAILOVER)
    reachable = up if force and source in leaving else up.difference(leaving)
    warnings = pins.check_membership_change(shard.members, new_pin, reachable=reachable, force=force)
    old, new = node_name(topology, source), node_name(topology, target)
    stays_pinned = pinned is not None or not is_move_stable(topology, shard, source, target)
    if stays_pinned and pinned is None:
        message = f"replacing {old} with {new} would spread shard {group} worse than the cluster requires"
        if not force:
            raise SafetyRefused("shard.worse_spread", message, hint="choose a node in another zone, or pass --force")
        warnings = (*warnings, f"forced: {message}; it stays pinned until you run `dwctl raft member auto {group}`")
    during = pins.encode_pin(new_pin)
    details = Details(
        group=group,
        source=source,
        target=target,
        members=_list_members(shard),
        before=topology.setting(pins.pin_setting_name(group)),
        during=during,
        after=during if stays_pinned else "",
    )
    voters = ", ".join(sorted(node_name(topology, node) for node in {*shard.voters, target} - {source}))
    return JobPlan(
        steps=STEPS,
        lines=(f"the replica of shard {group} on {old} moves to {new}", f"voters after the move: {voters}"),
        warnings=warnings,
        estimates=(
            f"the metadata of {counted(shard.objects, 'object', commas=True)} is copied; object data does not move",
        ),
        details=to_json(details),
    )


def _has_source_left(shard: ShardFacts, move: Details) -> bool:
    """Returns whether the source has lost its replica, or only its vote if it stays as the target's mirror."""
    pin = pins.decode_pin(move.group, move.during)
    if pin is not None and move.source in pin.roles:
        return move.source not in shard.voters and not shard.members.is_joint
    return shard.members.find_on_node(move.source) is None


def _require_no_resharding(topology: Topology, group: GroupId) -> None:
    if topology.shard_map.resharding_of(group):  # it may outlast a job that was cancelled
        raise Conflict("shard.busy", f"shard {group} is being split or merged", hint="try again soon")


def _find_conflict(topology: Topology, shard: ShardFacts, move: Details) -> Conflict | None:
    """Returns the conflict that prevents the move from finishing, if any."""
    if topology.setting(pins.pin_setting_name(move.group)) != move.during:
        return _members_changed_error(move.group)
    if move.target not in shard.voters and not _accepts_replicas(topology, move.target):
        message = f"{node_name(topology, move.target)} became unavailable before it caught up"
        return Conflict("shard.target_gone", message, hint="the shard keeps its members; move it to another node")
    return None


async def _repin(job: RunningJob, move: Details, pin: str) -> None:
    """Sets the shard's membership pin to `pin`, but only if the current pin is still the one that this job set."""
    try:
        _ = await job.control(SetSetting(name=pins.pin_setting_name(move.group), value=pin, expected=move.during))
    except Conflict as error:
        if error.code != "meta.setting_changed":
            raise


def _accepts_replicas(topology: Topology, node: NodeId) -> bool:
    row = topology.node(node)
    if row is None or node in list_absences(topology, AbsenceKind.FAILOVER):
        return False
    return row.liveness is Liveness.UP and row.standing is NodeStanding.ACTIVE


def _list_members(shard: ShardFacts) -> tuple[NodeId, ...]:
    return tuple(sorted(member.node for member in shard.members.members))


def _format_hint(group: GroupId) -> str:
    return f"run `dwctl shard show {group}` to list its voters"


def _members_changed_error(group: GroupId) -> Conflict:
    return Conflict(
        "shard.move_overruled", f"the members of shard {group} were changed during the move", hint=_format_hint(group)
    )


def _no_leader_error(group: GroupId) -> Unavailable:
    return Unavailable("shard.no_leader", f"shard {group} has no leader", hint=f"see `dwctl raft status {group}`")

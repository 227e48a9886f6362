"""The steps that the jobs "shard.split" and "shard.merge" share.

The old shards are called parents, and the new ones children. A parent is *closed* when it permanently rejects all
requests. `dwd.cluster.sharding.resharder` does the work on each Raft voter.
"""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress

from dwd.base.clock import Clock
from dwd.base.errors import Conflict, InvalidArgument, SafetyRefused, WrongShard
from dwd.base.frozen import frozen
from dwd.base.ids import CONTROL_GROUP, GroupId, NodeId
from dwd.base.json_form import from_json
from dwd.base.limits import CALL_SECONDS
from dwd.base.numbers import parse_number
from dwd.cluster.sharding import busy
from dwd.cluster.sharding.resharder import abort_resharding
from dwd.meta.client import MetaClient
from dwd.meta.core import membership
from dwd.meta.core.command_versions import version_needed_error
from dwd.meta.core.control.commands import SHARD_BUSY, BeginResharding
from dwd.meta.core.control.lookup import node_name
from dwd.meta.core.control.queries import GetTopology, Topology
from dwd.meta.core.control.rows import Liveness
from dwd.meta.core.control.shard_map import Resharding, ShardMap
from dwd.meta.core.shard.resharding.apply import data_voters, list_mirrors
from dwd.meta.core.shard.resharding.commands import CloseShard, GetShardStanding, ShardStanding
from dwd.meta.jobs.kinds import RunningJob
from dwd.raft.core.configuration_codec import decode_configuration

SHARD = "shard"
RESERVE, SWITCH, TRIM = "reserve", "copy and switch", "trim"
LOOK_SECONDS = 0.1
TRIM_LOOK_SECONDS = 0.5
READY_SECONDS_MAX = 3_600.0
"""How long voters get to copy the shard. There is a limit because membership is frozen until the job ends."""
READY_ROWS = 1_000_000
"""The rows for which READY_SECONDS_MAX is meant. A larger shard gets proportionally longer."""


@frozen
class Details:
    """The data that a plan passes to its steps: the old shards, and the key range [start, end) that they cover."""

    parents: tuple[GroupId, ...]
    start: bytes
    end: bytes


def decode_resharding_details(job: RunningJob) -> Details:
    return from_json(Details, job.plan.details)


class Steps:
    """The steps of a split or merge. Methods raise the errors of metadata reads and proposals."""

    def __init__(
        self, meta: MetaClient, clock: Clock, may_drain: Callable[[GroupId], Awaitable[bool]] | None = None
    ) -> None:
        """Creates the steps.

        `may_drain` returns whether a shard may discard the block lists of deleted objects without breaking reads in
        progress.
        """
        self.meta, self._clock, self._may_drain = meta, clock, may_drain

    def soon(self) -> float:
        """Returns the deadline for a call that starts now."""
        return self._clock.monotonic() + CALL_SECONDS

    async def read_topology(self) -> Topology:
        return await self.meta.read(GetTopology(), deadline=self.soon())

    async def require_reshardable(self, topology: Topology, parents: Sequence[GroupId]) -> None:
        """Checks that the shards can be split or merged now. Raises Conflict SHARD_BUSY or SafetyRefused otherwise."""
        for parent in parents:
            if job := busy.find_shard_job(self.meta.view, parent):
                raise busy.shard_busy_error(job, parent)
            if topology.shard_map.resharding_of(parent) is not None:
                raise _busy_error(parent, "is being split or merged")
            present = decode_configuration((await self._require_ready(parent)).configuration)
            if away := _list_down_voters(topology, [voter.node for voter in data_voters(present).members]):
                raise _voter_down_error(parent, away)
            if present.is_joint or membership.list_pending_changes(
                membership.compute_target_members(topology, parent, present), present
            ):
                raise _busy_error(parent, "is moving to other nodes")

    async def begin_resharding(self, job: RunningJob, cut: bytes = b"") -> None:
        """Records the split or merge in the control Raft group (step RESERVE).

        From then on, all parent shards get the first parent's voters, and keep them.
        """
        parents = decode_resharding_details(job).parents
        for parent in parents:
            busy.require_oldest_job(self.meta.view, job.id, parent)
        standings = [await self._require_ready(parent) for parent in parents]
        voters = data_voters(decode_configuration(standings[0].configuration)).members
        await job.control(BeginResharding(job=job.id, parents=parents, cut=cut, voters=tuple(m.node for m in voters)))

    async def switch_to_children(self, job: RunningJob) -> None:
        """Closes the first parent once all voters are ready, and waits until the children serve (step SWITCH).

        If a voter goes down before the parent is closed, raises SafetyRefused and changes nothing.
        """
        deadline = self._clock.monotonic() + READY_SECONDS_MAX * max(1.0, job.plan.total / READY_ROWS)
        topology, closed = await self.read_topology(), False
        while change := _find_resharding(job, topology):
            closed = closed or change.published or await self._try_to_close(job, change, topology, deadline)
            if closed:
                await job.report(blocker=_describe_wait(topology, change.voters, change.born, "start the new shards"))
            await job.wait(LOOK_SECONDS)
            topology = self.meta.view.topology()
            if _find_resharding(job, topology) is None:  # this node's copy may be from before the reservation
                topology = await self.read_topology()
        if not all(map(topology.shard_map.has_replaced, decode_resharding_details(job).parents)):
            raise Conflict("shard.called_off", "the operation was aborted; nothing was changed", hint="start it again")

    async def wait_for_trim(self, job: RunningJob) -> None:
        """Waits until the children have deleted the rows outside their key ranges (step TRIM).

        The children's leaders do the trimming, even without this job.
        """
        trimmed: dict[GroupId, int] = {}
        while True:
            standings = {child: await self._read_state(child) for child in await self.list_children(job)}
            unmoved = [child for child, now in standings.items() if now.trimming and trimmed.get(child) == now.trimmed]
            blocker = f"shard {unmoved[0]} to be trimmed; see `dwctl worker list` on its leader" if unmoved else ""
            trimmed.update((child, state.trimmed) for child, state in standings.items() if state.trimming)
            if not any(state.trimming for state in standings.values()):
                return await job.report(done=job.plan.total)
            await job.report(done=min(sum(trimmed.values()), job.plan.total), blocker=blocker)
            await job.wait(TRIM_LOOK_SECONDS)

    async def list_children(self, job: RunningJob) -> list[GroupId]:
        """Returns the shards that now own the parents' keys.

        The first of these shards may since have been merged with its left neighbor.
        """
        details, ranges = decode_resharding_details(job), (await self.read_topology()).shard_map.ranges
        first = max(span.start for span in ranges if span.start <= details.start)
        return [span.group for span in ranges if first <= span.start < details.end]

    async def verify(self, job: RunningJob) -> list[GroupId]:
        """Checks that the new shards have replaced the old ones and respond to reads. Returns the new shards."""
        children = await self.list_children(job)
        if set(children) & set(decode_resharding_details(job).parents):
            raise Conflict(
                "shard.not_replaced", "the shard map still contains the old shard", hint="start the job again"
            )
        for child in children:
            await self._read_state(child)
        return children

    async def _try_to_close(self, job: RunningJob, one: Resharding, topology: Topology, patience: float) -> bool:
        """Closes the first parent if all voters are ready, and returns whether it is closed.

        If a voter is down, or is not ready by the deadline `patience`, this aborts the change and raises SafetyRefused.
        If the parent has closed already, the change cannot be aborted and goes on.
        """
        away = _list_down_voters(topology, one.voters)
        waiting = _describe_wait(
            topology, (*one.voters, *await self._list_live_mirrors(one, topology)), one.ready, "copy the shard"
        )
        if away or (waiting and self._clock.monotonic() > patience):
            if not await abort_resharding(self.meta, one, deadline=self.soon()):
                return True
            hint = "run `dwctl worker list` to see what is blocking the worker shards.reshard"
            raise (
                _voter_down_error(one.parents[0], away)
                if away
                else SafetyRefused("shard.not_ready", waiting, hint=hint)
            )
        if waiting:
            await job.report(blocker=waiting)
            return False
        if self._may_drain and not all([await self._may_drain(parent) for parent in one.parents]):
            await job.report(blocker="all nodes to confirm that their downloads have loaded their block lists")
            return False
        with suppress(WrongShard):  # an earlier try has closed it
            await job.shard(one.parents[0], CloseShard(resharding=one.id, voters=one.voters))
        return True

    async def _list_live_mirrors(self, change: Resharding, topology: Topology) -> set[NodeId]:
        """Returns the nodes that are up and mirror every parent. They must be ready too before the parents close."""
        if len(change.voters) > 1:
            return set()
        nodes = {row.node for row in topology.nodes if row.liveness is Liveness.UP}
        for parent in change.parents:
            try:
                standing = await self._read_state(parent)
            except WrongShard:  # it has been replaced already
                return set()
            mirrors = list_mirrors(decode_configuration(standing.configuration), standing.version)
            nodes &= {mirror.node for mirror in mirrors}
        return nodes

    async def _require_ready(self, parent: GroupId) -> ShardStanding:
        """Returns the shard's state. Raises Conflict if it cannot be split or merged yet."""
        try:
            standing = await self._read_state(parent)
        except WrongShard as error:
            raise _busy_error(parent, "has just been split or merged") from error
        if standing.version < self.meta.version(CONTROL_GROUP):
            raise version_needed_error("splitting or merging", standing.version + 1)
        if standing.version > self.meta.version(CONTROL_GROUP):
            raise _busy_error(
                parent, "has a newer version than the control group, as happens during an upgrade rollback"
            )
        if standing.trimming or standing.closed_for:
            raise _busy_error(
                parent, "is still being trimmed after its split" if standing.trimming else "is being replaced"
            )
        return standing

    async def _read_state(self, group: GroupId) -> ShardStanding:
        return await self.meta.read_group(group, GetShardStanding(), deadline=self.soon())


def parse_shard_argument(
    arguments: Mapping[str, str], shard_map: ShardMap, *others: str
) -> tuple[GroupId, bytes, bytes]:
    """Returns the shard that a job's arguments name, with its key bounds.

    `others` lists the other allowed arguments. Raises InvalidArgument or NotFound.
    """
    number = parse_number(arguments.get(SHARD, ""))
    if number is None or set(arguments) - {SHARD, *others}:
        raise InvalidArgument("shard.arguments", f"the job takes {' and '.join((f'{SHARD}=NUMBER', *others))}")
    group = GroupId(number)
    return group, *shard_map.require(group)


def _find_resharding(job: RunningJob, topology: Topology) -> Resharding | None:
    return next((change for change in topology.shard_map.reshardings if change.job == job.id), None)


def _list_down_voters(topology: Topology, voters: Sequence[NodeId]) -> list[str]:
    rows = {node: topology.node(node) for node in voters}
    return [node_name(topology, node) for node, row in rows.items() if row is None or row.liveness is not Liveness.UP]


def _describe_wait(topology: Topology, voters: Sequence[NodeId], done: Sequence[NodeId], what: str) -> str:
    names = sorted(node_name(topology, node) for node in voters if node not in done)
    return f"{', '.join(names)} still {'has' if len(names) == 1 else 'have'} to {what}" if names else ""


def _busy_error(group: GroupId, what: str) -> Conflict:
    return Conflict(SHARD_BUSY, f"shard {group} {what}", hint=f"try again later; see `dwctl shard show {group}`")


def _voter_down_error(group: GroupId, names: Sequence[str]) -> SafetyRefused:
    return SafetyRefused(
        "shard.voter_down",
        f"a voter of shard {group} is down ({', '.join(names)}), so the new shards would be under-replicated",
        hint="start the node, or move the shard away from it with `dwctl shard move`",
    )

"""The job shard.move: what it refuses, and how it ends whatever happens to its runner or its target."""

import asyncio
from collections.abc import Sequence
from typing import Any

import pytest

from dwd.base.errors import DwError
from dwd.base.ids import CONTROL_GROUP, JobId, NodeId, hex_id
from dwd.meta.core import pins
from dwd.meta.core.absences import AbsenceKind, Notice, absence_command
from dwd.meta.core.control.commands import AskJob, SetSetting
from dwd.meta.core.control.job_rows import JobRow, JobState, JobWish
from dwd.meta.core.control.rows import Liveness
from dwd.meta.jobs.kinds import JobPlan
from tests.support.fakes.job_cluster import JobCluster
from tests.support.jobs.harness import Scenario, survive
from tests.support.meta.virtual_time import virtually
from tests.unit.cluster.sharding.moving import SHARD, LateGroups

MOVE = {"shard": "1", "from": "n1", "to": "n4"}


class Moving:
    """A cluster with a shard that can be moved."""

    def __init__(self, nodes: int = 4, on: Sequence[int] = (1, 2, 3)) -> None:
        late = LateGroups()
        self.cluster = JobCluster(late.kinds, nodes=nodes)
        late.prepare(self.cluster, on)
        self.groups, (self.kind,) = late.groups, late.kinds(self.cluster.nodes[NodeId(1)])

    async def start(self, arguments: dict[str, str] = MOVE, *, force: bool = False) -> JobId:
        return self.cluster.create(self.kind.name, arguments, await self.kind.plan(arguments, force=force))

    async def stuck(self) -> JobId:
        """Returns a job whose learner does not catch up."""
        self.groups.catches_up = False
        job = await self.start()
        await asyncio.sleep(30)
        assert (self.cluster.job(job).blocker, self.groups.nodes()) == ("n4 to catch up", [1, 2, 3, 4])
        return job

    async def refusal(self, arguments: dict[str, str] = MOVE) -> str:
        with pytest.raises(DwError) as refused:
            await self.kind.plan(arguments, force=False)
        assert refused.value.hint
        return refused.value.code

    def control(self, command: Any) -> None:
        self.cluster.apply(NodeId(0), CONTROL_GROUP, command, None)

    def pin(self, *nodes: int) -> str:
        value = "voter=" + ",".join(map(hex_id, nodes))
        self.control(SetSetting(name=pins.pin_setting_name(SHARD), value=value))
        return value


@pytest.mark.slow
@pytest.mark.sampled
def test_move_ends_once_when_its_runner_dies_or_sleeps_at_any_moment() -> None:
    late = LateGroups()

    def check(_cluster: JobCluster, row: JobRow) -> None:
        assert (late.groups.nodes(), late.groups.pin, late.groups.fewest_voters) == ([2, 3, 4, 5, 6], "", 5)
        assert row.result == "shard 1 has moved from n1 to n6"

    scenario = Scenario(
        kinds=lambda node: late.kinds(node) if node.id != NodeId(6) else (),  # the target's death is tried below
        kind="shard.move",
        arguments=MOVE | {"to": "n6"},
        prepare=lambda cluster: late.prepare(cluster, (1, 2, 3, 4, 5)),
        check=check,
        nodes=6,
    )
    assert survive(scenario) > 30


@pytest.mark.parametrize(
    ("changes", "code"),
    [
        ({"shard": "x"}, "shard.move_arguments"),
        ({"speed": "full"}, "shard.move_arguments"),
        ({"shard": "9"}, "shard.unknown"),
        ({"from": "n4"}, "shard.no_voter"),
        ({"to": "n2"}, "shard.target_votes"),
        ({"to": "n9"}, "node.not_found"),
    ],
)
@virtually
async def test_bad_arguments_are_refused(changes: dict[str, str], code: str) -> None:
    assert await Moving().refusal(MOVE | changes) == code


@virtually
async def test_move_is_refused_without_a_target_or_a_quorum() -> None:
    moving = Moving()
    moving.cluster.judge(NodeId(4), Liveness.DOWN)
    assert await moving.refusal() == "shard.bad_target"
    assert await moving.refusal({"shard": "1", "from": "n1"}) == "shard.no_target"
    for node, liveness in ((4, Liveness.UP), (2, Liveness.DOWN), (3, Liveness.DOWN)):
        moving.cluster.judge(NodeId(node), liveness)
    assert await moving.refusal() == "raft.quorum_at_risk"


@virtually
async def test_last_voter_moves_only_by_force() -> None:
    moving, arguments = Moving(2, (1,)), {"shard": "1", "from": "n1"}
    assert await moving.refusal(arguments) == "shard.last_voter"
    row = await moving.cluster.over(await moving.start(arguments, force=True))
    assert (row.state, moving.groups.nodes()) == (JobState.DONE, [2])


@pytest.mark.parametrize(("kind", "named", "moved"), [("shard.split", "1", "1"), ("shard.merge", "1", "2")])
@virtually
async def test_shard_that_is_splitting_or_merging_does_not_move(kind: str, named: str, moved: str) -> None:
    moving, arguments = Moving(), MOVE | {"shard": moved}
    plan = await moving.kind.plan(arguments, force=False)
    moving.cluster.create(kind, {"shard": named}, JobPlan(steps=("wait",)))
    assert await moving.refusal(arguments) == "shard.busy"
    row = await moving.cluster.over(moving.cluster.create("shard.move", arguments, plan))
    assert (row.error_code, moving.groups.topology.settings) == ("shard.busy", ())


@virtually
async def test_same_move_is_joined_and_another_is_refused() -> None:
    moving = Moving()
    job = await moving.stuck()
    assert await moving.start() == job
    assert await moving.refusal(MOVE | {"from": "n2"}) == "shard.busy"


@pytest.mark.parametrize("harm", ["cancel", "death of the target"])
@virtually
async def test_shard_keeps_its_members_when_the_move_is_given_up(harm: str) -> None:
    moving = Moving()
    job = await moving.stuck()
    if harm == "cancel":
        moving.control(AskJob(job=job, wish=JobWish.CANCEL))
    else:
        moving.cluster.kill(NodeId(4))
    row = await moving.cluster.over(job)
    await asyncio.sleep(10)
    assert (row.error_code or row.state) == (JobState.CANCELLED if harm == "cancel" else "shard.target_gone")
    assert (moving.groups.pin, moving.groups.nodes()) == ("", [1, 2, 3])


@virtually
async def test_pin_of_an_operator_ends_the_move_and_stands() -> None:
    moving = Moving()
    job = await moving.stuck()
    pinned = moving.pin(1, 2, 3)
    assert ((await moving.cluster.over(job)).error_code, moving.groups.pin) == ("shard.move_overruled", pinned)


@virtually
async def test_pinned_shard_stays_pinned_on_its_new_members() -> None:
    moving = Moving()
    moving.pin(1, 2, 3)
    assert (await moving.cluster.over(await moving.start())).state is JobState.DONE
    assert moving.groups.pin == moving.pin(2, 3, 4)


@virtually
async def test_failed_over_node_is_no_target() -> None:
    moving = Moving()
    moving.control(absence_command(AbsenceKind.FAILOVER, NodeId(4), Notice()))
    assert await moving.refusal() == "shard.bad_target"
    assert await moving.refusal({"shard": "1", "from": "n1"}) == "shard.no_target"


@virtually
async def test_replica_leaves_a_failed_over_node_by_force_when_its_quorum_is_failed_over_too() -> None:
    moving = Moving()
    for node in (1, 2, 3):
        moving.control(absence_command(AbsenceKind.FAILOVER, NodeId(node), Notice()))
    assert await moving.refusal() == "raft.quorum_at_risk"
    assert (await moving.kind.plan(MOVE, force=True)).steps

"""Splits and merges in circumstances that chance seldom brings about. Each is a script for a small world."""

import asyncio
from collections.abc import Awaitable
from itertools import permutations

import pytest

from dwd.base.errors import DwError
from dwd.base.ids import CONTROL_GROUP, GroupId, JobId, NodeId
from dwd.meta.client import MetaClient
from dwd.meta.core.control.job_rows import JobState, JobWish
from dwd.meta.core.control.rows import Liveness
from dwd.meta.core.shard.commands import PutObject
from dwd.meta.store.databases import get_group_directory
from dwd.meta.store.generations import CURRENT
from dwd.raft.core.types import MemberRole
from tests.sim.clients import BUCKET
from tests.sim.shards.chronicle import Job, Moment
from tests.sim.shards.plan import Layout
from tests.sim.shards.scripts import CUT, at, at_rest, merge, over, play, split
from tests.sim.shards.world import ShardWorld
from tests.support.fakes.meta_group import SHARD

N1, N2, N3, N4, N5, N6 = map(NodeId, range(1, 7))
campaign = pytest.mark.campaign
pytestmark = pytest.mark.slow


async def refusal(started: Awaitable[JobId]) -> str:
    try:
        await started
    except DwError as error:
        return error.code
    return "accepted"


def nodes_of(world: ShardWorld, shard: GroupId, role: MemberRole = MemberRole.VOTER) -> set[NodeId]:
    leader = world.leader(shard)
    assert leader is not None
    assert leader.host is not None
    return {one.node for one in leader.host.status(shard).configuration.members if one.role is role}


def test_split_is_refused_when_there_are_no_halves_or_the_shard_trims() -> None:
    async def put(client: MetaClient) -> None:
        command = PutObject(bucket=BUCKET, key="zzz", bucket_epoch=1, size=1, etag="only", inline=b"x")
        await client.keyed(command, deadline=asyncio.get_running_loop().time() + 5)

    async def script(world: ShardWorld) -> None:
        for node in world.nodes:
            node.workers.pause("meta.upkeep")
        job, ended = await world.operators.split(SHARD, "z"), at(world, Moment.SWITCHED, lambda _: None)
        await world.wait_for("the switch", lambda: ended)
        left, empty = world.shards()
        assert await refusal(world.operators.split(empty, "zz")) == "shard.busy"
        assert await refusal(world.operators.merge(left)) == "shard.busy"
        for node in world.nodes:
            node.workers.resume("meta.upkeep")
        await over(world, job)
        assert await refusal(world.operators.split(empty)) == "shard.nothing_to_split"
        await split(world, "zz")
        await world.nodes[0].run(put)
        assert await refusal(world.operators.split(world.shards()[-1])) == "shard.nothing_to_split"

    play(script)


def test_one_job_wins_when_two_operators_ask_at_once() -> None:
    async def script(world: ShardWorld) -> None:
        await split(world)
        left, right = world.shards()
        both = await asyncio.gather(world.operators.merge(left), world.operators.split(right, "k03"))
        ends = [(await over(world, job, None)).end for job in both]
        assert sorted(end.error_code for end in ends if end) == ["", "shard.busy"]

    play(script)


@campaign
def test_split_and_move_exclude_each_other() -> None:
    async def script(world: ShardWorld) -> None:
        moving = await world.operators.move(SHARD, N1, N4)
        assert await refusal(world.operators.split(SHARD, CUT)) == "shard.busy"
        await over(world, moving)
        await at_rest(world)
        both = await asyncio.gather(world.operators.split(SHARD, CUT), world.operators.move(SHARD, N4, N1))
        ends = [(await over(world, job, None)).end for job in both]
        assert any(end and end.state is JobState.DONE for end in ends), ends
        await at_rest(world)
        voters = {N1, N2, N3} if ends[1] and ends[1].state is JobState.DONE else {N2, N3, N4}
        assert all(nodes_of(world, shard) == voters for shard in world.shards()), ends

    play(script, nodes=4)


@campaign
def test_split_is_refused_or_called_off_when_a_voter_is_down() -> None:
    async def script(world: ShardWorld) -> None:
        world.node(N3).kill(power=True)
        job = await over(world, world.operators.split(SHARD, CUT), JobState.FAILED)
        assert job.end is not None
        assert job.end.error_code == "shard.voter_down"
        assert any(row.liveness is Liveness.DOWN for row in world.chronicle.topology.nodes)
        assert await refusal(world.operators.split(SHARD, CUT)) in {"shard.voter_down", "shard.busy"}
        assert world.shards() == (SHARD,)

    play(script)


@campaign
def test_voter_gets_the_children_as_snapshots_when_it_is_away_from_the_close_to_the_end() -> None:
    async def script(world: ShardWorld) -> None:
        at(world, Moment.CLOSED, lambda job: world.node(N1 if job.runner != N1 else N2).kill(power=True))
        await over(world, world.operators.split(SHARD, CUT))

    play(script)


@campaign
def test_shards_are_brought_together_before_they_close_when_they_lie_on_other_nodes() -> None:
    async def script(world: ShardWorld) -> None:
        await split(world)
        left, right = world.shards()
        for source, target in ((N1, N4), (N2, N5), (N3, N6)):
            await over(world, world.operators.move(right, source, target))
            await at_rest(world)
        found: list[set[NodeId]] = []
        at(world, Moment.CLOSED, lambda _: found.append(nodes_of(world, right)))
        await merge(world)
        assert found[0] >= {N1, N2, N3}
        assert nodes_of(world, *world.shards()) == {N1, N2, N3}
        assert left not in world.shards()

    play(script, nodes=6)


@campaign
def test_children_get_witnesses_when_their_parent_had_some() -> None:
    async def script(world: ShardWorld) -> None:
        for change in (split, merge):
            await change(world)
            for shard in world.shards():
                assert (len(nodes_of(world, shard)), len(nodes_of(world, shard, MemberRole.WITNESS))) == (3, 2)

    play(script, nodes=5, layout=Layout.WITNESSES)


def test_shard_stays_open_when_a_voter_sees_an_old_merge_of_it() -> None:
    """A copy of control goes through its past when it is applied again after a power loss."""

    async def script(world: ShardWorld) -> None:
        await split(world)
        left, right = world.shards()
        at(world, Moment.RESERVED, world.nemesis.ambushes["cancel"])
        past, job = [], await world.operators.merge(left)
        at(world, Moment.RESERVED, lambda _: past.append(world.chronicle.topology))
        await over(world, job, JobState.CANCELLED)
        await at_rest(world)
        with pytest.MonkeyPatch.context() as patch:
            client = world.node(N3).client
            assert client is not None
            at(world, Moment.CLOSED, lambda _: patch.setattr(client.view, "topology", lambda: past[0]))
            published = at(world, Moment.PUBLISHED, lambda _: None)
            job = await world.operators.split(left, "k01")
            await world.wait_for("the children", lambda: published)
            await asyncio.sleep(2)
        await over(world, job)
        assert right in world.shards()

    play(script)


def test_job_goes_on_when_the_map_of_its_runner_is_old() -> None:
    async def script(world: ShardWorld) -> None:
        def fall_behind(job: Job) -> None:
            runner = world.nodes[job.runner - 1]
            runner.hears_control = False
            world.loop.call_later(3, setattr, runner, "hears_control", True)

        for node in world.nodes:
            if node is world.leader(CONTROL_GROUP):
                node.workers.pause("jobs.runner")
        at(world, Moment.LEASED, lambda job: world.loop.call_later(0.02, fall_behind, job))
        await split(world)

    play(script)


@campaign
def test_keys_are_served_soon_when_a_long_partition_ends_between_close_and_map() -> None:
    async def script(world: ShardWorld) -> None:
        cut = at(world, Moment.BORN, lambda _: world.network.cut.update(permutations((N1, N2, N3), 2)))
        await world.operators.split(SHARD, CUT)
        await world.wait_for("the partition", lambda: cut)
        world.busy = False  # no checker decides a history with minutes of unknown outcomes
        await asyncio.sleep(150)
        assert world.shards() == (SHARD,)
        world.network.cut.clear()
        await world.wait_for("the children", lambda: world.shards() != (SHARD,), seconds=6)

    play(script)


def test_children_serve_when_the_worker_beside_their_leader_is_stuck() -> None:
    async def script(world: ShardWorld) -> None:
        job = await world.operators.split(SHARD, CUT)
        while (leader := world.leader(GroupId(SHARD + 1))) is None:  # noqa: ASYNC110 - sooner than the worker looks
            await asyncio.sleep(0.001)
        stuck = world.nodes[leader.id - 1].workers
        stuck.pause("shards.reshard")
        await world.wait_for("the children", lambda: world.shards() != (SHARD,), seconds=2)
        stuck.resume("shards.reshard")
        await over(world, job)

    play(script)


def test_split_goes_on_when_the_disk_was_full_during_the_copy() -> None:
    async def script(world: ShardWorld) -> None:
        voter = world.node(N3)
        voter.workers.pause("shards.reshard")
        reserved, job = at(world, Moment.SWITCHING, lambda _: None), await world.operators.split(SHARD, CUT)
        await world.wait_for("the reservation", lambda: reserved)
        voter.disk.full = True
        voter.workers.resume("shards.reshard")
        await asyncio.sleep(0.5)
        voter.disk.full = False
        await over(world, job)

    play(script)


def test_database_of_a_parent_goes_when_the_node_died_while_it_dropped_that() -> None:
    async def script(world: ShardWorld) -> None:
        voter = world.node(N3)
        remove = voter.disk.files.remove

        def die_instead(path: object) -> None:
            if path == get_group_directory(voter.disk.root / "groups", SHARD) / CURRENT:
                patch.undo()
                voter.disk.die_after(0)
            remove(path)

        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(voter.disk.files, "remove", die_instead)
            await split(world)
            assert voter.disk.files.remove is not die_instead

    play(script)


@campaign
def test_paused_split_ends_well_when_its_children_were_merged_away_meanwhile() -> None:
    async def script(world: ShardWorld) -> None:
        await split(world)
        for node in world.nodes:
            node.workers.pause("meta.upkeep")
        job, switched = await world.operators.split(world.shards()[-1], "k03"), at(world, Moment.SWITCHED, id)
        await world.wait_for("the switch", lambda: switched)
        await world.operators.ask(job, JobWish.PAUSE)
        for node in world.nodes:
            node.workers.resume("meta.upkeep")
        for _ in range(2):
            await asyncio.sleep(3)
            await over(world, world.operators.merge(world.shards()[0]))
        await world.operators.ask(job, JobWish.RESUME)
        await over(world, job)

    play(script)

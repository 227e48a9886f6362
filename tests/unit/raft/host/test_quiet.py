"""A cluster that has stopped ticking, in virtual time: what it sends, and how soon it reacts."""

import asyncio
from collections import Counter
from dataclasses import replace
from itertools import count

import pytest

from dwd.base.errors import Unavailable
from dwd.base.ids import CONTROL_GROUP
from dwd.meta.freshness import Freshness
from dwd.raft.host.engine import Engine
from dwd.raft.options import HostOptions
from dwd.raft.rpc import decode
from dwd.raft.rpc.encode import Encoder
from dwd.raft.rpc.silence import STEADY_LOOKS, SilenceDetector
from dwd.raft.rpc.transport import PeerStream
from dwd.raft.transport import NODES, Activity, Beat, Pace
from tests.sim.work import SimLanes
from tests.support.fakes import raft_cluster
from tests.support.fakes.memory_transport import MemoryTransport
from tests.support.fakes.raft_cluster import GROUP, TestCluster, soon
from tests.support.fakes.virtual_time import SeededRng, VirtualClock, run_virtually
from tests.support.fakes.waiting import until

GROUPS = (CONTROL_GROUP, GROUP)


class QuietCluster(TestCluster):
    """Node 1 leads the control group, and node 2 a hibernating one. `alter` may change or drop each parcel."""

    def __init__(self, directory) -> None:
        super().__init__(directory, 3, options=HostOptions(hibernate_seconds=2), groups=GROUPS)
        self.frames = set()
        self.alter = lambda _source, parcel: parcel

    def count_quiet(self) -> int:
        return sum(node.host.pulse.is_quiet for node in self.nodes)

    async def settle(self) -> None:
        await until(lambda: self.count_quiet() == 3 and all(node.host.hibernates(GROUP) for node in self.nodes))
        await asyncio.sleep(0.05)


@pytest.fixture
def run(tmp_path, monkeypatch):
    seeds, send = count(), MemoryTransport.send
    monkeypatch.setattr(raft_cluster, "SystemClock", VirtualClock)
    monkeypatch.setattr(raft_cluster, "SystemRng", lambda: SeededRng(next(seeds)))
    monkeypatch.setattr(raft_cluster, "ThreadLanes", lambda **_: SimLanes(lambda: 0.001))
    cluster = QuietCluster(tmp_path)

    def send_encoded(transport, node, group, parcels):
        source = transport._node
        cluster.frames.add((source, node, soon(0)))
        if kept := [(group, altered) for parcel in parcels if (altered := cluster.alter(source, parcel))]:
            send(transport, node, group, decode.frame(Encoder(source, int).frame(node, kept))[3][group])

    async def main(scenario):
        async with cluster:
            for node, group in enumerate(GROUPS, 1):
                await (await cluster.leader(group)).host.transfer(group, node, deadline=soon())
            await cluster.settle()
            await scenario(cluster)
            assert not any(node.fatal or node.host._engine.broken for node in cluster.nodes)

    monkeypatch.setattr(MemoryTransport, "send", send_encoded)
    return lambda scenario: run_virtually(main(scenario))


def test_quiet_nodes_do_not_tick_and_talk_only_to_the_control_leader_once_a_second(run, monkeypatch):
    async def scenario(cluster):
        copies, ticks = [Freshness(node.host, node.clock) for node in cluster.nodes], []
        for copy in copies:
            cluster.spawn(copy.run())
        await asyncio.sleep(0.1)
        monkeypatch.setattr(Engine, "_tick", lambda _: ticks.append(soon(0)))
        cluster.frames.clear()
        await asyncio.sleep(12)
        assert not ticks
        assert Counter(frame[:2] for frame in cluster.frames) == dict.fromkeys([(1, 2), (2, 1), (1, 3), (3, 1)], 12)
        assert all(copy.age_seconds() <= 2 for copy in copies)
        assert all(node.host.clock().known == 3 for node in cluster.nodes)
        assert cluster.node(3).host.last_contact(2) <= 1

    run(scenario)


@pytest.mark.parametrize("group", GROUPS)
def test_write_resumes_ticks_everywhere(run, group):
    async def scenario(cluster):
        await cluster.put("a", "1", group)
        assert cluster.count_quiet() == 0
        await until(lambda: all(node.value("a", group) == "1" for node in cluster.nodes), seconds=0.25)
        await cluster.settle()

    run(scenario)


def test_cluster_keeps_ticking_while_a_shard_is_read(run):
    async def scenario(cluster):
        for _ in range(6):
            await cluster.node(3).host.read_index(GROUP, deadline=soon())
            await asyncio.sleep(0.5)
            assert cluster.count_quiet() == 0

    run(scenario)


@pytest.mark.parametrize("group", GROUPS)
@pytest.mark.parametrize(("is_killed", "seconds"), [(True, 0.6), (False, 3.0)])
def test_leader_is_replaced_when_it_fails_just_after_a_pulse(run, group, is_killed, seconds):
    async def scenario(cluster):
        leader = await cluster.leader(group)
        if is_killed:
            await leader.crash()
        cluster.network.isolate(leader.id)
        await until(lambda: set(cluster.leaders(group)) - {leader}, seconds=seconds)
        await until(lambda: not leader.host.leads(group), seconds=2)
        await asyncio.sleep(4)
        assert cluster.count_quiet() == 0
        assert cluster.node(3).host.last_contact(leader.id) > 3

    run(scenario)


@pytest.mark.parametrize("group", GROUPS)
def test_wait_for_a_pulse_counts_towards_the_election_timeout(run, monkeypatch, group):
    async def scenario(cluster):
        leader = await cluster.leader(group)
        cluster.network.isolate(leader.id)
        await until(lambda: set(cluster.leaders(group)) - {leader}, seconds=2.2)

    monkeypatch.setattr(SeededRng, "below", lambda *_: 0)  # the shortest timeouts
    run(scenario)


def test_no_link_is_suspected_until_ticks_resume():
    async def scenario():
        missed = []
        detector = SilenceDetector(missed.append)
        for _ in range(STEADY_LOOKS):
            detector.heard.add(2)
            detector.poll()
        detector.pulse.is_quiet = True
        task = asyncio.get_running_loop().create_task(detector.run())
        await asyncio.sleep(10)
        assert not missed
        detector.pulse.is_quiet = False
        detector.pulse.fire()
        await until(lambda: missed == [2], seconds=0.6)
        task.cancel()

    run_virtually(scenario())


@pytest.mark.parametrize(("activity", "is_sent"), [(Activity.IDLE, [True, False]), (Activity.QUIET, [True, True])])
def test_beat_waits_for_the_next_frame_only_when_it_is_neither_news_nor_a_pulse(activity, is_sent):
    stream = PeerStream(2, "urgent", channels=None, encoder=Encoder(1, int), versions=None, on_broken=None)
    for expected in is_sent:
        queued = stream.queued
        stream.send(NODES, [Pace(sync_us=1), Beat(boot=1, resting=0, activity=activity)])
        assert stream.queued == queued + 1 + expected


def test_read_keeps_its_deadline_when_the_leader_is_cut_off(run):
    async def scenario(cluster):
        cluster.network.isolate(1)
        with pytest.raises(Unavailable):
            await asyncio.wait_for(cluster.node(3).host.read_index(CONTROL_GROUP, deadline=soon(0.5)), 0.7)

    run(scenario)


def test_cluster_keeps_ticking_beside_a_node_that_stays_active(run):
    async def scenario(cluster):
        cluster.alter = lambda source, parcel: (
            replace(parcel, activity=Activity.ACTIVE) if source == 3 and isinstance(parcel, Beat) else parcel
        )
        await until(lambda: cluster.count_quiet() == 0)
        with pytest.raises(AssertionError):
            await until(cluster.count_quiet, seconds=3)

    run(scenario)


@pytest.mark.parametrize("fault", ["pause", "lost pulse", "lost answer"])
def test_leaders_stay_after_a_brief_fault(run, fault):
    async def scenario(cluster):
        terms = [cluster.node(3).host.status(group).term for group in GROUPS]
        if fault == "pause":
            asyncio.get_running_loop().jump(30)
        else:
            cluster.network.cut |= {(1, 2), (1, 3)} if fault == "lost pulse" else {(2, 1)}
            await asyncio.sleep(1.1)
            cluster.network.heal()
        await until(lambda: cluster.count_quiet() == 0)
        await cluster.settle()
        assert [cluster.node(3).host.status(group).term for group in GROUPS] == terms

    run(scenario)


@pytest.mark.parametrize(("jumping", "seconds"), [([1], 2), ([2, 3], 8)])
def test_leadership_moves_when_a_jump_leaves_the_clock_of_a_quiet_leader_alone(run, jumping, seconds):
    async def scenario(cluster):
        for node in jumping:
            cluster.node(node).clock.unix_ms = lambda: VirtualClock().unix_ms() + 60_000
        await until(lambda: not cluster.node(1).host.leads(CONTROL_GROUP), seconds=seconds)

    run(scenario)


@pytest.mark.slow
def test_cluster_serves_and_becomes_quiet_again_after_random_faults_at_rest(run):
    async def scenario(cluster):
        rng = SeededRng()
        for step in range(8):
            await asyncio.sleep(rng.uniform(0, 1))
            cluster.alter = lambda _source, parcel: parcel if rng.below(3) else None
            if not rng.below(3):
                await cluster.nodes[rng.below(3)].restart()
            await asyncio.sleep(rng.uniform(0, 3))
            cluster.alter = lambda _source, parcel: parcel
            await cluster.settle()
            for group in GROUPS:
                await cluster.put("a", str(step), group)
            await cluster.settle()
            assert {node.value("a", group) for node in cluster.nodes for group in GROUPS} == {str(step)}

    run(scenario)

"""A returning node catches up with one copy of each database, however long a step takes."""

import asyncio
import threading
from dataclasses import replace
from types import SimpleNamespace

import pytest

from dwctl.views.status_page import render_catching_up
from dwd.api.admin.rpc.status import group_info
from dwd.base.ids import GroupId
from dwd.base.units import MIB
from dwd.meta.leaderships import get_local_leaderships
from dwd.pb.admin.v1.admin_pb2 import ClusterStatusReply
from dwd.raft.host import compaction, copies, transfers
from dwd.raft.snapshots import incoming_file
from dwd.raft.snapshots.incoming_file import IncomingFile
from dwd.raft.status import SnapshotStage
from dwd.raft.transport import SnapshotChunk
from tests.support.fakes.dict_machine import DictMachine
from tests.support.fakes.raft_cluster import GROUP, PATIENT, TestCluster, soon, stand
from tests.support.fakes.waiting import PATIENCE_SECONDS, until

OPTIONS = replace(PATIENT, tick_ms=10, compaction_entries=40, trailing_entries=5, hibernate_seconds=0)
GROUPS = tuple(map(GroupId, range(1, 7)))


@pytest.fixture(autouse=True)
def short_pauses(monkeypatch):
    monkeypatch.setattr(compaction, "RETRY_SECONDS", 0.0)
    monkeypatch.setattr(transfers, "WAIT_SECONDS", 0.01)
    monkeypatch.setattr(transfers, "RENEW_SECONDS", 0.02)


class Gate:
    """Blocks the first call of a method until it is opened."""

    def __init__(self, monkeypatch, owner, name):
        self.reached, self._opened, original = False, threading.Event(), getattr(owner, name)

        def wait_first(*arguments):
            if not self.reached:
                self.reached = True
                assert self._opened.wait(PATIENCE_SECONDS)
            return original(*arguments)

        monkeypatch.setattr(owner, name, wait_first)

    def open(self):
        self._opened.set()


async def write(cluster, count, group=GROUP):
    """Returns the index of the last write."""
    return max(done.index for done in await asyncio.gather(*(cluster.put(f"k{n}", "v", group) for n in range(count))))


async def leave_behind(cluster, groups=(GROUP,), *, away=1):
    """Makes node 1 lead, and compacts its logs while the last nodes are stopped. Returns node 1 and the last node."""
    leader = cluster.node(1)
    for group in groups:
        stand(leader.host, group)
        await cluster.leader(group)
    for node in cluster.nodes[-away:]:
        await node.stop()
    for group in groups:
        await write(cluster, 60, group)
    await until(lambda: all(leader.host.status(group).first > 20 for group in groups), "the logs to be compacted")
    return leader, cluster.nodes[-1]


async def write_past_compaction(cluster, leader):
    """Writes enough for a compaction, and waits until the leader has considered one."""
    last = await write(cluster, 100)
    checkpoints = leader.machines[GROUP].checkpoints
    await until(
        lambda: leader.host.status(GROUP).first > last - 50 or leader.machines[GROUP].checkpoints > checkpoints + 1,
        "a compaction",
    )
    return last


async def catch_up(node, index, group=GROUP):
    await until(lambda: node.host.status(group).applied >= index, f"node {node.id} to catch up")


def get_stage(node, group=GROUP):
    snapshot = node.host.status(group).snapshot
    return snapshot and snapshot.stage


async def test_each_database_is_copied_once_when_a_node_needs_many_snapshots(tmp_path, monkeypatch):
    async with TestCluster(tmp_path, 3, options=OPTIONS, groups=GROUPS, padding=MIB) as cluster:
        leader, behind = await leave_behind(cluster, GROUPS)
        await until(lambda: all(cluster.node(2).host.status(group).first > 20 for group in GROUPS), "compactions")
        for group in GROUPS[::2]:
            await leader.host.transfer(group, cluster.node(2).id, deadline=soon())
        begun, opened, begin = [], threading.Event(), IncomingFile.begin
        monkeypatch.setattr(IncomingFile, "begin", lambda *a: (begun.append(a), opened.wait(20), begin(*a)))
        await behind.start()
        await until(lambda: len(begun) >= 2 and all(get_stage(behind, group) for group in GROUPS), "all offers")
        stages = [get_stage(behind, group) for group in GROUPS]
        opened.set()
        assert (stages.count(SnapshotStage.COPYING), stages.count(SnapshotStage.QUEUED)) == (2, 4)
        for group in GROUPS:
            await catch_up(behind, 60, group)
        assert {sum(node.machines[group].copies for node in cluster.nodes[:2]) for group in GROUPS} == {1}


async def test_two_returning_nodes_take_turns_at_one_leader(tmp_path):
    options = replace(OPTIONS, snapshot_copies_max=1)
    async with TestCluster(tmp_path, 5, options=options, groups=GROUPS, padding=MIB) as cluster:
        leader, _ = await leave_behind(cluster, GROUPS, away=2)
        for node in cluster.nodes[-2:]:
            await node.start()
        for node in cluster.nodes[-2:]:
            for group in GROUPS:
                await catch_up(node, 60, group)
        assert max(leader.machines[group].copies for group in GROUPS) <= 2


@pytest.mark.parametrize(
    ("owner", "step", "stage"),
    [
        (copies, "write_hashes", SnapshotStage.COPYING),
        (IncomingFile, "begin", SnapshotStage.COPYING),
        (IncomingFile, "hash_range", SnapshotStage.RECEIVING),
        (IncomingFile, "write", SnapshotStage.RECEIVING),
        (IncomingFile, "finish", SnapshotStage.VERIFYING),
        (DictMachine, "install_snapshot", SnapshotStage.INSTALLING),
    ],
)
async def test_one_snapshot_is_enough_when_a_step_outlasts_every_limit(tmp_path, monkeypatch, owner, step, stage):
    monkeypatch.setattr(copies, "IDLE_SECONDS", 3600.0)
    async with TestCluster(tmp_path, 3, options=replace(OPTIONS, snapshot_copy_seconds=0.05)) as cluster:
        leader, behind = await leave_behind(cluster)
        gate, store = Gate(monkeypatch, owner, step), leader.host._copies
        await behind.start()
        await until(lambda: gate.reached, "the step to begin")
        assert get_stage(behind) is stage
        for _ in range(3):
            for copy in store._copies.values():
                copy.idle_since -= 3000
            if stage in {SnapshotStage.COPYING, SnapshotStage.RECEIVING}:
                asked = len(cluster.network.requests)
                await until(lambda asked=asked: len(cluster.network.requests) > asked + 1, "the receiver to ask again")
            store.delete_idle_copies()
        leader.log.pinned = (GROUP,)  # the log is over its budget
        last = await write_past_compaction(cluster, leader)
        gate.open()
        await catch_up(behind, last)
        assert (leader.machines[GROUP].copies, behind.machines[GROUP].installed) == (1, 1)
        assert leader.log.compacted_at_restart[GROUP] == last
        await until(lambda: leader.host.status(GROUP).first > last, "the log to be released")


async def test_a_transfer_ends_when_every_chunk_takes_longer_than_its_timeout(tmp_path, monkeypatch):
    async with TestCluster(tmp_path, 3, options=replace(OPTIONS, snapshot_chunk_seconds=0.0001)) as cluster:
        leader, behind = await leave_behind(cluster)
        serve = copies.Copies.serve

        async def serve_slowly(*arguments):
            async for item in serve(*arguments):
                await asyncio.sleep(0.05 if isinstance(item, SnapshotChunk) else 0)
                yield item

        monkeypatch.setattr(copies.Copies, "serve", serve_slowly)
        await behind.start()
        await catch_up(behind, 60)
        assert leader.machines[GROUP].copies == 1


@pytest.mark.parametrize("reason", ["disk", "silence"])
async def test_the_kept_log_is_bounded(tmp_path, monkeypatch, reason):
    async with TestCluster(tmp_path, 3, options=OPTIONS) as cluster:
        leader, behind = await leave_behind(cluster)
        gate = Gate(monkeypatch, IncomingFile, "finish")
        await behind.start()
        await until(lambda: gate.reached, "the snapshot to arrive")
        last = await write_past_compaction(cluster, leader)
        assert leader.host.status(GROUP).first < last - 90
        if reason == "disk":
            leader.log.pinned, leader.log.has_room = (GROUP,), False
        else:
            monkeypatch.setattr(compaction, "ABSENCE_SECONDS", 0.1)
            cluster.network.isolate(behind.id)
        await until(lambda: leader.host.status(GROUP).first > last - 10, "the log to be compacted")
        cluster.network.heal()
        gate.open()
        await catch_up(behind, last)


async def test_status_says_why_snapshots_repeat_until_there_is_room(tmp_path, monkeypatch):
    async with TestCluster(tmp_path, 3, options=OPTIONS) as cluster:
        leader, behind = await leave_behind(cluster)

        def render():
            info = group_info(leader.host.status(GROUP))
            return " ".join(render_catching_up(ClusterStatusReply(groups=[info])))

        leader.log.pinned, leader.log.has_room = (GROUP,), False
        gate = Gate(monkeypatch, IncomingFile, "finish")
        await behind.start()
        await until(lambda: gate.reached, "the snapshot to arrive")
        assert not render()
        for _ in range(2):
            last = await write(cluster, 100)
            await until(lambda last=last: leader.host.status(GROUP).first > last, "the log to be given up")
            previous, gate = gate, Gate(monkeypatch, IncomingFile, "finish")
            previous.open()
            await until(lambda gate=gate: gate.reached, "another snapshot to arrive")
            assert "free up space in its data_dir" in render()
        leader.log.has_room = True
        last = await write_past_compaction(cluster, leader)
        gate.open()
        await catch_up(behind, last)
        await until(lambda: not render(), "the warning to end")
        assert behind.machines[GROUP].installed == 3


async def test_second_snapshot_is_enough_when_the_log_fits_the_spare_space(tmp_path, monkeypatch):
    async with TestCluster(tmp_path, 3, options=OPTIONS) as cluster:
        leader, behind = await leave_behind(cluster)
        leader.log.pinned, leader.log.has_room, leader.log.has_spare_room = (GROUP,), False, True
        first = Gate(monkeypatch, IncomingFile, "finish")
        await behind.start()
        await until(lambda: first.reached, "the snapshot to arrive")
        await write(cluster, 100)
        await until(lambda: leader.host.status(GROUP).is_short_of_log_space, "the log to be given up")
        second = Gate(monkeypatch, IncomingFile, "finish")
        first.open()
        await until(lambda: second.reached, "another snapshot to arrive")
        last = await write_past_compaction(cluster, leader)
        second.open()
        await catch_up(behind, last)
        assert behind.machines[GROUP].installed == 2
        await until(lambda: leader.host.status(GROUP).first > last, "the log to be released")


@pytest.mark.parametrize("event", ["receiver restarts", "leader changes"])
async def test_catching_up_ends_after_an_interruption(tmp_path, event):
    async with TestCluster(tmp_path, 3, options=OPTIONS, groups=GROUPS, padding=MIB) as cluster:
        leader, behind = await leave_behind(cluster, GROUPS)
        cluster.network.hang_next_chunk = True
        await behind.start()
        await until(lambda: not cluster.network.hang_next_chunk, "a transfer to hang")
        if event == "receiver restarts":
            await behind.restart()
        else:
            for group in GROUPS:
                await leader.host.transfer(group, cluster.node(2).id, deadline=soon())
        for group in GROUPS:
            await catch_up(behind, await write(cluster, 1, group), group)
        assert max(node.machines[group].copies for node in cluster.nodes[:2] for group in GROUPS) <= 2


async def test_leadership_stays_while_a_snapshot_is_under_way(tmp_path, monkeypatch):
    async with TestCluster(tmp_path, 3, options=OPTIONS) as cluster:
        leader, behind = await leave_behind(cluster)
        gate = Gate(monkeypatch, IncomingFile, "finish")
        await behind.start()
        await until(lambda: gate.reached, "the snapshot to arrive")
        pace, checks = leader.host._engine.pace, []
        pace.slow = True
        monkeypatch.setattr(pace, "update_status", checks.append)
        await until(lambda: len(checks) > 3, "the slow disk to be noticed")
        led = get_local_leaderships(leader.host).groups
        gate.open()
        assert [(group.group, group.fit) for group in led] == [(GROUP, ())]
        await cluster.leader(other_than=leader)


async def test_a_receiver_without_space_asks_again_only_when_it_has_some(tmp_path, monkeypatch):
    async with TestCluster(tmp_path, 3, options=OPTIONS) as cluster:
        _, behind = await leave_behind(cluster)
        disk, looks = SimpleNamespace(free=0), []
        for module in (incoming_file, transfers):
            monkeypatch.setattr(module, "shutil", SimpleNamespace(disk_usage=lambda _: looks.append(1) or disk))
        await behind.start()
        await until(lambda: len(looks) > 10, "the receiver to wait")
        assert (get_stage(behind), len(cluster.network.requests)) == (SnapshotStage.NO_SPACE, 1)
        disk.free = 1 << 40
        await catch_up(behind, 60)


async def test_a_follower_accepts_no_more_old_entries_than_it_can_keep_in_memory(tmp_path):
    options = replace(PATIENT, tick_ms=10, backlog_bytes_max=100)
    async with TestCluster(tmp_path, 3, options=options) as cluster:
        leader, slow = cluster.node(1), cluster.node(3)
        stand(leader.host)
        await catch_up(slow, await write(cluster, 1))
        slow.machines[GROUP].gate.clear()
        await write(cluster, 100)
        replica = slow.host._engine.replicas[GROUP]
        await until(lambda: replica._is_backlogged, "the follower to notice its backlog")
        cluster.network.isolate(slow.id)
        last = await write(cluster, 100)
        sent, receive = [], replica.receive
        replica.receive = lambda node, parcels: (receive(node, parcels), sent.extend(parcels))
        cluster.network.heal()
        await until(lambda: sum(bool(getattr(parcel, "entries", ())) for parcel in sent) > 2, "entries to be sent")
        accepted = slow.host.status(GROUP).last
        slow.machines[GROUP].gate.set()
        assert accepted <= last - 100
        await catch_up(slow, last)

"""A long backup holds back little, lets prunes run, keeps its work, and uses the other nodes."""

import asyncio
import json
import os
from dataclasses import replace
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from dwd.base.errors import Busy, StorageFailed, Unavailable
from dwd.base.json_form import from_json
from dwd.base.units import GIB, MIB
from dwd.features.backup import pace
from dwd.features.backup.api import peers
from dwd.features.backup.capture import prune_turns, run_job, tree_builder
from dwd.features.backup.capture.copier import Copier
from dwd.features.backup.capture.hold_limits import FreeSpace, MetadataDisk, cap_hold_limit, compute_hold_limit
from dwd.features.backup.capture.policies import schedule_name
from dwd.features.backup.capture.policy_cursors import policy_cursors
from dwd.features.backup.capture.spread import ScanRound
from dwd.features.backup.capture.status import read_policy_status
from dwd.features.backup.capture.sweeper import HoldSweeper
from dwd.features.backup.capture.tree_builder import Cursor, TreeBuilder
from dwd.features.backup.catalogue import repo_lock
from dwd.features.backup.catalogue.entries import Policy
from dwd.features.backup.core.timetable import Timetable
from dwd.features.backup.schedules import set_schedule
from dwd.meta.core.control.job_rows import JobState
from dwd.meta.jobs.leased import LeasedJob
from dwd.meta.jobs.time_left import read_seconds_left
from dwd.pb.admin.v1.backups_pb2 import GetFreeSpaceReply
from tests.support.fakes.meta_nodes import SHARD, soon
from tests.support.fakes.waiting import until
from tests.support.features.long_backups import open_store
from tests.support.features.restore_among_splits import reshard

KEYS = "abcdefnopqrs"
BLOCK = 20_000


@pytest.fixture
async def store(tmp_path, monkeypatch, request):
    async with open_store(tmp_path, monkeypatch, nodes=getattr(request, "param", 1)) as opened:
        for key in KEYS:
            await opened.write(key, os.urandom(BLOCK))
        yield opened


@pytest.fixture
def reads(store, monkeypatch):
    """The blocks that have been read."""
    blocks, read = [], store.shelf.read

    async def count(block, **options):
        blocks.append(block.block)
        return await read(block, **options)

    monkeypatch.setattr(store.shelf, "read", count)
    return blocks


def after_each(monkeypatch, method, act):
    """Calls `act` with the builder and the number of the call, after each call of its method."""
    original, calls = getattr(TreeBuilder, method), []

    async def run(builder, *arguments):
        await original(builder, *arguments)
        calls.append(None)
        await act(builder, len(calls))

    monkeypatch.setattr(TreeBuilder, method, run)


@pytest.fixture
def rounds(monkeypatch):
    """The rounds of scans that have begun."""
    begun, run = [], ScanRound.run
    monkeypatch.setattr(ScanRound, "run", lambda scan, *arguments: begun.append(scan) or run(scan, *arguments))
    return begun


async def test_scan_ends_when_clients_delete_more_than_the_hold_limit(store, reads, rounds, monkeypatch):
    async def churn(_builder, number):
        if number <= 5:
            for key in ("a-scratch", "z-scratch"):
                await store.write(key, os.urandom(BLOCK))
                await store.write(key, None)
            await store.write("z-ahead", os.urandom(BLOCK))
            await until(lambda: rounds[-1].is_interrupted)

    async def record_bases(builder, _):
        bases.add(builder._cursor.bases)

    bases = set()
    await store.set_policy(hold_bytes=5 * BLOCK)
    after_each(monkeypatch, "_save_slice", churn)
    after_each(monkeypatch, "_checkpoint", record_bases)
    await store.back_up()
    assert (bases, len(reads)) == ({1}, len(KEYS) + 1)
    assert (await store.read_backup())[1] == store.model


@pytest.mark.slow
async def test_failed_incremental_backup_is_continued_after_a_prune(store, reads, monkeypatch):
    async def fail(*_):
        raise StorageFailed("test.failed", "the target failed")

    await store.back_up()
    first = await read_policy_status(store.parts, "all", Policy(repo="vault"))
    for key in KEYS:
        await store.write(key, os.urandom(BLOCK))
    reads.clear()
    with monkeypatch.context() as patch:
        after_each(patch, "_checkpoint_and_trim", fail)
        assert (await store.node.run("backup.run", policy="all")).state is JobState.FAILED
    (hold,) = await store.list_holds()
    status = await read_policy_status(store.parts, "all", Policy(repo="vault"))
    assert hold.since > first.track.last.cut
    assert status.recoverable_unix_ms == first.recoverable_unix_ms
    assert (await store.node.run("backup.prune", repo="vault")).state is JobState.DONE
    await store.back_up()
    assert ([row.hold for row in await store.list_holds()], len(reads)) == ([hold.hold], len(KEYS))
    assert (await store.read_backup())[1] == store.model
    assert not await repo_lock.list_kept_trees(store.parts, "vault")


@pytest.mark.slow
async def test_prune_runs_during_a_long_scan_and_deletes_none_of_its_files(store, reads, rounds, monkeypatch):
    async def start_prune(_builder, number):
        if number == 2:
            prunes.append(await store.node.start("backup.prune", repo="vault"))
            await until(lambda: rounds[-1].is_ending)
        generations.append((await repo_lock.read_claims(store.parts, "vault")).generation)

    prunes, generations = [], []
    monkeypatch.setattr(prune_turns, "CLAIM_SECONDS", 0)
    after_each(monkeypatch, "_save_slice", start_prune)
    await store.back_up()
    assert (await store.node.ended(prunes[0])).state is JobState.DONE
    assert (generations[0], generations[-1], len(reads)) == (0, 1, len(KEYS))
    assert (await store.read_backup())[1] == store.model


async def test_blocks_are_not_copied_again_after_a_broken_hold_and_a_prune(store, reads, monkeypatch):
    async def break_hold(_builder, number):
        if number == 4:
            await store.write("scratch", os.urandom(10 * BLOCK))
            await store.write("scratch", None)

    await store.set_policy(hold_bytes=5 * BLOCK)
    monkeypatch.setattr(run_job, "BASES_MAX", 1)
    after_each(monkeypatch, "_save_slice", break_hold)
    assert (await store.node.run("backup.run", policy="all")).error_code == "meta.history_lost"
    assert (await store.node.run("backup.prune", repo="vault")).state is JobState.DONE
    await store.back_up()
    assert len(reads) == len(KEYS)
    assert (await store.read_backup())[1] == store.model


async def test_long_run_waits_for_a_target_that_has_failed(store, monkeypatch):
    async def fail(_builder, number):
        if number in {2, 3}:
            raise StorageFailed("test.failed", "input/output error")

    monkeypatch.setattr(run_job, "LONG_RUN_SECONDS", 0)
    after_each(monkeypatch, "_save_slice", fail)
    await store.back_up()
    assert (await store.read_backup())[1] == store.model


@pytest.mark.slow
async def test_slice_ends_within_a_large_object_and_the_next_resumes_there(store, reads, monkeypatch):
    async def record_position(builder, _):
        positions.append(builder._cursor.scanned.key)

    positions = []
    monkeypatch.setattr(pace, "BATCH_BYTES_MAX", 4 * MIB)
    await store.write("c", os.urandom(4 * MIB) * 5)
    after_each(monkeypatch, "_save_slice", record_position)
    await store.back_up()
    assert (positions.count("b"), len(reads)) == (5, len(KEYS) + 4)
    assert (await store.read_backup())[1] == store.model


async def test_job_that_release_1_3_began_is_resumed(store, reads, monkeypatch):
    report = LeasedJob.report
    released = {"source", "hold", "since", "started_unix_ms", "bases", "tree", "scanned", "rows"}

    async def forget_new_fields(job, *, cursor=None, **options):
        if cursor and from_json(Cursor, cursor).rows == 4:
            monkeypatch.setattr(LeasedJob, "report", report)
            old = {name: value for name, value in json.loads(cursor).items() if name in released}
            await report(job, cursor=json.dumps(old).encode(), flush=True)
            monkeypatch.setattr(tree_builder, "list_other_nodes", lambda _: list(store.peers.servers))
            raise Unavailable("test.upgraded", "the node restarted")
        await report(job, cursor=cursor, **options)

    monkeypatch.setattr(LeasedJob, "report", forget_new_fields)
    await store.back_up()
    assert (LeasedJob.report, len(reads)) == (report, len(KEYS))
    assert (await store.read_backup())[1] == store.model


async def test_plan_and_progress_give_a_total_and_the_time_left(store, monkeypatch):
    async def record_progress(builder, _):
        rows.append(await store.parts.jobs.get(builder._job.id, deadline=soon()))

    rows = []
    plan, _ = await store.parts.jobs.plan("backup.run", {"policy": "all"}, force=False)
    assert plan.total == len(KEYS)
    assert "12 versions" in plan.estimates[0]
    assert "takes about" in plan.estimates[0]
    after_each(monkeypatch, "_save_slice", record_progress)
    await store.back_up()
    assert [(row.done, row.total) for row in rows[:2]] == [(2, len(KEYS)), (4, len(KEYS))]
    assert read_seconds_left(rows[0].cursor) is not None
    assert read_seconds_left(rows[-1].cursor) == 0
    plan, _ = await store.parts.jobs.plan("backup.run", {"policy": "all"}, force=False)
    assert "since b1" in plan.estimates[0]


@pytest.mark.parametrize("store", [3], indirect=True)
@pytest.mark.parametrize("down", [(), (2, 3)], ids=["up", "down"])
async def test_nodes_share_the_scan_and_its_bandwidth(store, down):
    await reshard(store, SHARD)
    await store.set_policy(bytes_per_second=30 * MIB)
    store.peers.down.update(down)
    await store.back_up()
    first = dict(reversed(store.peers.requests))
    assert {node: request.order.bytes_per_second for node, request in first.items()} == {2: 10 * MIB, 3: 10 * MIB}
    assert first[2].order.keys != first[3].order.keys
    assert (await store.read_backup())[1] == store.model


@pytest.mark.parametrize("store", [3], indirect=True)
async def test_node_runs_one_slice_of_a_policy_at_a_time(store):
    await store.back_up()
    node, request = store.peers.requests[0]
    server = store.peers.servers[node]
    results = await asyncio.gather(server.scan(request), server.scan(request), return_exceptions=True)
    assert [isinstance(result, Busy) for result in results] == [False, True]


class Meter:
    def __init__(self, object_bytes):
        disk = MetadataDisk(free_bytes=100 * GIB, total_bytes=200 * GIB, shards=(SHARD,))
        self.space = FreeSpace(object_bytes=object_bytes, disks=(disk,))

    async def measure_space(self):
        return self.space


@pytest.mark.parametrize(
    ("settings", "limit"),
    [({}, 500 * GIB), ({"hold_bytes": GIB}, GIB), ({"hold_bytes_fixed": True}, 8 * GIB)],
    ids=["default", "explicit", "explicit default"],
)
async def test_only_a_default_hold_limit_follows_the_free_space(store, monkeypatch, settings, limit):
    async def sweep(_builder, number):
        if number == 1:
            await HoldSweeper(store.parts, Meter(1000 * GIB)).work()
            during.extend(await store.list_holds())

    during = []
    await store.set_policy(**settings)
    after_each(monkeypatch, "_save_slice", sweep)
    await store.back_up()
    await HoldSweeper(store.parts, Meter(1000 * GIB)).work()
    assert [row.bytes_max for row in (*during, *await store.list_holds())] == [limit, limit]


async def test_hold_frees_its_data_when_the_devices_fill_up(store):
    await store.back_up()
    await store.write("a", os.urandom(2 * MIB))
    await store.write("a", None)
    await HoldSweeper(store.parts, Meter(1 * MIB)).work()
    await store.write("b", b"clients go on")
    await HoldSweeper(store.parts, Meter(1 * MIB)).work()
    assert not await store.list_holds()


async def test_hold_counts_only_rows_and_inline_data_against_the_metadata_disk(store):
    await store.back_up()
    await store.write("a", os.urandom(2 * MIB))
    await store.write("a", None)
    meter = Meter(1000 * GIB)
    meter.space = replace(
        meter.space, disks=(MetadataDisk(free_bytes=516 * MIB, total_bytes=8 * GIB, shards=(SHARD,)),)
    )
    await HoldSweeper(store.parts, meter).work()
    assert [row.bytes_max > 4 * GIB for row in await store.list_holds()] == [True]
    meter.space = replace(meter.space, disks=(replace(meter.space.disks[0], free_bytes=512 * MIB),))
    await HoldSweeper(store.parts, meter).work()
    assert [row.bytes_max - row.bytes_held for row in await store.list_holds()] == [0]


async def test_rows_of_a_small_hold_cannot_fill_the_disk_beside_a_large_hold():
    disk = MetadataDisk(free_bytes=GIB, total_bytes=100 * GIB, shards=(2, 3))
    space = FreeSpace(object_bytes=10_000 * GIB, disks=(disk,))
    blocks, rows = (
        SimpleNamespace(bytes_held=500 * GIB, row_bytes=MIB),
        SimpleNamespace(bytes_held=94 * GIB, row_bytes=94 * GIB),
    )
    assert cap_hold_limit(compute_hold_limit(space, {2: [blocks], 3: [rows]}), space, 3, rows) < 95 * GIB


async def test_metadata_disks_limit_holds_while_too_few_nodes_answer_for_the_profile(monkeypatch):
    reply = GetFreeSpaceReply(free_bytes=GIB, total_bytes=2 * GIB, shards=[1], devices=[{"free_bytes": 9 * GIB}])
    monkeypatch.setattr(peers, "call_nodes", AsyncMock(return_value={1: reply}))
    monkeypatch.setattr(peers, "add_capacity", lambda *_: None)
    space = await peers.GrpcPeers(None).measure_space()
    assert (space.object_bytes, [disk.free_bytes for disk in space.disks]) == (3 * GIB, [GIB])


async def test_copier_waits_again_when_devices_are_away_a_day_later():
    now = [0.0]
    clock = SimpleNamespace(monotonic=lambda: now[0], unix_ms=int)
    copier = object.__new__(Copier)
    vars(copier).update(_dr=SimpleNamespace(clock=clock), started_unix_ms=0, _wait_deadline=None)
    waited_in_vain = []
    for now[0] in (0.0, 301.0, 86_400.0):
        waited_in_vain.append(copier._has_waited_in_vain())
    assert waited_in_vain == [False, True, False]


async def test_running_backup_follows_a_new_bandwidth(store, monkeypatch):
    async def change_policy(_builder, number):
        if number == 1:
            await store.set_policy(bytes_per_second=GIB)
            await asyncio.Event().wait()  # only the heartbeat can end this attempt

    rates, create = [], pace.Pace.__init__
    monkeypatch.setattr(pace.Pace, "__init__", lambda *a, **k: rates.append(k["bytes_per_second"]) or create(*a, **k))
    monkeypatch.setattr(run_job, "SPEAK_SECONDS", 0.02)
    after_each(monkeypatch, "_save_slice", change_policy)
    await store.back_up()
    assert (rates[0], rates[-1]) == (0, GIB)
    assert (await store.read_backup())[1] == store.model


@pytest.mark.parametrize("is_scheduled", [True, False])
async def test_scheduled_backup_starts_early_when_its_hold_is_half_full(store, is_scheduled):
    await store.set_policy(hold_bytes=5 * BLOCK)
    if is_scheduled:
        daily, arguments = Timetable(cron="daily"), {"policy": "all"}
        await set_schedule(
            store.parts, schedule_name("all"), kind="backup.run", arguments=arguments, timetable=daily, asked_by="ann"
        )
    await store.back_up()
    for key in "abc":
        assert not store.parts.jobs.live()
        await store.write(key, None)
        await HoldSweeper(store.parts).work()
    await store.meta.refresh_view(deadline=soon())
    for row in store.parts.jobs.live():
        await store.node.ended(row.job)
    assert (await policy_cursors(store.parts).find("all")).value.last.backup == (2 if is_scheduled else 1)

"""A restore spreads over the nodes, resumes where it stopped, obeys its limit, and takes named buckets first."""

import asyncio
import hashlib

import pytest

from dwd.base.errors import Conflict, InvalidArgument, NotFound, Unavailable
from dwd.base.units import KIB, MIB
from dwd.features.backup.pace import Pace
from dwd.features.backup.restore import attempts, slice_server, spread
from dwd.features.backup.restore.core.order import NameRange
from dwd.features.backup.restore.history import read_restore_record
from dwd.features.backup.restore.peers import SliceOrder
from dwd.features.backup.restore.planner import OBJECTS, PROVE
from dwd.features.backup.restore.progress import status_lines
from dwd.features.backup.restore.slice_job import DelegatedJob
from dwd.meta.core.control.job_rows import JobWish
from dwd.meta.core.fencing import Fence
from dwd.meta.jobs.kinds import LeaseLost
from dwd.objects.bodies import GivenBody
from dwd.objects.core.headers import DEFAULT
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.restore_site import OWNER
from tests.support.fakes.waiting import until
from tests.support.features.backup import keep_versions
from tests.support.features.spread_restores import Batches, fail_periodically, open_spread_site, stop_at

pytestmark = pytest.mark.slow

KEYS = [f"k{number:02}" for number in range(40)]
VERSIONS = len(KEYS) + 8


def make_body(key):
    return hashlib.shake_128(key.encode()).digest(20 * KIB if key.endswith("0") else 100)


@pytest.fixture
async def new(tmp_path, site, monkeypatch):
    """The backup has one bucket, in which one key has more versions than a slice."""
    await keep_versions(site)
    for key in (*["k17"] * 8, *KEYS):
        await site.put(key, make_body(key))
    await site.back_up()
    async with open_spread_site(tmp_path / "new", site, monkeypatch) as made:
        yield made


@pytest.fixture
def batches(monkeypatch):
    return Batches(monkeypatch)


async def check_complete(site, new, job):
    proof = await new.proof(job)
    assert (proof.proven, proof.spared, proof.kept) == (VERSIONS, 0, 0)
    assert proof.restored_root == proof.saved_root == (await read_restore_record(new.parts, job)).manifest_root
    assert await new.rows() == await site.rows()
    assert await new.get("k30") == make_body("k30")


async def test_every_node_writes_and_verifies_a_part_of_one_bucket(site, new, batches):
    async def wait_for_the_others(job, batch):
        if not isinstance(job, DelegatedJob):
            await until(lambda: all(new.peers.finished[node, job.step_name] for node in new.peers.servers))

    batches.before = wait_for_the_others
    await check_complete(site, new, await new.start())
    assert len(batches.list_keys(OBJECTS)) == len(batches.list_keys(PROVE)) == VERSIONS


async def test_small_restore_calls_no_other_node(new):
    assert (await new.restore(bucket="photos", prefix="k00")).proven == 1
    assert not any(server._sessions for server in new.peers.servers.values())


async def test_runner_takes_the_whole_range_when_no_other_node_can_help(site, new, monkeypatch):
    cuts, cut = [], spread.SpreadStep._cut
    monkeypatch.setattr(spread.SpreadStep, "_cut", lambda *arguments: cuts.append(1) or cut(*arguments))
    new.peers.unreachable = set(new.peers.servers)
    assert "3 other nodes take no part" in (plan := await new.plan())
    assert "on 1 node" in plan
    await check_complete(site, new, await new.start())
    assert len(cuts) == 2  # the first slice of each step
    assert not new.peers.rates


async def test_node_that_returns_joins_a_running_restore(site, new, batches):
    new.peers.unreachable = set(new.peers.servers)

    async def bring_back(job, batch):
        if batch[0].slot.key > "k08" and new.peers.unreachable:
            new.peers.unreachable = set()
            await until(lambda: all(server._sessions for server in new.peers.servers.values()))

    batches.before = bring_back
    await check_complete(site, new, await new.start())
    assert any(new.peers.finished[node, OBJECTS] for node in new.peers.servers)


@pytest.mark.parametrize("period", [4, 5, 7])
async def test_each_version_counts_once_when_nodes_and_the_runner_fail(site, new, batches, period):
    failures = fail_periodically(new, batches, period)
    await check_complete(site, new, await new.start())
    assert len(failures) > 3


async def test_error_of_another_node_is_decided_by_the_runner(site, new, batches):
    async def fail_elsewhere(job, batch):
        if isinstance(job, DelegatedJob):
            raise TypeError("a bug")

    batches.before = fail_elsewhere
    await check_complete(site, new, await new.start())


@pytest.mark.parametrize("step", [OBJECTS, PROVE])
async def test_next_runner_continues_from_the_cursor(site, new, batches, step):
    new.peers.servers.clear()
    stops = [Unavailable("meta.no_leader", "none")]

    async def stop_once(job, batch):
        if job.step_name == step and batch[-1].slot.key >= "k30" and stops:
            raise stops.pop()

    batches.before = stop_once
    await check_complete(site, new, await new.start())
    assert not stops
    assert len(batches.list_keys(step)) == VERSIONS


@pytest.mark.parametrize("how", ["fail", "cancel"])
async def test_second_attempt_writes_only_the_rest_and_verifies_all(site, new, batches, how):
    await stop_at(new, batches, "k30", how)
    await check_complete(site, new, await new.start(bandwidth="1GiB"))
    assert "k27" <= min(batches.list_keys(OBJECTS)) <= "k30"
    assert len(batches.list_keys(PROVE)) == VERSIONS


@pytest.mark.parametrize("change", [{"fresh": "true"}, {"overwrite": "true"}, {"first": "photos"}, {}])
async def test_second_attempt_starts_over_if_it_writes_something_else(site, new, batches, change):
    await stop_at(new, batches, "k30", "fail")
    if not change:
        await site.put("k00", b"later")
        await site.back_up()
    await new.restore(**change)
    assert min(batches.list_keys(OBJECTS)) == "k00"


async def hold_a_slice(new, batches):
    """Starts a restore in which another node stops before a batch. Returns the job, that batch, its task and a gate."""
    held, gate = [], asyncio.Event()

    async def hold(job, batch):
        if not isinstance(job, DelegatedJob):
            await until(lambda: held)
        elif not held:
            held.extend((batch, asyncio.current_task()))
            await gate.wait()

    batches.before = hold
    job = await new.start()
    await until(lambda: held)
    return job, *held, gate


async def cut_off(new, task):
    """Makes the node that runs this task unreachable. It does not notice."""
    (lost,) = (
        node
        for node, server in new.peers.servers.items()
        if any(session.run.task is task for session in server._sessions.values())
    )

    async def fail(node, *_):
        if node == lost:
            new.peers.unreachable.add(node)
            raise Unavailable("rpc.unavailable", "the node is cut off")

    new.peers.after_call = fail
    await until(lambda: new.peers.unreachable)
    return new.peers.servers[lost]


@pytest.mark.parametrize("knows", [True, False])
async def test_slice_that_outlives_its_job_writes_nothing(new, batches, monkeypatch, knows):
    job, batch, task, gate = await hold_a_slice(new, batches)
    fence = Fence(job=job, epoch=new.meta.view.job(job).epoch)
    batches.before = lambda *_: asyncio.Event().wait()
    server = await cut_off(new, task)
    await new.parts.jobs.ask(job, JobWish.CANCEL, deadline=soon())
    await new.node.ended(job)
    with pytest.raises(LeaseLost):
        await server.restore(SliceOrder(fence=fence, step_name=OBJECTS, names=NameRange()), 0)
    if not knows:
        monkeypatch.setattr(DelegatedJob, "require_lease", lambda _: None)
    gate.set()
    assert isinstance(await task, Conflict)
    assert not {row[0] for row in await new.rows()} & {item.slot.key for item in batch}


async def test_slice_that_outlives_its_call_does_not_bring_back_a_deleted_version(new, batches):
    job, batch, task, gate = await hold_a_slice(new, batches)
    key, deleting = batch[-1].slot.key, asyncio.Lock()

    async def delete_and_release(running, _):
        if running.step_name != PROVE:
            return
        async with deleting:
            if not gate.is_set():
                version = (await new.objects.head(OWNER, "photos", key, deadline=soon())).version
                await new.objects.delete_version(OWNER, "photos", key, version, deadline=soon())
                gate.set()
                assert await task is None

    batches.before = delete_and_release
    await cut_off(new, task)
    proof = await new.proof(job)
    assert (proof.proven, proof.spared) == (VERSIONS - 1, 1)
    assert len(await new.rows()) == VERSIONS - 1


async def test_slice_stops_when_it_is_no_longer_polled(new, batches, monkeypatch):
    monkeypatch.setattr(slice_server, "UNPOLLED_SECONDS", 0.5)
    _, _, task, _ = await hold_a_slice(new, batches)
    await cut_off(new, task)
    await until(task.cancelled)


async def test_nodes_share_one_limit_that_can_change(site, new, batches, monkeypatch):
    charged, throttle = [], Pace.throttle

    async def record(pace, size):
        charged.append((pace.bytes_per_second, size))
        await throttle(pace, size)

    async def wait_for_all_nodes(job, batch):
        await until(lambda: 2 * MIB in new.peers.rates)
        if not changed:
            changed.append(await attempts.set_bandwidth(new.parts, job.id, 4 * MIB))
        await until(lambda: MIB in new.peers.rates)

    changed, batches.before = [], wait_for_all_nodes
    monkeypatch.setattr(Pace, "throttle", record)
    await check_complete(site, new, job := await new.start(bandwidth="8MiB"))
    assert sum(size for _, size in charged) >= 2 * sum(len(make_body(key)) for key in KEYS)
    assert 0 not in new.peers.rates
    with pytest.raises(Conflict, match="has ended"):
        await attempts.set_bandwidth(new.parts, job, 0)


async def test_low_limit_holds_a_restore_back_until_it_is_lifted(site, new, batches):
    job = await new.start(bandwidth="10")
    await until(lambda: batches.seen)
    await asyncio.sleep(0.2)
    assert len(batches.seen) <= 6
    assert not new.peers.rates
    await attempts.set_bandwidth(new.parts, job, 0)
    await check_complete(site, new, job)


@pytest.mark.parametrize("nodes", [1, 4])
async def test_named_buckets_come_first_and_every_bucket_once(site, new, batches, nodes):
    if nodes == 1:
        new.peers.servers.clear()
    for bucket in ("aaa", "photos-2", "pho", "zzz"):
        await site.objects.create_bucket(OWNER, bucket, deadline=soon())
        await site.objects.put(OWNER, bucket, "k", GivenBody(b"1"), headers=DEFAULT, deadline=soon())
    await site.back_up()
    lines, stops = [], [Unavailable("meta.no_leader", "none")]

    async def look_and_stop(job, batch):
        if nodes == 1 and batch[0].bucket == "pho" and stops:
            await job.report(flush=True)
            await new.meta.refresh_view(deadline=soon())
            lines.extend(status_lines(new.parts))
            raise stops.pop()

    batches.before = look_and_stop
    proof = await new.restore(first="zzz, photos,zzz")
    assert (proof.proven, proof.restored_root) == (VERSIONS + 4, proof.saved_root)
    order = list(dict.fromkeys(bucket for _, bucket, _ in batches.seen))
    assert order[0] == "zzz"
    if nodes == 1:
        assert order == ["zzz", "photos", "aaa", "pho", "photos-2"]
        assert len(batches.list_keys(OBJECTS)) == VERSIONS + 4
        assert "(done with zzz, photos)" in lines[0]


async def test_bad_order_or_limit_is_refused(new):
    with pytest.raises(NotFound, match="'fotos' is not in the backup") as refusal:
        await new.plan(first="photos,fotos")
    assert "photos" in refusal.value.hint
    for arguments in ({"first": "a,,b"}, {"first": "photos", "bucket": "photos"}, {"bandwidth": "fast"}):
        with pytest.raises(InvalidArgument):
            await new.plan(**arguments)

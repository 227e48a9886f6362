"""When a continuous policy archives, and which requests that takes. The archiver's clock is advanced by the test."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from dwd.base.errors import Conflict, InvalidArgument, SafetyRefused
from dwd.base.json_form import from_json
from dwd.base.units import KIB, MIB
from dwd.features.backup.api import backups
from dwd.features.backup.capture import intervals
from dwd.features.backup.capture.archiver import Archiver, Shipper
from dwd.features.backup.capture.flush import flush_policy
from dwd.features.backup.capture.policy_cursors import policy_cursors
from dwd.features.backup.capture.status import BackupWatch
from dwd.features.backup.capture.sweeper import HoldSweeper
from dwd.features.backup.catalogue.entries import Policy, policies
from dwd.features.backup.catalogue.lookup import open_named_repo
from dwd.features.backup.context import DrContext, dr_context
from dwd.features.backup.kind_handlers import BackupPolicyEntry, BackupPolicyHandler
from dwd.features.backup.maintenance.watch import VerifyWatch
from dwd.features.backup.repository.chain import read_end_markers
from dwd.pb.admin.v1 import backups_pb2 as pb
from dwd.runtime.pacing import PACE_FULL
from tests.support.fakes.features import FakeContext
from tests.support.fakes.meta_nodes import CLOCK

MONTH_SECONDS = 30 * 86_400


@pytest.fixture
def set_policy(keep, monkeypatch):
    monkeypatch.setattr(backups, "peer_of", lambda _: "ann")
    servicer = backups.BackupsServicer(FakeContext(components={dr_context: keep.parts}))

    async def call(name="p", **settings):
        return await servicer.SetBackupPolicy(pb.SetBackupPolicyRequest(name=name, settings=settings), None)

    return call


class Archive:
    """Runs the archiver's steps one at a time, each some seconds after the last."""

    def __init__(self, keep, monkeypatch):
        self.keep, self.shipper = keep, None
        self.skipped = 3_600.0  # the clock stays ahead on a slow machine, so that no deadline is in the past
        clock = SimpleNamespace(monotonic=lambda: CLOCK.monotonic() + self.skipped, unix_ms=CLOCK.unix_ms)
        monkeypatch.setattr(DrContext, "clock", clock)

    async def start(self):
        await self.keep.back_up("first")
        parts = self.keep.parts
        self.track = (await policy_cursors(parts).find("p")).value
        self.shipper = Shipper(parts, "p", (await policies(parts).find("p")).value, self.track)
        await self.step()

    async def step(self, seconds=1.0):
        self.skipped += seconds
        await self.shipper.archive_changes(self.track.last.cut)

    async def saved_keys(self):
        view = await (await self.keep.reader()).view_at()
        return {version.name.key async for version in view.versions()}


@pytest.fixture
def archive(keep, monkeypatch):
    return Archive(keep, monkeypatch)


async def test_interval_follows_the_rpo_only_in_a_policy_that_is_created_with_one(set_policy):
    async def interval(name, **settings):
        return (await set_policy(name, repo="r", continuous=True, **settings)).archive_every_seconds

    assert await interval("new", rpo_objective_seconds=900) == 300
    assert await interval("new", rpo_objective_seconds=60) == 20
    assert await interval("plain") == 1
    assert await interval("plain", rpo_objective_seconds=900) == 1
    assert await interval("plain", archive_interval_seconds=0) == 300
    assert await interval("plain", archive_interval_seconds=450) == 450
    assert await interval("plain", keep_last=3) == 450
    for bad in ({"rpo_objective_seconds": 899}, {"rpo_objective_seconds": 86_400, "archive_interval_seconds": 3_601}):
        with pytest.raises(InvalidArgument, match="archive_interval"):
            await interval("plain", **bad)
    assert intervals.archive_interval(from_json(Policy, b'{"repo": "r", "continuous": true, "rpo_seconds": 900}')) == 1


@pytest.mark.parametrize(("stored", "written", "wanted"), [(1, None, 1), (30, None, 30), (1, 0, 0), (None, None, 0)])
def test_cluster_file_keeps_the_interval_when_it_names_none(stored, written, wanted):
    entry = BackupPolicyEntry(repo="r", continuous=True, rpo_objective_seconds=900, archive_interval_seconds=written)
    current = None if stored is None else entry.model_copy(update={"archive_interval_seconds": stored})
    assert BackupPolicyHandler.normalize(None, "p", entry, current).archive_interval_seconds == wanted


@pytest.mark.slow
@pytest.mark.parametrize("cloud", [True, False], indirect=True)
@pytest.mark.parametrize(
    ("interval", "step", "steps"), [(0, 20, 30), (1, 1, 12), pytest.param(0, 1, 600, marks=pytest.mark.slow)]
)
async def test_requests_match_the_estimate_when_small_writes_never_pause(
    keep, cloud, archive, set_policy, interval, step, steps
):
    """With `-s`, this prints the uploads and listings a minute. The other workers and the status run too."""
    info = await set_policy(rpo_objective_seconds=900, archive_interval_seconds=interval)
    await archive.start()
    workers = [worker(keep.parts) for worker in (BackupWatch, VerifyWatch, HoldSweeper)]
    cloud.requests.clear()
    began = archive.skipped + CLOCK.monotonic()
    for number in range(1, steps + 1):
        await keep.put(str(number), number.to_bytes(2) * 16 * KIB)
        archive.skipped = began + number * step - CLOCK.monotonic()
        await archive.step(0.0)
        if number % 10 == 0:
            for worker in workers:
                await worker.work()
            assert not (await backups.describe_policies(keep.parts))[0].alarms
    billed = cloud.requests["PUT"] + cloud.requests["LIST"]
    print(f"{billed * 60 / (steps * step):.1f} uploads and listings a minute; {dict(cloud.requests)}")  # noqa: T201
    assert abs(billed - info.monthly_requests * steps * step / MONTH_SECONDS) <= 4
    assert interval or billed <= steps * step / 60
    assert {str(number) for number in range(1, steps // 2)} <= await archive.saved_keys()


async def test_end_marker_catches_up_and_then_nothing_is_sent_when_writes_stop(keep, cloud, archive):
    await archive.start()
    await keep.put("a")
    await archive.step()
    await archive.step(intervals.MARKER_SECONDS)
    reader = await keep.reader()
    assert (await read_end_markers(reader.repository))["p"].stamp == (await reader.latest())[1]
    cloud.requests.clear()
    await archive.step(100)
    assert not cloud.requests


async def test_next_segment_is_refused_when_another_cluster_has_taken_over(keep, cloud, archive):
    await archive.start()
    await (await open_named_repo(keep.parts, "r")).take_over("other")
    await keep.put("a")
    with pytest.raises(SafetyRefused, match="not_owner"):
        await archive.step()
    assert await archive.saved_keys() == {"first"}


@pytest.mark.parametrize("cause", ["new data", "overwritten data"])
async def test_changes_do_not_wait_when_they_are_large(keep, archive, set_policy, monkeypatch, cause):
    monkeypatch.setattr(intervals, "COLLECTED_BYTES_MAX", 100 * KIB)
    await set_policy(continuous=True, rpo_objective_seconds=900, archive_interval_seconds=0, hold_bytes=MIB)
    await keep.put("old", bytes(range(256)) * 400)
    await archive.start()
    await keep.put("small")
    await archive.step()
    assert "small" not in await archive.saved_keys()
    await (keep.put("large", bytes(range(256)) * 400) if cause == "new data" else keep.put("old", b""))
    await archive.step()
    assert "small" in await archive.saved_keys()


async def test_flush_and_restore_archive_the_collected_changes(keep, archive, monkeypatch):
    policy = replace(keep.policy, continuous=True, rpo_seconds=900, archive_interval_seconds=0)
    await policies(keep.parts).put("p", policy)
    with pytest.raises(Conflict, match="not_archiving"):
        await flush_policy(keep.parts, "p", policy)
    await keep.back_up("first")
    monkeypatch.setattr(Archiver, "idle_seconds", 0.02)
    keep.node.workers.add(Archiver(keep.parts), pace=PACE_FULL)
    for key in "ab":
        await keep.put(key)
        await flush_policy(keep.parts, "p", policy)
        assert key in await archive.saved_keys()
    await keep.put("c")
    assert "verified: 4 " in await keep.done("backup.restore", repo="r", bucket="apples", to_bucket="copy")

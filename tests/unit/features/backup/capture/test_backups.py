"""Backups and the archive, judged by a record of what clients were told."""

import asyncio
import random  # noqa: TID251 - seeded, in a test
from collections.abc import AsyncIterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from dwd.base.errors import DwError, NoSpace, NotFound, Unavailable
from dwd.base.ids import GroupId, JobId, Stamp, stamp_from_unix_ms
from dwd.base.json_form import from_json
from dwd.base.versions import Versioning
from dwd.features.backup.api import backups
from dwd.features.backup.api.backups import build_policy_settings
from dwd.features.backup.capture import archiver, copier, holds, tree_builder
from dwd.features.backup.capture.archiver import Archiver
from dwd.features.backup.capture.policy_cursors import policy_cursors
from dwd.features.backup.capture.status import RPO, BackupWatch
from dwd.features.backup.capture.sweeper import HoldSweeper
from dwd.features.backup.catalogue.entries import (
    Outcome,
    Repo,
    VerifyResult,
    gaps,
    policies,
    repos,
    verification_records,
)
from dwd.features.backup.context import dr_context
from dwd.features.backup.core.saved_control import SavedControl
from dwd.features.backup.kind_handlers import BackupPolicyEntry, BackupPolicyHandler
from dwd.features.backup.repository.identities import new_identity
from dwd.features.backup.repository.reader import Reader
from dwd.features.backup.repository.repository import create_repository
from dwd.features.backup.repository.targets.directory import DirectoryTarget
from dwd.meta.core.control.commands import CreateNamedKey, SetNamedKeyState
from dwd.meta.core.control.job_rows import JobState
from dwd.meta.core.control.rows import Standing
from dwd.meta.core.shard.changelog.commands import GetHolds
from dwd.meta.jobs.leased import LeasedJob
from dwd.meta.jobs.runner import JobRunner
from dwd.meta.records import Records
from dwd.net.keys.data_keys import decode_key_envelope, new_named_key, stream_cipher
from dwd.objects.bodies import GivenBody
from dwd.objects.core.packing import PackedBlock
from dwd.objects.core.ranges import RangeRequest
from dwd.objects.encryption import Encryption, EncryptionMode
from dwd.objects.values import CompletedPart, CopySource, ObjectHeaders
from dwd.pb.admin.v1 import backups_pb2 as pb
from dwd.runtime.pacing import PACE_FULL
from tests.support.fakes.dr_node import DrNode, backup_kinds, dr_node
from tests.support.fakes.features import FakeContext
from tests.support.fakes.meta_nodes import CLOCK, soon
from tests.support.fakes.regions import USER, later
from tests.support.fakes.waiting import PATIENCE_SECONDS

BUCKETS = ("apples", "zebras")
"""They lie in different shards."""
LARGE = 20_000
Held = dict[tuple[str, str], bytes]


class Scene:
    """A node with the repository `r`. `held` is what clients were told."""

    def __init__(self, node: DrNode, reader: Reader, directory: Path) -> None:
        self.node, self.parts, self.objects = node, node.parts, node.node.service
        self.reader, self.directory = reader, directory
        self.held: Held = {}
        self.rng = random.Random(1)

    async def call(self, method: str, **fields: Any) -> Any:
        context: Any = FakeContext(components={dr_context: self.parts})
        request = getattr(pb, f"{method}Request")(name="p", **fields)
        return await getattr(backups.BackupsServicer(context), method)(request, None)

    async def set(self, **settings: Any) -> Any:
        return await self.call("SetBackupPolicy", settings={"repo": "r", "urgent": True, **settings})

    async def status(self, wanted: Any = lambda _: True) -> Any:
        """Returns the policy's status once it is as wanted."""
        async with asyncio.timeout(2 * PATIENCE_SECONDS):
            while not wanted(found := (await self.call("ListBackupPolicies")).policies[0]):  # noqa: ASYNC110 - polls
                await asyncio.sleep(0.02)
        return found

    async def archived(self) -> None:
        await self.status(lambda one: not (one.held_bytes or one.alarms or one.running_job or one.rpo_seconds))

    async def run(self, **more: str) -> None:
        row = await self.node.run("backup.run", policy="p", **more)
        assert row.state is JobState.DONE, row

    async def put(self, bucket: str, key: str, size: int) -> None:
        data = self.rng.randbytes(size)
        await self.objects.put(USER, bucket, key, GivenBody(data), headers=ObjectHeaders(), deadline=soon())
        self.held[bucket, key] = data

    async def delete(self, bucket: str, key: str) -> None:
        await self.objects.delete(USER, bucket, key, deadline=soon())
        self.held.pop((bucket, key), None)

    async def change(self, count: int = 1) -> None:
        for _ in range(count):
            bucket, key, size = map(self.rng.choice, (BUCKETS, "abcde", (None, 0, 100, LARGE, LARGE)))
            await (self.delete(bucket, key) if size is None else self.put(bucket, key, size))

    async def moment(self) -> tuple[Stamp, Held]:
        """Returns a time between two writes, and what holds then."""
        await later()
        stamp = stamp_from_unix_ms(CLOCK.unix_ms())
        await later()
        return stamp, dict(self.held)

    async def saved(self, stamp: Stamp | None = None) -> Held:
        view = await self.reader.view_at(stamp)
        controls = filter(None, (await view.control(), await view.read_next_control_state()))
        named = {bucket.name for one in controls for bucket in from_json(SavedControl, one).buckets}
        newest = {(one.name.bucket, one.name.key): one async for one in view.versions()}
        assert {bucket for bucket, _ in newest} <= named
        return {
            name: one.inline or b"".join([await view.read_block(block) for block in one.blocks])
            for name, one in newest.items()
            if not one.content.marker
        }

    async def holds(self) -> list[str]:
        meta = self.parts.meta
        answers = [await meta.read_group(shard, GetHolds(), deadline=soon()) for shard in meta.shards()]
        return sorted({row.hold for answer in answers for row in answer.holds})

    def archive(self) -> None:
        self.node.workers.add(Archiver(self.parts), pace=PACE_FULL)

    def files(self, folder: str) -> list[Path]:
        return sorted(one for one in (self.directory / folder).rglob("*") if one.is_file())


@pytest.fixture
async def scene(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Scene]:
    monkeypatch.setattr(backups, "peer_of", lambda _: "ann")
    monkeypatch.setattr(Archiver, "idle_seconds", 0.02)
    monkeypatch.setattr(archiver, "RETRY_SECONDS", 0.02)
    monkeypatch.setattr(JobRunner, "_compute_backoff", lambda *_: 0.0)
    monkeypatch.setattr(holds, "CHANGES_A_PAGE", 3)
    monkeypatch.setattr(tree_builder, "ROWS_A_PAGE", 3)
    monkeypatch.setattr(archiver, "SEGMENT_BYTES", 1)
    async with dr_node(tmp_path / "node", backup_kinds, shards=2) as node:
        directory, parts = tmp_path / "repo", node.parts
        directory.mkdir()
        repository = await create_repository(
            DirectoryTarget(directory), cluster=parts.cluster, recipients=[new_identity().recipient], scratch=tmp_path
        )
        repo = Repo(location=str(directory), added_unix_ms=CLOCK.unix_ms())
        await repos(parts).put("r", repo, secret=repository.key.secret)
        made = Scene(node, Reader(repository), directory)
        for bucket in BUCKETS:
            await made.objects.create_bucket(USER, bucket, deadline=soon())
        await made.change(12)
        await made.objects.set_versioning(USER, BUCKETS[1], Versioning.ENABLED, deadline=soon())
        yield made


@pytest.mark.slow
async def test_later_runs_copy_only_what_is_new_and_holds_go_with_their_policy(scene: Scene) -> None:
    assert "no backup exists yet" in (await scene.set(schedule="daily", keep_daily=7)).alarms[0]
    await scene.run()
    first, written = await scene.holds(), scene.files("packs") + scene.files("pages")
    await scene.run()
    assert (await scene.saved(), scene.files("packs") + scene.files("pages")) == (scene.held, written)
    await scene.change(8)
    await scene.objects.create_bucket(USER, "brief", deadline=soon())
    await scene.put("brief", "k", 10)
    await scene.delete("brief", "k")
    await scene.objects.delete_bucket(USER, "brief", deadline=soon())
    await later()
    assert (await scene.status()).rpo_seconds > 0
    await scene.run()
    assert (await scene.saved(), await scene.holds()) == (scene.held, first)
    found = await scene.set(keep_last=2)
    assert (found.last_backup, found.rpo_seconds, found.held_bytes, found.alarms) == ("b3", 0, 0, [])
    assert (found.settings.keep_daily, found.settings.schedule) == (7, "daily")
    failed = VerifyResult(
        outcome=Outcome.FAILED, job=JobId(1), started_unix_ms=1, ended_unix_ms=2, summary="a pack rotted"
    )
    await verification_records(scene.parts, "r").put("content", failed)
    assert "a pack rotted" in (await scene.status()).alarms[0]

    packs = scene.files("packs")
    await scene.run(full="true")
    await HoldSweeper(scene.parts).work()
    assert (scene.files("packs"), len(await scene.holds())) == (packs, 1)
    for pack in packs:
        pack.unlink()
    await scene.run()
    assert await scene.saved() == scene.held
    await scene.set(bucket="apples", prefix="a")
    await scene.put("apples", "a", 5)
    await scene.run()
    assert (await scene.reader.manifests())[-1].versions == 1
    for wrong in (
        {"repo": "x"},
        {"bucket": "none"},
        {"bucket": ""},
        {"schedule": "x"},
        {"zone": "x"},
        {"hold_bytes": 1},
    ):
        with pytest.raises(DwError):
            await scene.set(**wrong)
    await scene.call("RemoveBackupPolicy")
    await HoldSweeper(scene.parts).work()
    assert not await scene.holds()
    assert not scene.parts.meta.view.has_records("backup.track")


@pytest.mark.slow
async def test_every_moment_comes_back_when_clients_write_through_backups(scene: Scene) -> None:
    await scene.set(continuous=True)
    scene.archive()
    moments = []
    for number in range(3):
        job = await scene.node.start("backup.run", policy="p")
        for _ in range(8):
            await scene.change(2)
            moments.append(await scene.moment())
        assert (await scene.node.ended(job)).state is JobState.DONE
        await scene.put("apples", f"only in the archive {number}", LARGE)
        await scene.archived()
    await scene.objects.create_bucket(USER, "late", deadline=soon())
    await scene.put("late", "k", LARGE)
    await scene.archived()
    (window,) = await scene.reader.list_restore_windows()
    for stamp, held in moments:
        assert stamp < window.first or await scene.saved(stamp) == held
    assert (await scene.saved(), len(await scene.holds())) == (scene.held, 1)


@pytest.mark.slow
async def test_archive_is_whole_when_the_target_was_full_or_away(scene: Scene, monkeypatch: pytest.MonkeyPatch) -> None:
    async def full(*_: object) -> bool:
        raise NoSpace("test.full", "the target is full")

    await scene.set(continuous=True)
    await scene.objects.create_bucket(USER, "brief", deadline=soon())
    await scene.run()
    with monkeypatch.context() as patch:
        patch.setattr(DirectoryTarget, "put", full)
        scene.archive()
        await scene.status(lambda one: "target is full" in "".join(one.alarms))
        await scene.put("brief", "k", 10)
        await scene.change(10)
        stamp, held = await scene.moment()
        await scene.delete("brief", "k")
        await scene.objects.delete_bucket(USER, "brief", deadline=soon())
        watch = BackupWatch(scene.parts)
        await watch.work()
        readings: Any = RPO.callbacks()[0]()
        assert max(value for value, _ in readings) > 0
        away = scene.directory.rename(scene.directory.with_name("away"))
        await scene.status(lambda one: one.alarms and "target is full" not in "".join(one.alarms))
        away.rename(scene.directory)
    await scene.archived()
    assert (await scene.saved(stamp), await scene.saved()) == (held, scene.held)
    assert len(await scene.reader.manifests()) == 1


async def test_gap_is_recorded_and_a_base_taken_when_the_hold_breaks(scene: Scene) -> None:
    await scene.set(continuous=True, hold_bytes=1 << 20)
    await scene.run()
    for _ in range(3):
        await scene.put("apples", "big", 600_000)
    lost, _ = await scene.moment()
    scene.archive()
    await scene.status(lambda one: one.last_backup == "b2")
    await scene.change(3)
    await scene.archived()
    assert await scene.saved() == scene.held
    assert [kept.value.since < lost async for kept in gaps(scene.parts, "r").each()] == [True]
    with pytest.raises(NotFound, match="cannot restore to that time"):
        await scene.saved(lost)


async def test_ranges_of_blocks_and_objects_under_a_disabled_key_are_saved(
    scene: Scene, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(copier, "BLOCKS_A_ROUND", 1)
    objects, meta, where = scene.objects, scene.parts.meta, (USER, "apples", "copy")
    await scene.put("apples", "big", 8 << 20)
    upload = (
        await objects.create_upload(*where, headers=ObjectHeaders(), checksum_kind=None, deadline=soon())
    ).upload_id
    source, wanted = CopySource(bucket="apples", key="big"), RangeRequest(first=7, last=(8 << 20) - 10)
    part = await objects.copy_part(USER, source, wanted, "apples", "copy", upload, 1, deadline=soon())
    await objects.complete_upload(*where, upload, (CompletedPart(number=1, etag=part.etag),), deadline=soon())
    await meta.control(CreateNamedKey(name="k", sealed_key=new_named_key(scene.parts.ring, "k")), deadline=soon())
    named, body = Encryption(mode=EncryptionMode.NAMED_KEY, named_key="k"), GivenBody(b"secret")
    await objects.put(USER, "apples", "sealed", body, headers=ObjectHeaders(), encryption=named, deadline=soon())
    await meta.control(SetNamedKeyState(name="k", standing=Standing.DISABLED), deadline=soon())
    await scene.set()
    await scene.run()
    saved = await scene.saved()
    assert saved["apples", "copy"] == scene.held["apples", "big"][7:-9]
    (version,) = [one async for one in (await scene.reader.view_at()).versions_of("apples", "sealed")]
    sealing, data = decode_key_envelope(version.content.sealing), saved["apples", "sealed"]
    cipher = stream_cipher(sealing.box, b"")
    packed = PackedBlock(packing=sealing.inline_packing, length=len(data), plain_length=6, position=0, cipher=cipher)
    assert bytes(packed.unpack(data, 0, 6, None)) == b"secret"


async def test_idle_archiver_writes_nothing(scene: Scene) -> None:
    await scene.set(continuous=True)
    await scene.run()
    policy, track = (await Archiver(scene.parts)._list_continuous_policies())["p"]
    one, meta = archiver.Shipper(scene.parts, "p", policy, track), scene.parts.meta
    await one.archive_changes(Stamp(0))
    before = (scene.files(""), [meta.position(shard) for shard in meta.shards()])
    await one.archive_changes(Stamp(0))
    assert (scene.files(""), [meta.position(shard) for shard in meta.shards()]) == before


@pytest.mark.slow
async def test_run_goes_on_from_its_cursor_when_it_is_broken_off_after_every_write(
    scene: Scene, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A run keeps nothing but its cursor between attempts, just as when another node takes it over."""
    seen: set[object] = set()
    moments = []

    def breaking(owner: Any, method: str, name_of: Any) -> None:
        real = getattr(owner, method)

        async def call(*arguments: Any, **more: Any) -> Any:
            result, name = await real(*arguments, **more), name_of(*arguments, **more)
            if name and name not in seen:
                seen.add(name)
                moments.append(await scene.moment())
                await scene.change(len(seen) % 2)
                raise Unavailable("test.killed", "the runner died")
            return result

        monkeypatch.setattr(owner, method, call)

    await scene.set()
    monkeypatch.setattr(tree_builder, "CHECKPOINT_SECONDS", 0)
    breaking(DirectoryTarget, "put", lambda _, path, __: path.partition("/")[0])
    breaking(LeasedJob, "report", lambda _, cursor=None, **__: cursor)
    breaking(holds.Hold, "send", lambda _, command, *__: command)
    breaking(Records, "put", lambda _, __, value, **___: repr(value).partition("ended_unix_ms")[0])
    for number in (1, 2):
        await scene.run()
        assert len(manifests := await scene.reader.manifests()) == number
        assert await scene.saved() == next(held for stamp, held in moments if stamp > manifests[-1].cut)
    assert len(await scene.holds()) == 1


async def test_cut_waits_for_a_shard_whose_clock_is_behind() -> None:
    last: dict[int, Stamp] = {}

    async def shard(group: int, *_: object, **__: object) -> Any:
        last[group] = stamp_from_unix_ms(CLOCK.unix_ms() - 50 * group)
        return SimpleNamespace(stamp=last[group], more=False)

    parts: Any = SimpleNamespace(meta=SimpleNamespace(shard=shard), clock=CLOCK, deadline=soon)
    acknowledged = (await shard(1)).stamp
    assert acknowledged <= await holds.Hold(parts, "h", (GroupId(1), GroupId(2))).take_watermark() <= min(last.values())
    with pytest.raises(Unavailable, match="clocks differ"):
        await holds.Hold(parts, "h", (GroupId(1), GroupId(100_000))).take_watermark()


@pytest.mark.parametrize("continuous", [False, True])
async def test_rpo_counts_a_change_of_control(scene: Scene, *, continuous: bool) -> None:
    async def rpo() -> float:
        await later()
        await BackupWatch(scene.parts).work()
        await later()
        return float((await scene.status()).rpo_seconds)

    await scene.set(continuous=continuous, schedule="daily")
    await scene.run()
    assert await rpo() == 0
    await scene.objects.create_bucket(USER, "empty", deadline=soon())
    assert await rpo() > 0
    if continuous:
        policy, track = await policies(scene.parts).find("p"), await policy_cursors(scene.parts).find("p")
        assert policy is not None
        assert track is not None
        await archiver.Shipper(scene.parts, "p", policy.value, track.value).archive_changes(Stamp(0))
    else:
        await scene.run()
    assert await rpo() == 0


async def test_rpo_keeps_the_date_of_a_change_of_control_that_a_long_run_has_missed(
    scene: Scene, monkeypatch: pytest.MonkeyPatch
) -> None:
    repack, seen = tree_builder.TreeBuilder.repack, []

    async def after_the_cut(run: tree_builder.TreeBuilder) -> tree_builder.Cursor:
        await later()
        await scene.objects.create_bucket(USER, "late", deadline=soon())
        await BackupWatch(scene.parts).work()
        seen.append(CLOCK.unix_ms())
        await later()
        return await repack(run)

    await scene.set(schedule="daily")
    await scene.run()
    monkeypatch.setattr(tree_builder.TreeBuilder, "repack", after_the_cut)
    await scene.run()
    waited = (CLOCK.unix_ms() - seen[0]) / 1000
    assert (await scene.status()).rpo_seconds >= waited > 0


async def test_hold_limit_is_fixed_only_while_an_operator_has_set_it(scene: Scene) -> None:
    steps = [
        ({}, True),
        ({"hold_bytes": 8 << 30}, False),
        ({"keep_last": 1}, False),
        ({"hold_bytes": 8 << 30, "hold_bytes_fixed": False}, True),
        ({"hold_bytes": 1 << 30}, False),
    ]
    for settings, is_adaptive in steps:
        await scene.set(**settings)
        assert (await policies(scene.parts).find("p")).value.is_hold_adaptive == is_adaptive


async def test_hold_limit_is_fixed_when_a_cluster_file_names_the_default(scene: Scene) -> None:
    await scene.set()
    repo = (await policies(scene.parts).find("p")).value.repo
    for fields in ({"hold_bytes": "8GiB"}, {}, {"hold_bytes_fixed": True}):
        await scene.set(**dict(BackupPolicyHandler.normalize(None, "p", BackupPolicyEntry(repo=repo, **fields), None)))
        assert (await policies(scene.parts).find("p")).value.is_hold_adaptive == (not fields)


async def test_hold_limit_is_fixed_when_a_client_edits_the_settings_that_it_read(scene: Scene) -> None:
    await scene.set(hold_bytes=1 << 30)
    settings = build_policy_settings((await policies(scene.parts).find("p")).value, None)
    settings.hold_bytes = 8 << 30
    await scene.set(**{field.name: value for field, value in settings.ListFields()})
    assert not (await policies(scene.parts).find("p")).value.is_hold_adaptive

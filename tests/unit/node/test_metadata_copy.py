"""The copy of the metadata on a node's devices, and the restore from it."""

import asyncio
import shutil
import threading
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from dwd.base.errors import Busy, Conflict, InvalidArgument, NoSpace, NotFound, SafetyRefused, StorageFailed
from dwd.base.ids import CONTROL_GROUP, GroupId, NodeId
from dwd.base.units import GIB, MIB
from dwd.blocks.devices.device_facts import DeviceState
from dwd.node.data_dir.paths import save_peers
from dwd.node.metadata_copy import search, worker, writer
from dwd.node.metadata_copy.directory import Action, CopyDirectory
from dwd.node.metadata_copy.key_shares import KeyShares
from dwd.node.metadata_copy.source import CopySource, PinnedDatabase
from dwd.node.metadata_copy.worker import MetadataCopy
from dwd.testing.faulty_files import FaultyFiles
from tests.support.fakes.copied_node import FILES, CopiedNode, assert_restores, prepare_resharding, reshard

pytestmark = pytest.mark.slow


@pytest.fixture
def node(tmp_path: Path) -> CopiedNode:
    return CopiedNode(tmp_path)


async def run_and_add(node: CopiedNode, user: str) -> None:
    async with node.run():
        await node.catch_up()
        await node.add_user(user)
        await node.catch_up()


def read_disks(node: CopiedNode) -> dict[Path, bytes]:
    return {path: path.read_bytes() for disk in node.disks for path in disk.glob("metadata/*")}


async def test_only_a_restore_with_the_key_is_accepted_when_the_metadata_disk_is_lost(node: CopiedNode) -> None:
    await run_and_add(node, "alexandra")
    with pytest.raises(Conflict):
        await node.restore()
    hashes, stored, key = node.lose_metadata_disk(), read_disks(node), node.key.read_bytes()
    for secret in (b"alexandra", b"PRIVATE KEY", key.strip()):
        assert not any(form in content for content in stored.values() for form in (secret, secret.hex().encode()))
    with pytest.raises(SafetyRefused, match="no identity"):
        node.initialise()
    for wrong in ("ab" * 32, "no key", ""):
        node.key.write_text(wrong)
        with pytest.raises(InvalidArgument):
            await node.restore()
    assert not node.paths.identity.exists()
    node.key.write_bytes(key)
    node.disks = [disk.rename(disk.with_suffix(".moved")) for disk in reversed(node.disks)]
    node.configure()
    await node.restore()
    assert node.hash_groups() == hashes
    assert sorted(read_disks(node).values()) == sorted(stored.values())


async def test_identity_is_restored_alone_when_it_vanished_under_the_daemon(node: CopiedNode) -> None:
    async with node.run():
        await node.catch_up()
        shutil.rmtree(node.paths.identity)
        await node.add_user("ann")
        await node.catch_up()
    assert not (await node.restore()).data
    async with node.run():
        assert node.meta.view.user("ann")


async def test_nothing_is_copied_again_when_the_node_idles_compacts_or_restarts(node: CopiedNode) -> None:
    await run_and_add(node, "ann")
    snapshots = node.list_snapshots()
    async with node.run():
        await node.catch_up()
        await node.add_user("bob")
        await node.host.compact(CONTROL_GROUP)
        await node.catch_up()
        stored = read_disks(node)
        node.clock.advance(3600)
        await node.copy.flush()
        assert (read_disks(node), node.copy.status.lag_seconds) == (stored, 0)
    assert node.list_snapshots() == snapshots
    await assert_restores(node)


async def test_no_copy_is_begun_on_a_spare_disk_while_the_other_manifests_are_being_read(node, monkeypatch):
    await run_and_add(node, "ann")
    holders, answered, execute = node.list_current(), threading.Event(), CopyDirectory._execute
    requests = []

    def answer_late(directory, request):
        if directory._device in holders:
            answered.wait()
        elif not isinstance(request, KeyShares):
            requests.append(request)
        return execute(directory, request)

    monkeypatch.setattr(CopyDirectory, "_execute", answer_late)
    async with node.run():
        try:
            await node.work_until(lambda: requests)
            until = node.clock.monotonic() + 1
            await node.work_until(lambda: node.clock.monotonic() > until)
        finally:
            answered.set()
        await node.catch_up()
    assert requests == [Action.LOAD]


@pytest.mark.parametrize("reason", ["long log", "shrunk", "age"])
async def test_snapshot_replaces_the_log(node: CopiedNode, monkeypatch: pytest.MonkeyPatch, reason: str) -> None:
    async with node.run():
        await node.catch_up()
        await node.add_user("ann")
        await node.catch_up()
        snapshots = node.list_snapshots()
        if reason == "long log":
            monkeypatch.setattr(writer, "LOG_BYTES_MIN", 0)
        if reason == "shrunk":
            monkeypatch.setattr(CopySource, "measure", lambda *_: 1)
        node.clock.advance(7 * 86_400 if reason == "age" else 60)
        await node.work_until(lambda: not snapshots & node.list_snapshots())
        await node.work_until(lambda: len(list(node.root.glob("disk*/metadata/*"))) == 2 * 3)
    await assert_restores(node)


async def test_snapshot_is_consistent_when_the_group_changes_meanwhile(
    node: CopiedNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    loop, read = asyncio.get_running_loop(), PinnedDatabase.read

    async def change() -> None:
        await node.add_user(f"user{node.host.applied(CONTROL_GROUP)}")
        await node.host.examine(CONTROL_GROUP, lambda machine: machine.checkpoint())

    def read_after_change(pinned: PinnedDatabase, offset: int, length: int) -> bytes:
        if offset == length:
            asyncio.run_coroutine_threadsafe(change(), loop).result()
        return read(pinned, offset, length)

    monkeypatch.setattr("dwd.meta.store.database.BUSY_MS", 1)
    monkeypatch.setattr(worker, "HOLD_SECONDS", 0.01)
    monkeypatch.setattr(writer, "PAGES_BYTES", 16_384)
    monkeypatch.setattr(PinnedDatabase, "read", read_after_change)
    await run_and_add(node, "ann")
    await assert_restores(node)


async def test_new_shards_are_restored_from_their_parents_before_they_have_snapshots(
    node: CopiedNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with node.run():
        await node.catch_up()
        resharder = await prepare_resharding(node, monkeypatch)
        monkeypatch.setattr(writer.CopyWriter, "choose_snapshot", lambda *_: None)
        await reshard(node, resharder, 1, (GroupId(1),))
        await reshard(node, resharder, 2, (GroupId(2), GroupId(3)))
        await node.catch_up()
    hashes = node.lose_metadata_disk()
    await node.restore()
    assert sorted(hashes) == [CONTROL_GROUP, 4]
    assert hashes.items() <= node.hash_groups().items()


async def test_delete_waits_for_one_copy_when_the_other_disk_hangs(
    node: CopiedNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    thawed, execute = threading.Event(), CopyDirectory._execute

    def hang(directory: CopyDirectory, request: Any) -> Any:
        if directory._device == hung:
            thawed.wait()
        return execute(directory, request)

    async with node.run():
        await node.catch_up()
        hung, healthy = node.list_current()
        monkeypatch.setattr(CopyDirectory, "_execute", hang)
        monkeypatch.setattr(worker, "HOLD_SECONDS", 0.05)
        await node.add_user("ann")
        await node.copy.wait_until_deletable(0)
        assert node.list_current() == [healthy]
        thawed.set()


@pytest.mark.parametrize("fault", [StorageFailed, NoSpace])
async def test_deletes_are_refused_while_no_copy_is_written_unless_space_is_lacking(
    node: CopiedNode, monkeypatch: pytest.MonkeyPatch, fault: type[StorageFailed]
) -> None:
    def fail(*_: object) -> None:
        raise fault("test.fault", "it failed")

    async with node.run():
        await node.catch_up()
        with monkeypatch.context() as patch:
            patch.setattr(CopyDirectory, "_require_space", fail)
            await node.add_user("ann")
            await node.work_until(lambda: len(node.copy.status.errors) == 3)
            node.clock.advance(6)
            assert node.copy.status.lag_seconds > 5
            (outcome,) = await asyncio.gather(node.copy.wait_until_deletable(0), return_exceptions=True)
            assert outcome is None if fault is NoSpace else isinstance(outcome, Busy)
        await node.catch_up()
        await node.work_until(lambda: not node.copy.status.errors)
    await assert_restores(node)


async def test_deletes_go_ahead_when_a_required_snapshot_does_not_fit(
    node: CopiedNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def fail(*_: object) -> None:
        raise NoSpace("test.fault", "the device is full")

    await run_and_add(node, "ann")
    devices, node.devices = node.devices, []
    monkeypatch.setattr(writer.CopyWriter, "take_snapshot", fail)
    async with node.run():
        await node.add_user("bob")
        await node.host.compact(CONTROL_GROUP)
        node.devices = devices
        await node.work_until(lambda: len(node.copy.status.errors) == 3)
        node.clock.advance(6)
        assert node.copy.status.lag_seconds > 5
        await node.copy.wait_until_deletable(0)


async def test_newest_copy_wins_when_a_disk_was_unmounted_and_the_clock_went_back(node: CopiedNode) -> None:
    async with node.run():
        await node.catch_up()
        disk = node.list_current()[0]
        unmounted = disk.rename(node.root / "unmounted")
        disk.mkdir()
        node.clock.set_unix_ms(node.clock.unix_ms() - 10_000)
        await node.add_user("ann")
        await node.catch_up()
    disk.rmdir()  # nothing was written to the mount point
    unmounted.rename(disk)
    await assert_restores(node)


async def test_copy_that_missed_a_forced_restore_is_neither_used_nor_continued(node: CopiedNode) -> None:
    async with node.run():
        await node.catch_up()
        ahead, devices = node.list_current()[0], node.devices
        node.devices = [device for device in devices if device.path == ahead]
        await node.add_user("lost")
    node.lose_metadata_disk()
    absent = ahead.rename(node.root / "absent")
    with pytest.raises(SafetyRefused, match="may have a newer copy"):
        await node.restore()
    await node.restore(force=True)
    absent.rename(ahead)
    async with node.run():
        await node.add_user("ann")
        await node.catch_up(1)
    await assert_restores(node)


async def test_other_copy_is_used_when_the_newest_is_corrupt(node: CopiedNode) -> None:
    await run_and_add(node, "ann")
    hashes = node.lose_metadata_disk()
    first = await node.restore()
    node.lose_metadata_disk()
    log = first.device / "metadata" / str(first.manifest.log[-1].number)
    log.write_bytes(log.read_bytes()[:4200])
    second = await node.restore()
    assert "unusable" in second.warnings[0]
    assert node.hash_groups() == hashes


@pytest.mark.parametrize("stride", [17, pytest.param(1, marks=pytest.mark.campaign)])
async def test_node_does_not_start_until_an_interrupted_restore_is_repeated(node: CopiedNode, stride: int) -> None:
    await run_and_add(node, "ann")
    hashes = node.lose_metadata_disk()
    for steps in range(0, 1000, stride):
        files = FaultyFiles(FILES)
        files.steps = steps
        await asyncio.gather(node.restore(files=files), return_exceptions=True)
        if node.paths.data_marker.exists():
            break
        with pytest.raises(SafetyRefused):
            search.require_nothing_to_restore(node.settings, FILES)
        await node.restore()
        assert node.lose_metadata_disk() == hashes
    assert steps > stride
    assert node.hash_groups() == hashes


async def test_start_is_refused_when_data_dir_is_older_than_the_copy(
    node: CopiedNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(search, "LOSS_SECONDS_MAX", 0)
    await run_and_add(node, "ann")
    backup = shutil.copytree(node.root / "meta", node.root / "backup")
    await run_and_add(node, "bob")
    node.lose_metadata_disk()
    backup.rename(node.root / "meta")
    ask = search.ask_devices

    def ask_slow_devices(devices, read, seconds):
        return ask(devices if seconds > search.START_SECONDS else (), read, seconds)

    monkeypatch.setattr(search, "ask_devices", ask_slow_devices)
    with pytest.raises(SafetyRefused, match="older than its copy"):
        await run_and_add(node, "cat")


async def test_old_copies_on_read_only_disks_are_refused_once_the_node_keeps_none(node: CopiedNode) -> None:
    await run_and_add(node, "ann")
    node.configure("never")
    for device in node.devices:
        device.state = DeviceState.READ_ONLY if device.path in node.read_manifests() else DeviceState.OPEN
    async with node.run():
        await node.work_until(lambda: len(node.read_manifests()) == 3)
    node.lose_metadata_disk()
    search.require_nothing_to_restore(node.settings, FILES)
    with pytest.raises(NotFound, match="stopped keeping"):
        await node.restore(force=True)


async def test_copy_is_refused_when_nodes_have_joined_since(node: CopiedNode) -> None:
    await run_and_add(node, "ann")
    shutil.rmtree(node.paths.data)
    save_peers(FILES, node.paths, {NodeId(2): "127.0.0.1:1"})
    search.require_nothing_to_restore(node.settings, FILES)
    with pytest.raises(SafetyRefused, match="other nodes have joined"):
        await node.restore()


async def test_fenced_node_starts_with_an_empty_data_dir_and_keeps_its_copy_aside(node: CopiedNode) -> None:
    async with node.run():
        await node.catch_up()
        node.epochs.set_callbacks(holds=lambda: True, obey=lambda: asyncio.sleep(0), on_fenced=lambda _: None)
        await node.epochs.check_peer_epoch(NodeId(2), 1)
    shutil.rmtree(node.paths.data)
    search.require_nothing_to_restore(node.settings, FILES)
    with pytest.raises(NotFound, match="no device has a copy"):
        await node.restore()
    for disk in node.disks:
        for aside in disk.glob("metadata-set-aside-*"):
            aside.rename(disk / "metadata")
    await node.restore()
    assert list(node.paths.groups.iterdir())


@pytest.mark.parametrize("is_outdated", [True, False])
async def test_data_dir_is_compared_with_a_copy_that_was_absent_at_the_start(node, monkeypatch, is_outdated):
    monkeypatch.setattr(search, "LOSS_SECONDS_MAX", 0)
    await run_and_add(node, "ann")
    backup = shutil.copytree(node.root / "meta", node.root / "backup")
    await run_and_add(node, "bob")
    if is_outdated:
        node.lose_metadata_disk()
        backup.rename(node.root / "meta")
    copies, devices, node.devices = read_disks(node), node.devices, []
    absent = {disk: disk.rename(disk.with_suffix(".absent")) for disk in node.disks}
    async with node.run():
        await node.add_user("cat")
        await node.add_user("eve")
        for disk, place in absent.items():
            place.rename(disk)
        node.devices = [device for device in devices if device.path in node.read_manifests()]
        await node.work_until(lambda: len(node.failures) == 2 or len(node.list_current()) == 2)
        assert len(node.failures) == 2 * is_outdated
        node.failures.clear()
    if is_outdated:
        with pytest.raises(SafetyRefused, match="older than its copy"):
            await run_and_add(node, "dan")
        assert read_disks(node) == copies


async def test_snapshot_that_always_fails_does_not_block_other_groups(node, monkeypatch):
    pin, attempted = CopySource.pin, []

    def pin_unless_first(source, group):
        attempted.append(group)
        if group == attempted[0]:
            raise Busy("test.fault", "the group is busy")
        return pin(source, group)

    def has_renewed():
        node.clock.advance(0.2)
        copies = [copy for manifest in node.read_manifests().values() for copy in manifest.groups]
        return any(copy.snapshot.unix_ms >= due_ms for copy in copies)

    async with node.run():
        await node.catch_up()
        node.devices = [device for device in node.devices if device.path == node.list_current()[0]]
        monkeypatch.setattr(CopySource, "pin", pin_unless_first)
        node.clock.advance(7 * 86_400)
        due_ms = node.clock.unix_ms()
        await node.work_until(has_renewed)
    await assert_restores(node)


def fill_metadata_disk(node, monkeypatch, is_full):
    """Returns a list that grows whenever the disk is found to be full."""
    refusals = []

    def free_bytes(_files, path):
        if path == node.paths.groups and is_full():
            refusals.append(path)
            return MIB, GIB
        return GIB, GIB

    monkeypatch.setattr(type(FILES), "free_bytes", free_bytes)
    return refusals


async def wait_for_snapshot_attempts(node):
    await node.work_until(lambda: not any(target._snapshot.is_running() for target in node.copy._targets))


@pytest.mark.parametrize("reads_until_full", [0, 2])
async def test_renewal_of_a_snapshot_waits_while_the_metadata_disk_is_full(node, monkeypatch, reads_until_full):
    """Its read would keep the WAL from being emptied, and deletes would fail until it ended."""
    read, reads = PinnedDatabase.read, []

    def count_read(pinned: PinnedDatabase, offset: int, length: int) -> bytes:
        reads.append(offset)
        return read(pinned, offset, length)

    async with node.run():
        await node.catch_up()
        snapshots = node.list_snapshots()
        with monkeypatch.context() as full:
            full.setattr(writer, "PAGES_BYTES", 4_096)
            full.setattr(PinnedDatabase, "read", count_read)
            refusals = fill_metadata_disk(node, full, lambda: len(reads) >= reads_until_full)
            node.clock.advance(7 * 86_400)
            await node.work_until(lambda: len(refusals) >= 2 or node.list_snapshots() != snapshots)
            await wait_for_snapshot_attempts(node)
            await node.add_user("ann")
            await node.catch_up()
            assert node.list_snapshots() == snapshots
            assert len(reads) <= 2 * reads_until_full  # each of two devices has its own snapshot
        node.clock.advance(3_600)
        await node.work_until(lambda: not snapshots & node.list_snapshots())
    await assert_restores(node)


async def test_first_snapshot_is_taken_although_the_metadata_disk_is_full(node, monkeypatch):
    fill_metadata_disk(node, monkeypatch, lambda: True)
    monkeypatch.setattr(writer, "PAGES_BYTES", 65_536)
    await run_and_add(node, "ann")
    await assert_restores(node)


async def postpone_renewals(node, refusals, hours):
    for _ in range(hours):
        wanted = len(refusals) + 2
        node.clock.advance(3_600)
        await node.work_until(lambda wanted=wanted: len(refusals) >= wanted)
        await wait_for_snapshot_attempts(node)


async def compact_log_behind_the_copy(node, monkeypatch):
    """Afterwards the control group cannot be restored without a new snapshot."""
    with monkeypatch.context() as stalled:
        stalled.setattr(MetadataCopy, "_run_copy_step", lambda _: None)
        stalled.setattr(node.copy._source.log, "before_compact", None)
        await node.add_user("bob")
        await node.host.compact(CONTROL_GROUP)


async def test_postponed_renewals_do_not_delay_a_required_snapshot(node, monkeypatch):
    async with node.run():
        await node.catch_up()
        refusals = fill_metadata_disk(node, monkeypatch, lambda: True)
        node.clock.advance(7 * 86_400)
        await postpone_renewals(node, refusals, hours=14)
        await compact_log_behind_the_copy(node, monkeypatch)
        await node.catch_up()
    await assert_restores(node)


async def test_postponed_snapshot_of_a_new_shard_does_not_block_a_required_one(node, monkeypatch):
    async with node.run():
        await node.catch_up()
        refusals = fill_metadata_disk(node, monkeypatch, lambda: True)
        await reshard(node, await prepare_resharding(node, monkeypatch), 1, (GroupId(1),))
        await postpone_renewals(node, refusals, hours=1)
        await compact_log_behind_the_copy(node, monkeypatch)
        await node.catch_up()
    hashes = node.lose_metadata_disk()
    await node.restore()
    assert hashes.items() <= node.hash_groups().items()


@pytest.mark.parametrize("splits", [False, True])
async def test_renewals_wait_for_a_full_metadata_disk_until_the_eighth_day(node, monkeypatch, splits):
    async with node.run():
        await node.catch_up()
        fill_metadata_disk(node, monkeypatch, lambda: True)
        if splits:
            await reshard(node, await prepare_resharding(node, monkeypatch), 1, (GroupId(1),))
            await node.catch_up()
        node.clock.advance(8 * 86_400)
        due_ms = node.clock.unix_ms()

        def has_renewed_all():
            snapshots = [copy.snapshot for manifest in node.read_manifests().values() for copy in manifest.groups]
            return all(snapshot and snapshot.unix_ms >= due_ms for snapshot in snapshots)

        await node.work_until(has_renewed_all)
    await assert_restores(node)


async def test_failed_renewals_do_not_delay_a_required_snapshot(node, monkeypatch):
    failures = []

    async def fail(_writer, group):
        failures.append(group)
        raise Busy("meta.busy", "the database is in use")

    async with node.run():
        await node.catch_up()
        with monkeypatch.context() as busy:
            busy.setattr(writer.CopyWriter, "take_snapshot", fail)
            node.clock.advance(7 * 86_400)
            await postpone_renewals(node, failures, hours=14)
        await compact_log_behind_the_copy(node, monkeypatch)
        await node.catch_up()
    await assert_restores(node)


@pytest.mark.parametrize(("days", "pauses"), [(7, True), (8, False)])
async def test_renewal_pauses_between_reads_unless_it_is_overdue(node, monkeypatch, days, pauses):
    slept = []

    async def sleep(seconds):
        slept.append(seconds)

    async with node.run():
        await node.catch_up()
        snapshots = node.list_snapshots()
        monkeypatch.setattr(writer, "PAGES_BYTES", 65_536)
        monkeypatch.setattr(writer, "asyncio", SimpleNamespace(**vars(asyncio) | {"sleep": sleep}))
        node.clock.advance(days * 86_400)
        await node.work_until(lambda: not snapshots & node.list_snapshots())
        assert bool(slept) is pauses

"""The only node acknowledges a change once the copies on its devices have it. No test here waits for a manifest."""

import asyncio
import shutil
import threading
from pathlib import Path

import pytest

from dwd.base.errors import NoSpace, StorageFailed
from dwd.base.ids import CONTROL_GROUP, GroupId
from dwd.blocks.placement.core.profiles import parse_profile
from dwd.meta.core.shard.resharding.commands import TrimShard
from dwd.node.metadata_copy import journal, worker, writer
from dwd.node.metadata_copy.directory import CopyDirectory
from dwd.runtime.journal.appender import Appender
from tests.support.fakes.copied_node import CopiedNode, assert_restores, prepare_resharding, reshard
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.waiting import PATIENCE_SECONDS, until

pytestmark = pytest.mark.slow


@pytest.fixture
def node(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> CopiedNode:
    monkeypatch.setattr(worker, "HOLD_SECONDS", PATIENCE_SECONDS)
    return CopiedNode(tmp_path)


def find_journal(node: CopiedNode, disk: Path) -> Path:
    return disk / "metadata" / str(node.read_manifests()[disk].journal.number)


async def list_restored_users(node: CopiedNode) -> set[str]:
    node.lose_metadata_disk()
    await node.restore()
    async with node.run():
        return {name for name in ("ann", "bob", "cat") if node.meta.view.user(name)}


@pytest.mark.parametrize("starts", [1, 2])
async def test_first_change_after_a_start_is_restored_from_each_copy(node: CopiedNode, starts: int) -> None:
    for start in range(starts):
        async with node.run():
            await node.add_user(f"first{start}")
            await node.add_user(f"second{start}")
            node.kill()
    first, second = node.read_manifests()
    for hidden in (first, second):
        aside = (hidden / "metadata").rename(node.root / "aside")
        await assert_restores(node)
        aside.rename(hidden / "metadata")


async def test_journal_is_written_while_the_node_syncs_its_own_log(node: CopiedNode, monkeypatch) -> None:
    journaled, append, overlaps = threading.Event(), Appender.append, []

    def append_after_the_copy(appender, *arguments):
        if appender.policy.path(1).is_relative_to(node.paths.log):
            overlaps.append(journaled.wait(PATIENCE_SECONDS))
        journaled.set()
        return append(appender, *arguments)

    async with node.run():
        await node.add_user("ann")
        await node.catch_up()
        monkeypatch.setattr(Appender, "append", append_after_the_copy)
        await node.add_user("bob")
    assert set(overlaps) == {True}


async def test_small_changes_overwrite_zeros_instead_of_growing_the_journal(node: CopiedNode) -> None:
    async with node.run():
        await node.catch_up()
        for name in ("first", "ann", "bob"):
            await node.add_user(name)
        path = find_journal(node, next(iter(node.read_manifests())))
        before = path.read_bytes()
        await node.add_user("cat")
        node.kill()
    assert len(path.read_bytes()) == len(before)
    assert path.read_bytes() != before
    assert await list_restored_users(node) == {"ann", "bob", "cat"}


async def test_entry_that_a_power_loss_left_only_in_the_journal_is_never_restored_later(node: CopiedNode) -> None:
    async with node.run():
        await node.add_user("ann")
    before = shutil.copytree(node.root / "meta", node.root / "before")
    async with node.run():
        await node.catch_up()
        await node.add_user("bob")
        node.kill()
    node.lose_metadata_disk()
    before.rename(node.root / "meta")
    async with node.run():
        await node.add_user("cat")
        node.kill()
    assert await list_restored_users(node) == {"ann", "cat"}


@pytest.mark.parametrize("zeros", [0, 300_000], ids=["appended", "overwritten"])
async def test_round_that_was_torn_is_ignored_in_all_groups(node: CopiedNode, monkeypatch, zeros: int) -> None:
    monkeypatch.setattr(journal, "BATCH_BYTES", 1)
    async with node.run():
        await prepare_resharding(node, monkeypatch)
        await node.add_user("ann")
        with monkeypatch.context() as delayed:
            delayed.setattr(node.host, "before_acknowledge", None)
            delayed.setattr(node.copy._source.log, "on_write", None)
            await node.add_user("bob")
        await node.meta.shard(GroupId(1), TrimShard(limit=1), deadline=soon())
        node.kill()
    for disk in node.read_manifests():
        path = find_journal(node, disk)
        path.write_bytes(path.read_bytes().rstrip(b"\0")[:-20] + bytes(zeros))
    assert await list_restored_users(node) == {"ann"}


async def test_other_copy_is_used_when_a_journal_is_damaged(node: CopiedNode) -> None:
    async with node.run():
        for name in ("ann", "bob", "cat"):
            await node.add_user(name)
        node.kill()
    hashes = node.lose_metadata_disk()
    path = find_journal(node, (await node.restore()).device)
    content = path.read_bytes()
    path.write_bytes(content[:4200] + bytes(50) + content[4250:])
    node.lose_metadata_disk()
    await node.restore()
    assert node.hash_groups() == hashes


@pytest.mark.parametrize("fault", [StorageFailed, NoSpace, None], ids=["failing", "full", "hung"])
async def test_store_and_copy_move_on_from_a_bad_disk(node: CopiedNode, monkeypatch, fault) -> None:
    thawed, execute = threading.Event(), CopyDirectory._execute

    def fail(directory, request):
        if directory._device == bad.path:
            if fault is None:
                thawed.wait()
            raise (fault or StorageFailed)("test.fault", "it failed")
        return execute(directory, request)

    async with node.run():
        await node.add_user("ann")
        await node.catch_up()
        bad = next(device for device in node.devices if device.path in node.list_current())
        monkeypatch.setattr(CopyDirectory, "_execute", fail)
        try:
            with monkeypatch.context() as short:
                short.setattr(worker, "HOLD_SECONDS", PATIENCE_SECONDS * 2 if fault else 0.05)
                await asyncio.wait_for(node.add_user("bob"), PATIENCE_SECONDS)
            assert bad.id not in node.copy.status.list_current_devices()
            await node.work_until(lambda: len(set(node.copy.status.list_current_devices()) - {bad.id}) == 2)
            await asyncio.wait_for(node.add_user("cat"), PATIENCE_SECONDS / 2)
            node.kill()
        finally:
            thawed.set()
    await assert_restores(node)


async def test_longer_journal_wins_over_a_newer_manifest(node: CopiedNode) -> None:
    async with node.run():
        await node.add_user("ann")
        await node.catch_up()
        failing, healthy = node.copy._keepers
        await node.add_user("bob")
        healthy.start_catch_up = lambda *_: None
        await node.catch_up(1)
        failing.detach()
        await node.add_user("cat")
        node.kill()
    await assert_restores(node)


async def test_journal_is_replaced_under_writes_without_a_gap(node: CopiedNode, monkeypatch) -> None:
    monkeypatch.setattr(writer, "JOURNAL_BYTES", 0)
    numbers = set()

    async def add_users(prefix: str) -> None:
        for number in range(20):
            await node.add_user(f"{prefix}{number}")
            await node.copy.work()
            numbers.add(node.read_manifests()[node.disks[0]].journal.number)

    async with node.run():
        await asyncio.gather(*map(add_users, "abc"))
        await node.add_user("last")
        node.kill()
    assert len(numbers) > 1
    assert len(list(node.disks[0].glob("metadata/*"))) <= 7
    await assert_restores(node)


async def test_change_in_a_new_shard_waits_until_the_copy_knows_that_shard(node: CopiedNode, monkeypatch) -> None:
    async with node.run():
        await reshard(node, await prepare_resharding(node, monkeypatch), 1, (GroupId(1),))
        await node.meta.shard(GroupId(2), TrimShard(limit=1), deadline=soon())
        await node.add_user("ann")
        node.kill()
    hashes = node.lose_metadata_disk()
    await node.restore()
    assert all(node.hash_groups()[group] == hashes[group] for group in (CONTROL_GROUP, 2, 3))


async def test_there_are_as_many_copies_as_the_strongest_profile_survives_losses(node: CopiedNode, monkeypatch) -> None:
    monkeypatch.setattr(worker, "list_profiles_in_use", lambda *_: set(map(parse_profile, ("rs-2-1", "replica-4"))))
    async with node.run():
        await node.add_user("ann")
        await node.work_until(lambda: len(node.copy.status.list_current_devices()) == 3)


async def test_store_on_one_disk_writes_no_journal(node: CopiedNode) -> None:
    node.configure("auto")
    async with node.run():
        await node.add_user("ann")
        await until(lambda: node.copy._source.log.on_write is None)
    assert not node.read_manifests()

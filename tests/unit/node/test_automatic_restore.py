"""A start restores a node whose metadata disk was replaced, and only then. Disks and mounts are simulated."""

import asyncio
import shutil
from dataclasses import replace
from pathlib import Path

import pytest

from dwd.base.errors import Conflict, SafetyRefused
from dwd.node.blocks import device_inspection
from dwd.node.blocks.devices import KnownDevice
from dwd.node.blocks.known_devices import KnownDevices
from dwd.node.config.load import load
from dwd.node.metadata_copy import key_shares, target, worker
from dwd.node.metadata_copy.automatic_restore import restore_if_lost
from dwd.node.metadata_copy.node_files import record_settings
from dwd.node.metadata_copy.restore import restore_settings
from dwd.node.metadata_copy.search import MIRROR_REQUIRED
from dwd.runtime.private_files import write_private
from tests.support.fakes.copied_node import FILES, CopiedNode

pytestmark = pytest.mark.slow


@pytest.fixture
def mounts(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> set[Path]:
    """The mount points. Each has a disk of its own."""
    mounts = {tmp_path / name for name in ("meta", "disk0", "disk1", "disk2")}
    monkeypatch.setattr(device_inspection, "_is_mount_point", mounts.__contains__)
    for module in (target, worker):
        monkeypatch.setattr(module, "find_disks", lambda directory: frozenset({directory.name}))
    monkeypatch.setattr("dwd.runtime.observability.logs.configure", lambda **_: None)
    return mounts


@pytest.fixture
async def node(tmp_path: Path, mounts: set[Path]) -> CopiedNode:
    """A stopped node with the user ann."""
    node = CopiedNode(tmp_path)
    known = KnownDevices(node.paths.known_devices)
    for device in node.devices:
        known.update(device.path, KnownDevice(device=device.id, mount=device.path))
    write_private(tmp_path / "meta/operator/operator.key", b"the operator's key")
    record_settings(FILES, node.paths, tmp_path / "dwd.toml")
    await run_and_add(node, "ann")
    return node


async def run_and_add(node: CopiedNode, user: str) -> None:
    async with node.run():
        await node.add_user(user)
        await node.catch_up()
        await node.work_until(lambda: len(node.copy.status.list_share_holders()) == 3)


async def start(node: CopiedNode) -> None:
    await asyncio.to_thread(restore_if_lost, node.settings, FILES, None)


async def test_start_restores_keys_metadata_and_operator_from_the_shares(node: CopiedNode) -> None:
    key = node.key.read_bytes().strip()
    assert not any(key in (disk / key_shares.FILE).read_bytes() for disk in node.disks)
    hashes = node.lose_metadata_disk()
    await start(node)
    assert node.hash_groups() == hashes
    assert (node.paths.identity / "sealing.key").read_bytes().strip() == key
    assert (node.root / "meta/operator/operator.key").read_bytes() == b"the operator's key"
    assert (node.paths.data / MIRROR_REQUIRED).exists()


async def test_start_changes_nothing_while_the_disk_may_return(node: CopiedNode, mounts: set[Path]) -> None:
    node.lose_metadata_disk()
    mounts.remove(node.root / "meta")
    with pytest.raises(SafetyRefused, match="no disk seems to be mounted"):
        await start(node)
    mounts.add(node.root / "meta")
    with pytest.MonkeyPatch.context() as container:  # it is given the host's bare mount point
        inner_path = device_inspection._find_inner_path
        container.setattr(device_inspection, "_find_inner_path", lambda path: f"/mnt{inner_path(path)}")
        with pytest.raises(SafetyRefused, match="no disk seems to be mounted"):
            await start(node)
    node.settings = load(node.root / "dwd.toml", {"DWD_NODE_DATA_DIR": str(node.root / "meta/typo")})
    with pytest.raises(SafetyRefused, match="it used to be at"):
        await start(node)
    assert not (node.root / "meta").exists()


async def test_second_lost_disk_must_be_replaced_too(node: CopiedNode, mounts: set[Path]) -> None:
    hashes, disk = node.lose_metadata_disk(), min(node.read_manifests())
    shutil.rmtree(disk)
    disk.mkdir()
    mounts.remove(disk)
    with pytest.raises(SafetyRefused, match="may have a newer copy"):
        await start(node)
    mounts.add(disk)
    await start(node)
    assert node.hash_groups() == hashes


async def test_one_disk_is_not_enough(node: CopiedNode) -> None:
    node.lose_metadata_disk()
    for disk in set(node.disks) - {min(node.read_manifests())}:
        shutil.rmtree(disk)
    with pytest.raises(SafetyRefused, match="shares from two disks"):
        await start(node)


async def test_old_disk_is_refused_when_it_returns_right_after_a_restore(node: CopiedNode, monkeypatch) -> None:
    monkeypatch.setattr("dwd.node.metadata_copy.search.LOSS_SECONDS_MAX", 3600)
    unplugged = (node.root / "meta").rename(node.root / "unplugged")
    await start(node)
    await run_and_add(node, "bob")
    hashes = node.lose_metadata_disk()
    unplugged.rename(node.root / "meta")
    with pytest.raises(SafetyRefused, match="older than its copy"):
        await run_and_add(node, "cat")
    shutil.rmtree(node.paths.data)
    await start(node)
    assert node.hash_groups() == hashes


async def test_missing_and_damaged_shares_are_written_at_the_next_start(node: CopiedNode) -> None:
    stored = [key_shares.read_shares(FILES, disk) for disk in node.disks]
    (node.disks[0] / key_shares.FILE).unlink()
    (node.disks[1] / key_shares.FILE).write_bytes(b"{")
    flipped = tuple(replace(share, value=bytes(32)) for share in stored[2].shares)
    key_shares.write_shares(FILES, node.disks[2], replace(stored[2], shares=flipped))
    await run_and_add(node, "bob")
    assert [key_shares.read_shares(FILES, disk) for disk in node.disks] == stored


async def test_shares_are_erased_when_the_node_keeps_no_copy(node: CopiedNode) -> None:
    node.configure("never")
    async with node.run():
        await node.work_until(lambda: not any(key_shares.read_shares(FILES, disk).shares for disk in node.disks))


async def test_lost_settings_file_is_restored_but_never_overwritten(node: CopiedNode) -> None:
    config = node.root / "etc/dwd.toml"
    node.lose_metadata_disk()
    restore_settings(config, node.disks[:2], None, FILES)
    assert load(config, {}) == node.settings
    config.write_text("# new\n")
    with pytest.raises(Conflict):
        restore_settings(config, node.disks, None, FILES)

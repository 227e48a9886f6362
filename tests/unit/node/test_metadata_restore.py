"""Starts and restores beside a metadata copy of format 1.

The archive has the disks and the key of a `CopiedNode` that added the user ann after its first snapshots.
"""

import os
import shutil
import tarfile
from contextlib import closing
from dataclasses import replace
from pathlib import Path

import apsw
import pytest

from dwd.base.errors import Corrupt, InvalidArgument, SafetyRefused, StorageFailed
from dwd.base.ids import NodeId
from dwd.node.commands.restore_metadata import restore_metadata
from dwd.node.metadata_copy.manifest import write_manifest
from dwd.node.metadata_copy.search import require_nothing_to_restore
from tests.support.fakes.copied_node import FILES, CopiedNode

GOLDEN = Path(__file__).parents[2] / "golden" / "metadata-copy-1.tar.xz"


@pytest.fixture
def node(tmp_path: Path) -> CopiedNode:
    """A node that has lost its metadata disk."""
    node = CopiedNode(tmp_path)
    node.lose_metadata_disk()
    with tarfile.open(GOLDEN) as archive:
        archive.extraction_filter = tarfile.tar_filter
        archive.extractall(tmp_path)
    return node


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
async def test_first_format_is_restored_with_a_key_saved_on_windows(node: CopiedNode, encoding: str) -> None:
    node.key.write_text(node.key.read_text(), encoding=encoding, newline="\r\n")
    assert not (await node.restore()).warnings
    with closing(apsw.Connection(str(min(node.paths.groups.glob("*/*/state.db"))))) as control:
        assert ("ann",) in control.execute("SELECT name FROM users").fetchall()


async def test_empty_node_starts_with_the_disks_of_a_dead_peer(node: CopiedNode) -> None:
    await node.restore()
    shutil.rmtree(node.paths.data)
    for disk, manifest in node.read_manifests().items():
        write_manifest(FILES, disk, replace(manifest, node=NodeId(2)))
    require_nothing_to_restore(node.settings, FILES)


def test_disk_of_another_node_does_not_supersede_the_copy(node: CopiedNode) -> None:
    disk, manifest = node.read_manifests().popitem()
    write_manifest(FILES, disk, replace(manifest, node=NodeId(2), superseded=True, control_position=(99, 99)))
    with pytest.raises(SafetyRefused, match="has a copy"):
        require_nothing_to_restore(node.settings, FILES)


def test_copy_that_is_a_day_late_needs_force_and_the_loss_is_stated(
    node: CopiedNode, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("dwd.runtime.observability.logs.configure", lambda **_: None)
    monkeypatch.setattr("gc.freeze", lambda: None)
    disk = min(node.read_manifests())
    volume, written = disk / "volumes" / "1", (disk / "metadata" / "manifest").stat().st_mtime + 86_400
    volume.parent.mkdir(exist_ok=True)
    volume.touch()
    os.utime(volume, (written, written))
    with pytest.raises(SafetyRefused, match="after the copy"):
        restore_metadata(config=node.root / "dwd.toml", key=node.key)
    assert not node.paths.data.exists()
    restore_metadata(config=node.root / "dwd.toml", key=node.key, force=True)
    output = capsys.readouterr().out
    assert "at most" not in output
    assert "listed but unreadable" in output


async def test_nothing_is_left_in_data_dir_when_all_copies_are_corrupt(node: CopiedNode) -> None:
    for segment in node.root.glob("disk*/metadata/[0-9]*"):
        segment.write_bytes(b"")
    with pytest.raises(Corrupt):
        await node.restore()
    assert list(node.paths.data.iterdir()) == [node.paths.lock]


async def test_directory_of_another_user_is_refused_first(node: CopiedNode, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(os, "access", lambda path, _mode: path != node.paths.identity)
    with pytest.raises(StorageFailed) as refusal:
        await node.restore()
    assert "install -d" in refusal.value.hint
    assert not node.paths.groups.exists()


async def test_identity_without_its_key_must_be_moved_aside(node: CopiedNode) -> None:
    node.paths.identity.mkdir(parents=True)
    (node.paths.identity / "identity.json").touch()
    with pytest.raises(InvalidArgument) as refusal:
        await node.restore()
    assert "aside" in refusal.value.hint

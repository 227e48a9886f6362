"""The site holds the files that pages link to, and a broken link fails its build."""

from pathlib import Path

import pytest

from tools import site

pytestmark = pytest.mark.slow


def build(root: Path, link: str) -> int:
    (root / "docs").mkdir()
    (root / "docs/README.md").write_text("# Home\n\n## Start\n\n* [Disks](disks.md) · [Settings](../dwd.toml)\n")
    (root / "docs/disks.md").write_text(f"# Disks\n\n## Add a disk\n\n[See]({link})\n")
    (root / "dwd.toml").write_text("data_dir = 1\n")
    return site.build(root, root / "site")


def test_file_outside_the_manual_becomes_a_page(tmp_path: Path) -> None:
    assert build(tmp_path, "disks.md#add-a-disk") == 0
    assert "data_dir" in (tmp_path / "site/source/dwd.toml.html").read_text()


@pytest.mark.parametrize("link", ["gone.md", "README.md#gone"])
def test_build_fails_when_a_link_is_broken(tmp_path: Path, link: str) -> None:
    assert build(tmp_path, link) != 0
    assert not (tmp_path / "site").exists()

"""The example that uses the block store alone: two folders may go, three may not."""

import os
import shutil
from pathlib import Path

import pytest

from examples.six_folders import main


@pytest.fixture
def stored(tmp_path: Path) -> bytes:
    content = os.urandom(2_500_001)
    (tmp_path / "source").write_bytes(content)
    assert main(["put", str(tmp_path / "source"), str(tmp_path / "disks")]) == 0
    return content


def lose(root: Path, *numbers: int) -> None:
    for number in numbers:
        shutil.rmtree(root / "disks" / f"disk-{number}")


def test_file_comes_back_when_two_folders_are_gone(tmp_path: Path, stored: bytes) -> None:
    lose(tmp_path, 2, 5)
    assert main(["get", str(tmp_path / "disks"), str(tmp_path / "back")]) == 0
    assert (tmp_path / "back").read_bytes() == stored


def test_file_is_refused_when_three_folders_are_gone(
    tmp_path: Path, stored: bytes, capsys: pytest.CaptureFixture[str]
) -> None:
    lose(tmp_path, 1, 2, 5)
    assert main(["get", str(tmp_path / "disks"), str(tmp_path / "back")]) != 0
    assert "fragments" in capsys.readouterr().err

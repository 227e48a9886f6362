"""Root works on a node's files as their owner, who must not be able to choose another one."""

import os
from pathlib import Path

import pytest

from dwd.base.errors import PermissionDenied
from dwd.node.data_dir.ownership import become_owner

DAEMON = 990
pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="only root can give a directory away")


@pytest.fixture
def became(monkeypatch: pytest.MonkeyPatch) -> list[object]:
    calls: list[object] = []
    for name in ("setgroups", "setgid", "setuid"):
        monkeypatch.setattr(os, name, calls.append)
    return calls


def folder(path: Path, owner: int) -> Path:
    path.mkdir()
    os.chown(path, owner, owner + 1)
    return path


def test_root_becomes_the_owner_for_good_also_through_a_link(tmp_path: Path, became: list[object]) -> None:
    (tmp_path / "link").symlink_to(folder(folder(tmp_path / "home", DAEMON) / "identity", DAEMON))
    become_owner(tmp_path / "link")
    assert became == [[], DAEMON + 1, DAEMON]


@pytest.mark.parametrize("victim", [0, DAEMON + 5])
@pytest.mark.parametrize("named", ["home/identity", "link"])
def test_root_is_refused_when_the_daemon_has_linked_its_identity_elsewhere(
    tmp_path: Path, became: list[object], victim: int, named: str
) -> None:
    planted = folder(tmp_path / "home", DAEMON) / "identity"
    planted.symlink_to(folder(tmp_path / "elsewhere", victim))
    (tmp_path / "link").symlink_to(planted)
    with pytest.raises(PermissionDenied, match=f"user {DAEMON} controls"):
        become_owner(tmp_path / named)
    assert not became

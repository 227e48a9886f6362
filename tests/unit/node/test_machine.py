"""Which starts count as a move to another machine."""

import shutil

import pytest

from dwd.node.data_dir.machine import Machine, has_moved, inspect_machine, record_machine
from dwd.runtime.config.paths import Paths
from dwd.runtime.os_files import OsFiles


def machine(address, *cards):
    return Machine(address=address, cards=frozenset(cards))


@pytest.mark.parametrize(
    ("last", "present", "is_move"),
    [
        pytest.param(machine("a:1", "x", "y"), machine("b:1", "z"), True, id="copied machine"),
        pytest.param(machine("a:1", "x"), machine("b:1"), True, id="copied into a container"),
        pytest.param(machine("a:1", "x", "y"), machine("b:1", "y", "z"), False, id="new address"),
        pytest.param(machine("a:1", "x"), machine("a:1", "z"), False, id="new card"),
    ],
)
def test_move_needs_another_address_and_other_cards(tmp_path, last, present, is_move):
    files, paths = OsFiles(), Paths(identity=tmp_path, data=tmp_path / "data")
    assert not has_moved(files, paths, last)
    record_machine(files, paths, last)
    assert has_moved(files, paths, present) is is_move
    record_machine(files, paths, present)
    assert not has_moved(files, paths, present)


def test_interfaces_without_a_device_are_not_cards(tmp_path):
    for name in ("eth0", "docker0"):
        (tmp_path / "sys/class/net" / name).mkdir(parents=True)
        (tmp_path / "sys/class/net" / name / "address").write_text(f"{name}-address\n")
    (tmp_path / "sys/class/net/eth0/device").symlink_to(tmp_path)
    assert inspect_machine("a:1", tmp_path, tmp_path) == machine("a:1", "eth0-address")


def test_container_has_moved_only_if_its_files_were_copied(tmp_path):
    files, (first, copy) = OsFiles(), (Paths(identity=tmp_path / name, data=tmp_path) for name in "ab")
    first.identity.mkdir()
    record_machine(files, first, inspect_machine("a:1", first.identity, tmp_path))
    shutil.copytree(first.identity, copy.identity)
    assert not has_moved(files, first, inspect_machine("b:1", first.identity, tmp_path))
    assert has_moved(files, copy, inspect_machine("b:1", copy.identity, tmp_path))

"""Tests finding the disks under a file system, in a tree that is laid out like /proc and /sys."""

import os
from pathlib import Path

import pytest

from dwd.base.disk_sets import is_identified, is_lost_with, list_disks
from dwd.runtime.disks import find_disk_sets, find_file_system_id, is_rotating

NO_BLOCK_DEVICE = os.makedev(0, 77)


class Machine:
    def __init__(self, root):
        self.root, self.paths = root, {}
        for folder in ("sys/dev/block", "sys/class/block", "proc/self"):
            (root / folder).mkdir(parents=True)

    def add(self, name, *, partition_of="", on=(), **md):
        """Adds a block device, and returns its device number."""
        path = self.paths[name] = (self.paths[partition_of] if partition_of else self.root / "sys/devices") / name
        (path / "slaves").mkdir(parents=True)
        (path / "md").mkdir()
        if partition_of:
            (path / "partition").write_text("1\n")
        for member in on:
            (path / "slaves" / member).symlink_to(self.paths[member])
        for setting, value in md.items():
            (path / "md" / setting).write_text(f"{value}\n")
        (self.root / f"sys/dev/block/8:{len(self.paths)}").symlink_to(path)
        (self.root / "sys/class/block" / name).symlink_to(path)
        return os.makedev(8, len(self.paths))

    def mount(self, file_system, source):
        line = f"36 35 0:77 / {self.root} rw - {file_system} {source} rw\n"
        (self.root / "proc/self/mountinfo").write_text(line)

    def find(self, number=NO_BLOCK_DEVICE):
        return find_disk_sets(self.root / "dwd", number, "m", self.root)


@pytest.fixture
def machine(tmp_path):
    made = Machine(tmp_path.resolve())
    for disk in ("sda", "sdb"):
        made.add(disk)
        made.add(f"{disk}1", partition_of=disk)
    return made


def test_partition_and_encrypted_volume_are_on_their_disk(machine):
    assert list_disks(machine.find(machine.add("sda2", partition_of="sda"))) == {"sda@m"}
    assert list_disks(machine.find(machine.add("dm-0", on=["sda2"]))) == {"sda@m"}


def test_namespaces_are_on_their_drive(machine):
    assert machine.find(machine.add("nvme3n1")) == machine.find(machine.add("nvme3n2"))


def test_volume_over_two_disks_is_lost_with_either(machine):
    volume = machine.find(machine.add("dm-0", on=["sda1", "sdb1"]))
    assert is_lost_with(volume, {"sda@m"})
    assert is_lost_with(volume, {"sdb@m"})
    assert not is_lost_with(volume, {"sda@other"})


@pytest.mark.parametrize(
    ("level", "degraded", "survives"), [("raid1", 0, True), ("raid1", 1, False), ("raid0", 0, False)]
)
def test_only_an_intact_mirror_survives_one_of_its_disks(machine, level, degraded, survives):
    machine.add("md0", on=["sda1", "sdb1"], level=level, raid_disks=2, degraded=degraded)
    volume = machine.find(machine.add("dm-0", on=["md0"]))
    assert is_lost_with(volume, {"sda@m"}) is not survives
    assert is_lost_with(volume, {"sda@m", "sdb@m"})


def test_mirror_of_two_partitions_of_one_disk_is_lost_with_it(machine):
    machine.add("sda2", partition_of="sda")
    assert is_lost_with(machine.find(machine.add("md0", on=["sda1", "sda2"], level="raid1", raid_disks=2)), {"sda@m"})


def test_btrfs_subvolume_is_on_all_disks_of_its_file_system(machine):
    members = machine.root / "sys/fs/btrfs/uuid/devices"
    members.mkdir(parents=True)
    for name in ("sda1", "sdb1"):
        (members / name).symlink_to(machine.paths[name])
    machine.mount("btrfs", "/dev/sda1")
    assert list_disks(machine.find()) == {"sda@m", "sdb@m"}


def add_btrfs(machine, name):
    members = machine.root / f"sys/fs/btrfs/uuid-of-{name}/devices"
    members.mkdir(parents=True)
    (members / name).symlink_to(machine.paths[name])


@pytest.mark.parametrize("source", ["/dev/mapper/my--group-vault", "/dev/my-group/vault", "/dev/dm-0"])
def test_btrfs_on_a_mapped_device_is_identified_without_dev(machine, source):
    machine.add("dm-0", on=["sdb1"])
    (machine.paths["dm-0"] / "dm").mkdir()
    (machine.paths["dm-0"] / "dm/name").write_text("my--group-vault\n")
    add_btrfs(machine, "sda1")
    add_btrfs(machine, "dm-0")
    machine.mount("btrfs", source)
    assert list_disks(machine.find()) == {"sdb@m"}


def test_btrfs_of_an_unknown_source_is_identified_only_if_it_is_the_only_one(machine):
    add_btrfs(machine, "sda1")
    machine.mount("btrfs", "/dev/root")
    assert list_disks(machine.find()) == {"sda@m"}
    add_btrfs(machine, "sdb1")
    (disk,) = list_disks([*machine.find(os.makedev(0, 78)), *machine.find(os.makedev(0, 79))])
    assert not is_identified(disk)


def test_subvolumes_have_the_id_of_their_file_system(machine):
    (machine.root / "proc/self/mountinfo").write_text("36 35 0:7777 / /proc rw - btrfs /dev/sda1 rw\n")
    assert find_file_system_id(Path("/proc/sys"), machine.root) == os.makedev(0, 7777)


@pytest.mark.parametrize(
    ("file_system", "source", "disk"),
    [
        ("zfs", "tank/dwd/d1", "pool tank@m"),
        ("nfs4", "filer:/exports/d1", "server filer"),
        ("cifs", "//filer/d1", "server filer"),
        ("fuseblk", "/dev/sdb1", "sdb@m"),
        ("tmpfs", "none", "tmpfs 0:77@m"),
    ],
)
def test_file_system_without_a_block_device_is_named_by_its_source(machine, file_system, source, disk):
    machine.mount(file_system, source)
    assert list_disks(machine.find()) == {disk}
    assert is_identified(disk)


@pytest.mark.parametrize("file_system", ["overlay", "fuse.mergerfs", "virtiofs", "btrfs"])
def test_file_system_whose_disks_are_hidden_is_not_identified(machine, file_system):
    machine.mount(file_system, "none")
    assert not any(map(is_identified, list_disks(machine.find())))


@pytest.mark.parametrize(
    ("name", "claim", "rotates"), [("sdc", "1", True), ("sdc", "0", False), ("vda", "1", False), ("sdc", "", False)]
)
def test_directory_rotates_when_a_real_disk_under_it_does(machine, name, claim, rotates):
    machine.add(name)
    machine.add("dm-0", on=(name,))
    number = machine.root.stat().st_dev
    link = machine.root / f"sys/dev/block/{os.major(number)}:{os.minor(number)}"
    link.unlink(missing_ok=True)
    link.symlink_to(machine.paths["dm-0"])
    (machine.root / "sys/block" / name / "queue").mkdir(parents=True)
    (machine.root / "sys/block" / name / "queue/rotational").write_text(claim)
    assert is_rotating(machine.root, machine.root) is rotates
    assert not is_rotating(machine.root / "absent", machine.root)
    (machine.root / "sys/block" / name / "device").mkdir()
    (machine.root / "sys/block" / name / "device/vendor").write_text("QEMU    \n")
    assert not is_rotating(machine.root, machine.root)

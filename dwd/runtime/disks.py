"""Finds the physical disks or the pool under a file system, from /proc and /sys. It never touches the disks.

Hazard: virtual disks of one host, and volumes of one RAID controller or storage array, look like separate disks.

Source: sysfs(5), proc_pid_mountinfo(5), and md(4) for the RAID levels.
"""

import os
import re
from collections.abc import Iterator
from pathlib import Path

from dwd.base.disk_sets import POOL, DiskSet, list_disks
from dwd.runtime.mounts import Mount, find_mount
from dwd.runtime.resources import ROOT, read_kernel_file

MACHINE_ID_CHARS = 13
LAYERS_MAX = 8
"""The deepest stack of block devices that is followed, such as LVM on encryption on RAID."""
VIRTUAL_DISKS = ("vd", "xvd", "rbd", "nbd")
VIRTUAL_VENDORS = frozenset({"QEMU", "VMware", "Msft", "Google"})
"""Disks with those name prefixes or these SCSI vendors claim to rotate, whatever lies behind them."""
_PARITY_DISKS = {"raid4": 1, "raid5": 1, "raid6": 2, "raid10": 1}
_NVME_NAMESPACE = re.compile(r"(nvme\d+)n\d+")
_NETWORK_SOURCE = re.compile(r"//([^/]+)/.*|(.+):/.*")


def read_machine_id(root: Path = ROOT) -> str:
    """Returns an ID that all processes under this kernel share, or an empty string if a sandbox hides it."""
    return read_kernel_file(root / "proc/sys/kernel/random/boot_id")[:MACHINE_ID_CHARS]


def find_file_system_id(path: Path, root: Path = ROOT) -> int:
    """Returns a device number that all directories of one file system share. Raises OSError.

    That is `st_dev`, except on btrfs, which gives each subvolume its own.
    """
    device = path.stat().st_dev
    mount = None if os.major(device) else _find_mount(path, root)
    if mount is None or mount.file_system != "btrfs":
        return device
    major, minor = mount.number.split(":")
    return os.makedev(int(major), int(minor))


def find_disk_sets(path: Path, file_system_id: int, machine: str, root: Path = ROOT) -> tuple[DiskSet, ...]:
    """Returns the disks under the directory `path`, whose `st_dev` is `file_system_id`.

    A ZFS pool or a file server counts as one disk. If the disks of any other file system cannot be seen, the result
    has one disk for which `is_identified` is false.
    """
    number = f"{os.major(file_system_id)}:{os.minor(file_system_id)}"
    if (block := root / "sys/dev/block" / number).exists():
        return tuple(_follow_block_device(block.resolve(), machine, LAYERS_MAX))
    mount = _find_mount(path, root)
    if mount is None:
        return (_make_single_disk(number, machine),)
    if mount.file_system == "zfs":
        return (_make_single_disk(f"{POOL}{mount.source.partition('/')[0]}", machine),)
    if server := _NETWORK_SOURCE.fullmatch(mount.source):
        return (DiskSet(disks=frozenset({f"server {(server[1] or server[2]).rpartition('@')[2]}"})),)
    if blocks := _list_source_devices(mount, root):
        return tuple(found for block in blocks for found in _follow_block_device(block, machine, LAYERS_MAX))
    return (_make_single_disk(f"{mount.file_system} {mount.number}", machine),)


def is_rotating(path: Path, root: Path = ROOT) -> bool:
    """Returns whether the directory lies on a hard disk, as far as Linux tells. It may block if the disk hangs.

    Linux does not list the disks of a ZFS pool, so a pool counts as rotating if any disk of the machine does.
    """
    try:
        disk_sets = find_disk_sets(path, path.stat().st_dev, "", root)
    except OSError:
        return False
    names = {disk.removesuffix("@") for disk in list_disks(disk_sets)}
    if any(name.startswith(POOL) for name in names):
        names = {block.name for block in root.glob("sys/block/sd*")}
    return any(
        read_kernel_file(root / "sys/block" / name / "queue/rotational") == "1"
        for name in names
        if not name.startswith(VIRTUAL_DISKS)
        and read_kernel_file(root / "sys/block" / name / "device/vendor") not in VIRTUAL_VENDORS
    )


def _find_mount(path: Path, root: Path) -> Mount | None:
    return find_mount(Path(os.path.realpath(path)), read_kernel_file(root / "proc/self/mountinfo"))


def _list_source_devices(mount: Mount, root: Path) -> list[Path]:
    """Returns the block devices of a file system that has no device number of its own, as btrfs and FUSE have none."""
    name = _find_kernel_name(mount.source, root)
    if mount.file_system == "btrfs":
        candidates = list(root.glob("sys/fs/btrfs/*/devices"))
        for members in candidates:
            if len(candidates) == 1 or (name and (members / name).exists()):
                return sorted(device.resolve() for device in members.iterdir())
    block = root / "sys/class/block" / name
    return [block.resolve()] if name and block.exists() else []


def _find_kernel_name(source: str, root: Path) -> str:
    """Returns the name in /sys of a mount's source, such as "dm-0", or an empty string if it is not in /dev.

    The links in /dev are missing in a container, and under systemd's PrivateDevices.
    """
    if not source.startswith("/dev/"):
        return ""
    parts = Path(source).parts[2:]
    # LVM's /dev/GROUP/VOLUME is mapped as GROUP-VOLUME, with the hyphens of both names doubled.
    mapped = parts[-1] if source.startswith("/dev/mapper/") else "-".join(part.replace("-", "--") for part in parts)
    for name_file in root.glob("sys/class/block/dm-*/dm/name") if len(parts) > 1 else ():
        if read_kernel_file(name_file) == mapped:
            return name_file.parents[1].name
    return Path(os.path.realpath(root / source.lstrip("/"))).name


def _follow_block_device(block: Path, machine: str, layers_left: int) -> Iterator[DiskSet]:
    if (block / "partition").exists():
        block = block.parent
    members = sorted(member.resolve() for member in block.glob("slaves/*")) if layers_left else []
    if not members:
        namespace = _NVME_NAMESPACE.fullmatch(block.name)
        yield _make_single_disk(namespace[1] if namespace else block.name, machine)
        return
    below = [found for member in members for found in _follow_block_device(member, machine, layers_left - 1)]
    disks = list_disks(below)
    spare = _count_spare_members(block, len(members)) if len(disks) >= len(members) else 0
    yield from [DiskSet(disks=disks, spare=spare)] if spare else below


def _count_spare_members(block: Path, members: int) -> int:
    """Returns how many more members a software RAID can lose. Any other kind of block device needs all of them."""
    level, slots, failed = (read_kernel_file(block / "md" / name) for name in ("level", "raid_disks", "degraded"))
    copies = int(slots) if slots.isdigit() else members
    redundant = copies - 1 if level == "raid1" else _PARITY_DISKS.get(level, 0)
    return max(0, redundant - int(failed if failed.isdigit() else 0))


def _make_single_disk(name: str, machine: str) -> DiskSet:
    return DiskSet(disks=frozenset({f"{name}@{machine}"}))

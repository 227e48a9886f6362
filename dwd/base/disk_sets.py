"""Describes which physical disks a directory depends on."""

import re
from collections.abc import Iterable, Set

from dwd.base.frozen import frozen

POOL = "pool "
"""How the name of a ZFS pool starts."""
_UNIDENTIFIED = re.compile(r"(?!(tmpfs|ramfs) )(\S+ )?\d+:\d+")


@frozen
class DiskSet:
    """Disks that store part of a directory together. That part is lost with more than `spare` of them.

    A plain disk is a set of one, and a mirror of two disks has one to spare. A disk's ID is its name, followed by "@"
    and the ID of its machine. Storage on the network has no such suffix, because several machines can share it.

    A file system whose disks cannot be identified stands in for them, with a name such as "overlay 0:45".
    """

    disks: frozenset[str]
    spare: int = 0


def list_disks(sets: Iterable[DiskSet]) -> frozenset[str]:
    """Returns the IDs of all disks in the sets."""
    return frozenset(disk for disk_set in sets for disk in disk_set.disks)


def is_lost_with(sets: Iterable[DiskSet], lost: Set[str]) -> bool:
    """Returns whether a directory that depends on these sets is lost with the disks in `lost`."""
    return any(len(disk_set.disks & lost) > disk_set.spare for disk_set in sets)


def is_identified(disk: str) -> bool:
    """Returns False for a file system that can be on any disk of its machine. One in memory is on none of them."""
    return not _UNIDENTIFIED.fullmatch(get_disk_name(disk))


def get_machine(disk: str) -> str:
    """Returns the ID of the disk's machine, or an empty string for storage on the network."""
    return disk.partition("@")[2]


def get_disk_name(disk: str) -> str:
    """Returns the name by which the disk's machine knows it, such as "sda"."""
    return disk.partition("@")[0]

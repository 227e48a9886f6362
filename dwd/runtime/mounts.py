"""Reads the kernel's table of mounts. Source: proc_pid_mountinfo(5)."""

import re
from pathlib import Path

from dwd.base.frozen import frozen


@frozen
class Mount:
    """The directory `root` of a file system, mounted at `point`. For a bind mount, `root` can be other than /."""

    point: Path
    root: Path
    file_system: str
    source: str = ""
    """What was mounted, such as a block device, a ZFS dataset or a server's export."""
    number: str = ""
    """The file system's device number, as MAJOR:MINOR. Unlike `st_dev`, it is the same for all btrfs subvolumes."""


def find_mount(path: Path, mountinfo: str) -> Mount | None:
    """Returns the innermost mount at or above `path`. A later mount hides an earlier one."""
    innermost: Mount | None = None
    for line in mountinfo.splitlines():
        fields, _, source = line.partition(" - ")
        number, *paths = fields.split()[2:5]
        root, point = map(_unescape, paths)
        if path.is_relative_to(point) and (innermost is None or point.is_relative_to(innermost.point)):
            file_system, _, rest = source.partition(" ")
            source = rest.partition(" ")[0]
            innermost = Mount(point=point, root=root, file_system=file_system, source=source, number=number)
    return innermost


def list_mount_points(mountinfo: str) -> list[Path]:
    return [_unescape(line.split()[4]) for line in mountinfo.splitlines()]


def _unescape(field: str) -> Path:
    return Path(re.sub(r"\\([0-7]{3})", lambda octal: chr(int(octal[1], 8)), field))

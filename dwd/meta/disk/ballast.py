"""Manages the ballast file, a placeholder that reserves disk space.

The node shrinks the file to regain space when another program fills the disk.
"""

from __future__ import annotations

from contextlib import closing, suppress
from pathlib import Path

from dwd.base.errors import NoSpace
from dwd.base.limits import ballast_bytes, disk_reserve_bytes
from dwd.runtime.files import Files

KEPT_FOR_START = 1 / 8
"""The fraction of the ballast file that is released only at the node's next start.

Another program may take all the space that the running node frees. Keeping this part back leaves the node enough space
to start again.
"""


def adjust_ballast(files: Files, path: Path, free: int, total: int, *, starting: bool = False) -> int:
    """Shrinks the ballast file if the disk is nearly full, and grows it again when there is space.

    Returns the number of bytes freed. Raises DwError.
    """
    full_bytes = ballast_bytes(total)
    startup_bytes = int(full_bytes * KEPT_FOR_START)
    with suppress(NoSpace), closing(files.open(path, create=True)) as file:
        size = file.size()
        if free < full_bytes // 2:
            remaining = 0 if starting and free + size - startup_bytes < startup_bytes else startup_bytes
            if remaining < size:
                file.truncate(remaining)
                file.sync()  # ext4 reuses the blocks only after a commit of its journal
                return size - remaining
        elif not starting:
            file.allocate(full_bytes if free >= 2 * disk_reserve_bytes(total) + full_bytes else startup_bytes)
    return 0

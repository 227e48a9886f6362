"""Puts `tmp_path` in memory for the tests that need files, but are not about files.

Most of these start nodes inside the test process. On a disk, creating and syncing the databases takes a tenth of
their processor time. Setting TMPDIR or --basetemp turns this off, and pytest then keeps the files of failed tests.
"""

import os
from collections.abc import Iterator
from pathlib import Path
from tempfile import TemporaryDirectory
from unittest.mock import patch

import pytest

from dwd.base.units import GIB

MEMORY = Path("/dev/shm")
FREE_BYTES_MIN = 3 * GIB
"""Containers often have only 64 MiB there, and nodes behave differently on a nearly full disk."""
ON_DISK = (
    "tests/compat/",
    "tests/contract/",
    "tests/unit/blocks/devices/",
    "tests/unit/features/diagnosis/",
    "tests/unit/features/upgrade/",
    "tests/unit/node/",
    "tests/unit/raft/log/",
    "tests/unit/runtime/",
)
"""The tests of code that depends on the kind of file system."""


@pytest.fixture
def tmp_path(request: pytest.FixtureRequest) -> Iterator[Path]:
    if needs_disk(request.node) or not is_memory_usable():
        yield request.getfixturevalue("tmp_path")  # pytest's own
        return
    with (
        TemporaryDirectory(prefix="dwd-test-", dir=MEMORY, ignore_cleanup_errors=True) as folder,
        patch("dwd.runtime.portable._RWF_NOWAIT", 0),  # tmpfs refuses the flag, which would turn off cached reads
    ):
        yield Path(folder).resolve()


def needs_disk(item: pytest.Item) -> bool:
    is_place_chosen = os.environ.get("TMPDIR") or item.config.getoption("basetemp")
    is_marked = item.get_closest_marker("integration") or item.get_closest_marker("campaign")
    return bool(is_place_chosen or is_marked) or item.nodeid.startswith(ON_DISK)


def is_memory_usable() -> bool:
    if not os.access(MEMORY, os.W_OK):
        return False
    status = os.statvfs(MEMORY)
    return status.f_bavail * status.f_frsize >= FREE_BYTES_MIN and not status.f_flag & os.ST_NOEXEC

"""Puts `tmp_path` into memory where there is room. A test of a node spends a fifth of its time on syncs to disk.

These stay on disk: the tests of the code that handles files, the shared cluster, and the whole campaign.
So does every test under `pytest --thorough`, which keeps the files of one that failed.
"""

from __future__ import annotations

import os
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

MEMORY = Path("/dev/shm")
FREE_BYTES_MIN = 4 << 30
ON_DISK = (
    *("tests/contract/", "tests/unit/runtime/", "tests/unit/devices/", "tests/unit/journal/", "tests/unit/raft_log/"),
    *("tests/integration/test_power_loss.py", "tests/integration/test_by_hand.py"),
)


@pytest.fixture
def tmp_path(request: pytest.FixtureRequest) -> Iterator[Path]:
    if request.config.getoption("thorough") or request.node.nodeid.startswith(ON_DISK) or not _has_room():
        yield request.getfixturevalue("tmp_path")
        return
    with tempfile.TemporaryDirectory(prefix="dwd-test-", dir=MEMORY) as made:
        yield Path(made)


def _has_room() -> bool:
    """Containers often have a small one, on which no program may run."""
    if not os.access(MEMORY, os.W_OK):
        return False
    found = os.statvfs(MEMORY)
    return found.f_bavail * found.f_frsize >= FREE_BYTES_MIN and not found.f_flag & os.ST_NOEXEC

"""A fragment index on a frozen file system blocks only the thread that uses it."""

import os
import subprocess
import threading
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from dwd.base.ids import BlockId
from dwd.blocks.devices.volumes.fragment import FragmentKey
from dwd.blocks.devices.volumes.index import FragmentIndex, Place

pytestmark = [pytest.mark.campaign, pytest.mark.skipif(os.geteuid() != 0, reason="mounting needs root")]
KEY = FragmentKey(BlockId(bytes(16)), 0)


@pytest.fixture
def disk(tmp_path: Path) -> Iterator[Path]:
    image, mount = tmp_path / "image", tmp_path / "mount"
    mount.mkdir()
    subprocess.run(["mkfs.ext4", "-qF", image, "16M"], check=True)
    if subprocess.run(["mount", "-o", "loop", image, mount], check=False).returncode:
        pytest.skip("this machine cannot mount a loop device")
    yield mount
    subprocess.run(["umount", mount], check=True)


@pytest.mark.parametrize("operation", ["clear", "close"])
def test_other_threads_run_when_the_index_waits_for_its_disk(disk: Path, operation: str) -> None:
    with closing(FragmentIndex(str(disk / "index.sqlite"), bytes(16))) as index:
        index.flush([(KEY, Place(1, 1, 1, 1))], None)
        index.find(KEY)  # after this read, the commit is the first thing that writes
        subprocess.run(["fsfreeze", "-f", disk], check=True)
        thaw = ["bash", "-c", 'read -t 10; answered=$?; fsfreeze -u "$0"; exit $answered', disk]
        with subprocess.Popen(thaw, stdin=subprocess.PIPE) as watchdog:
            blocked = threading.Thread(target=getattr(index, operation))
            blocked.start()
            blocked.join(1)
            watchdog.communicate(b"alive\n")
        blocked.join()
    assert watchdog.returncode == 0

"""Nothing in a scratch directory outlives its owner."""

import os
import signal
import subprocess
import sys
from pathlib import Path

from dwd.features.drills.scratch.directory import find_abandoned_directories
from dwd.features.drills.scratch.reaper import MARK
from tests.support.fakes.waiting import PATIENCE_SECONDS, until

OWNER = """
import asyncio, pathlib, sys
from dwd.features.drills.scratch.directory import scratch_dir
async def main():
    async with scratch_dir(pathlib.Path(sys.argv[1])) as place:
        print(place.root, flush=True)
        sys.stdin.read()
asyncio.run(main())
"""


def start(*words: str, **options) -> subprocess.Popen[str]:
    return subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, **options)


async def test_only_its_own_processes_die_when_its_owner_is_killed(tmp_path: Path) -> None:
    (tmp_path / "drill-old").mkdir()
    with start(sys.executable, "-c", OWNER, str(tmp_path)) as owner:
        root = Path(owner.stdout.readline().strip())
        assert [one.name for one in find_abandoned_directories(tmp_path)] == ["drill-old"]
        marked = {**os.environ, MARK: str(root)}
        with start("cat", cwd=root, env=marked, start_new_session=True) as daemon, start("cat", cwd=root) as visitor:
            print("awake", file=daemon.stdin, flush=True)
            daemon.stdout.readline()
            owner.kill()
            await until(lambda: not root.exists())
            assert (daemon.wait(PATIENCE_SECONDS), visitor.poll()) == (-signal.SIGKILL, None)


def test_link_is_no_left_over_directory(tmp_path: Path) -> None:
    (tmp_path / "reports").mkdir()
    (tmp_path / "drill-reports").symlink_to(tmp_path / "reports")
    assert not find_abandoned_directories(tmp_path)

"""Runs development nodes on parts that fail (`dwd.testing.daemon`), and finds their shard processes."""

import json
import os
import signal
import sys
from contextlib import suppress
from pathlib import Path

from dwctl.dev import processes
from dwctl.dev.layout import DevFolder
from dwd.runtime.resources import read_kernel_file
from dwd.testing.ports import APPLIED_EVENT


def faulty_daemon(*options: str) -> list[str]:
    """Returns what to give `dwctl.dev` as the command of its daemons."""
    return [sys.executable, "-m", "dwd.testing.daemon", "run", *options]


def find_shard_processes(folder: DevFolder, name: str) -> set[int]:
    """Returns the node's running shard processes that have applied entries."""
    daemon = processes.live_pid(folder, name)
    children = read_kernel_file(Path(f"/proc/{daemon}/task/{daemon}/children")).split()
    lines = folder.log(name).read_text(errors="replace").split("\n")[:-1]
    return {json.loads(line)["pid"] for line in lines if APPLIED_EVENT in line} & set(map(int, children))


def signal_shard_processes(folder: DevFolder, name: str, number: signal.Signals) -> bool:
    """Signals those that have applied entries, and returns whether there were any."""
    pids = find_shard_processes(folder, name)
    for pid in pids:
        with suppress(ProcessLookupError):
            os.kill(pid, number)
    return bool(pids)

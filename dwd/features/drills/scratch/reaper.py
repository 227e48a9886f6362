"""Runs as a separate process that cleans up a drill's temporary directory.

It kills the directory's processes and removes its files once the owner, the process that runs the drill, has finished,
died or frozen. The owner writes heartbeats to the reaper's standard input. The kernel closes that pipe no matter how
the owner exits.

A process belongs to the drill's directory if it has its working directory there, and has the directory's path in the
environment variable DRILL_SCRATCH.
"""

import os
import select
import shutil
import signal
import sys
import time
from contextlib import suppress
from pathlib import Path

MARK = "DRILL_SCRATCH"
SILENT_SECONDS_MAX = 60.0
ROUNDS_MAX = 200
ROUND_SECONDS = 0.05


def destroy_scratch_directory(directory: Path) -> None:
    """Kills the directory's processes, and removes it."""
    quiet = 0
    for _ in range(ROUNDS_MAX):
        pids = find_processes_in(directory)
        quiet = 0 if pids else quiet + 1
        if quiet > 1:  # one look misses a process that is just being started
            break
        for pid in pids:
            with suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        time.sleep(ROUND_SECONDS)
    shutil.rmtree(directory, ignore_errors=True)


def find_processes_in(directory: Path) -> list[int]:
    """Returns the directory's processes, even if the directory has been deleted."""
    mark, pids = os.fsencode(f"{MARK}={directory}"), []
    for entry in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):  # it has ended, or is another user's
            inside = str((entry / "cwd").readlink()).startswith(str(directory))
            if inside and mark in (entry / "environ").read_bytes().split(b"\0"):
                pids.append(int(entry.name))
    return pids


def main() -> None:
    signal.signal(signal.SIGTERM, signal.SIG_IGN)
    while select.select([0], [], [], SILENT_SECONDS_MAX)[0] and os.read(0, 4_096):
        continue
    destroy_scratch_directory(Path(sys.argv[1]))


if __name__ == "__main__":
    main()

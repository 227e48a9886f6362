"""Runs a shard process. The daemon starts it: `python -m dwd.node.shard_processes BUILD DESCRIPTOR`.

Hazard: a daemon of any release may start this file after an upgrade. The first argument, and the exit code that reports
a build mismatch, must therefore never change.
"""

import sys

from dwd.node.processes.build import bind_to_daemon
from dwd.runtime.importing import speed_up_imports

if __name__ == "__main__":
    bind_to_daemon(sys.argv[1])
    with speed_up_imports():
        from dwd.node.shard_processes.process import run_process

    run_process(int(sys.argv[2]))

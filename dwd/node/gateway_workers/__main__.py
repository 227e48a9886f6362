"""Runs a gateway worker. The daemon starts it: `python -m dwd.node.gateway_workers BUILD DESCRIPTOR`.

BUILD identifies the daemon's code, and the process exits if its own code differs. DESCRIPTOR is a socket to the daemon.

Hazard: an upgrade can replace this file while an older daemon still runs, so a daemon of any release may start it. The
meaning of BUILD, and the exit code that reports a mismatch, must therefore never change.
"""

import sys

from dwd.node.processes.build import bind_to_daemon
from dwd.runtime.importing import speed_up_imports

if __name__ == "__main__":
    bind_to_daemon(sys.argv[1])
    with speed_up_imports():
        from dwd.node.gateway_workers.worker.process import run_worker

    run_worker(int(sys.argv[2]))

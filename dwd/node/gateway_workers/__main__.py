"""Runs a gateway worker. The daemon starts it: `python -m dwd.node.gateway_workers BUILD DESCRIPTOR`.

Hazard: after an upgrade, a daemon of any release may start this file. The meaning of BUILD, and the exit code that
reports a build mismatch, must therefore never change.
"""

import sys

from dwd.node.processes.build import bind_to_daemon
from dwd.runtime.importing import speed_up_imports

if __name__ == "__main__":
    bind_to_daemon(sys.argv[1])
    with speed_up_imports():
        from dwd.node.gateway_workers.worker.process import run_worker

    run_worker(int(sys.argv[2]))

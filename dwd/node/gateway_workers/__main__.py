"""Runs a gateway worker. The daemon starts it: `python -m dwd.node.gateway_workers BUILD DESCRIPTOR`.

Hazard: a daemon of any release may start this file after an upgrade. The first argument and the exit code for another
build must therefore never change.
"""

import sys

from dwd.base.exits import Exit
from dwd.node.gateway_workers.build import build_on_disk
from dwd.runtime.importing import importing
from dwd.runtime.processes import die_with_parent

if __name__ == "__main__":
    die_with_parent()
    if sys.argv[1] != build_on_disk():
        sys.exit(Exit.CONFLICT)
    with importing():
        from dwd.node.gateway_workers.worker.process import run_worker

    run_worker(int(sys.argv[2]))

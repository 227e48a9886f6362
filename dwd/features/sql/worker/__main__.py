"""The entry point of the template process, which forks the query workers.

The daemon starts it with `python -m dwd.features.sql.worker VERSION DESCRIPTOR DIRECTORY LOW_PRIORITY`.
Hazard: after a package upgrade, a daemon that still runs another release may start this file. The first argument must
therefore always be VERSION, so that the mismatch can be detected.
"""

import os
import socket
import sys
from pathlib import Path

from dwd.base.version import VERSION
from dwd.features.sql.worker.sandbox import isolate_network

if __name__ == "__main__":
    if sys.argv[1] != VERSION:
        sys.exit(f"dwd {sys.argv[1]} cannot run queries with the installed dwd {VERSION}: restart the daemon")
    os.environ.clear()
    # Arrow's own allocators start a thread, which a fork loses, and keep what was freed, which counts against a query.
    os.environ.update(JE_ARROW_MALLOC_CONF="background_thread:false", ARROW_DEFAULT_MEMORY_POOL="system")
    os.environ["OPENBLAS_NUM_THREADS"] = "1"  # Arrow imports NumPy where it is installed, which starts threads too
    isolated = isolate_network()

    from dwd.features.sql.worker.preload import preload
    from dwd.features.sql.worker.template import Template
    from dwd.runtime.allocator import configure_malloc

    preload()
    configure_malloc()  # else the buffer of each range is paged in again
    os.environ.clear()
    control = socket.socket(fileno=int(sys.argv[2]))
    Template(control, Path(sys.argv[3]), isolated=isolated, low_priority=sys.argv[4] == "1").serve()

"""How long `dwctl dev up` takes to make a new cluster, and where the processor time goes.

    python -m perf.node.bench_dev_up [--nodes 20]

Aim: 20 nodes in 60 s on two cores. The processor seconds say about the same on a machine that is busy.
"""

import argparse
import os
import resource
import sys
import tempfile
import time
from pathlib import Path

from perf.harness.cluster import Cluster
from perf.meta.bench_listing import Figure

UP_SECONDS_MAX = 60.0
IDLE_SECONDS = 5.0


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--nodes", type=int, default=20)
    nodes: int = parser.parse_args().nodes
    print(f"{nodes} nodes; {os.cpu_count()} cores, load average {os.getloadavg()[0]:.2f}", flush=True)
    with tempfile.TemporaryDirectory(prefix="dwd-dev-up-") as directory:
        began = time.perf_counter()
        cluster = Cluster.up(Path(directory), nodes=nodes, profile="auto")
        try:
            seconds, daemons = time.perf_counter() - began, cluster.cpu_seconds()
            commands = resource.getrusage(resource.RUSAGE_CHILDREN)
            time.sleep(IDLE_SECONDS)
            idle, memory = (cluster.cpu_seconds() - daemons) / IDLE_SECONDS, cluster.memory()
        finally:
            cluster.down()
    print(
        Figure(name="until all serve, and the cluster has settled", value=seconds, unit="s", aim=UP_SECONDS_MAX),
        Figure(name="processor of dwctl, dwd init and dwd join", value=commands.ru_utime + commands.ru_stime, unit="s"),
        Figure(name="processor of the daemons until then", value=daemons, unit="s"),
        Figure(name="processor of all daemons afterwards", value=100 * idle, unit="% of one"),
        Figure(name="resident memory of the largest", value=memory.now_mib, unit="MiB"),
        sep="\n",
    )
    return 1 if seconds > UP_SECONDS_MAX else 0


if __name__ == "__main__":
    sys.exit(main())

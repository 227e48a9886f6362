"""What `dwctl top` costs while it runs: in dwctl, and in the daemons that it asks.

    python -m perf.features.bench_top

Shares of one core on six nodes, in a terminal of 200 x 50, after the first picture. A client keeps the figures moving
while dwctl is measured. The aim is 3 % for dwctl. The daemons are measured idle, with and without top.
"""

import argparse
import os
import pty
import select
import subprocess
import sys
import tempfile
import termios
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

from perf.harness.cluster import DWCTL, WITHOUT_NUMBER, Cluster, cpu_seconds

SHARE_MAX = 0.03
LINES, COLUMNS = 50, 200


@contextmanager
def running_top(folder: Path) -> Iterator[tuple[int, int]]:
    """Yields the pid of top and the terminal's other end, once top has begun to draw."""
    outer, inner = pty.openpty()
    termios.tcsetwinsize(inner, (LINES, COLUMNS))
    own = {"DWCTL_CLUSTER": str(folder / "cluster.json"), "XDG_CONFIG_HOME": str(folder / "home"), "TERM": "xterm"}
    with subprocess.Popen([*DWCTL, "top"], stdin=inner, stdout=inner, env=os.environ | own) as top:
        os.close(inner)
        try:
            os.read(outer, 1)
            yield top.pid, outer
        finally:
            top.terminate()
            os.close(outer)


def share(used: Callable[[], float], seconds: float, terminal: int | None = None) -> float:
    """Returns the share of a core that `used` gains in so many seconds. What is drawn meanwhile is read and dropped."""
    before, began = used(), time.monotonic()
    while (left := began + seconds - time.monotonic()) > 0:
        for ready in select.select([] if terminal is None else [terminal], [], [], left)[0]:
            os.read(ready, 1 << 16)
    return (used() - before) / (time.monotonic() - began)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seconds", type=float, default=40.0, help="of each of the three measurements")
    parser.add_argument("--nodes", type=int, default=6)
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="dwd-top-") as scratch:
        cluster = Cluster.up(Path(scratch), nodes=options.nodes, profile="auto")
        try:
            cluster.make_bucket("watched")
            alone = share(cluster.cpu_seconds, options.seconds)
            with running_top(Path(scratch)) as (pid, terminal), ThreadPoolExecutor(1) as client:
                watched = share(cluster.cpu_seconds, options.seconds, terminal)
                load = {"concurrency": 1, "seconds": options.seconds, "count": WITHOUT_NUMBER}
                loading = client.submit(cluster.load, "watched", "put", 1024, **load)
                own = share(lambda: cpu_seconds(pid), options.seconds, terminal)
                loading.result()
        finally:
            cluster.down()
    print(f"dwctl top                  {own:6.1%} of a core (aim: {SHARE_MAX:.0%}){' !' if own > SHARE_MAX else ''}")
    print(f"all daemons, idle          {alone:6.1%}")
    print(f"all daemons, with top      {watched:6.1%}")
    sys.exit(1 if own > SHARE_MAX else 0)


if __name__ == "__main__":
    main()

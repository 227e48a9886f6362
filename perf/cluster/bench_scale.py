"""The real decision cores and state machines at 1, 10, 100 and 1,000 nodes, in one process: `make scale`.

No daemon runs. docs/architecture.md#scale says for each part of the table what is real in it, and what stands in.
"""

import argparse
import logging
import os
import platform
import sys
import tempfile
import time
from collections.abc import Callable, Mapping
from datetime import UTC, datetime
from pathlib import Path

import structlog
from rich.console import Console

from perf.cluster.scale import control, failover, layouts, objects, shards, status, table
from perf.cluster.scale.fleet import Fleet
from perf.cluster.scale.table import Figures

SIZES = (1, 10, 100, 1_000)
WIDTH = 120
PARTS: Mapping[str, tuple[str, Callable[[Fleet], Figures]]] = {
    "layouts": ("layout of blocks; one node is added", layouts.measure),
    "shards": ("10 shards of a million objects a node; one node is added", shards.measure),
    "control": ("control; 10 changes a second, each node confirms its copy", control.measure),
    "failover": ("failover of one node among 10,000 groups", failover.measure),
    "status": ("dwctl cluster status", status.measure),
    "objects": ("one shard of 1,000 objects a node", objects.measure),
}


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--quick", action="store_true", help="leave out 1,000 nodes")
    parser.add_argument("--only", nargs="+", choices=PARTS, default=list(PARTS), help="only these parts")
    parser.add_argument("--keep", action="store_true", help="keep this table to compare later ones with")
    chosen = parser.parse_args()
    if chosen.keep and (chosen.quick or set(chosen.only) != set(PARTS)):
        parser.error("only a whole table is kept")
    structlog.configure(wrapper_class=structlog.make_filtering_bound_logger(logging.ERROR))
    sizes, began = SIZES[:-1] if chosen.quick else SIZES, time.monotonic()
    machine = f"{os.cpu_count()} cores of {platform.machine()}, load average {os.getloadavg()[0]:.2f}"
    run = f"{datetime.now(UTC):%Y-%m-%d}, {machine}"
    sections: dict[str, dict[int, Figures]] = {PARTS[part][0]: {} for part in chosen.only}
    for size in sizes:
        with tempfile.TemporaryDirectory(prefix="dwd-scale-") as directory:
            fleet = Fleet(Path(directory), size)
            for part in chosen.only:
                print(f"{time.monotonic() - began:4.0f} s: {part} at {size:,}", file=sys.stderr, flush=True)
                title, measure = PARTS[part]
                sections[title][size] = measure(fleet)
    earlier, before = table.kept()
    console = Console(width=max(WIDTH, Console().width), highlight=False, markup=False)
    console.print(table.drawn(sizes, sections, before), table.LEGEND)
    console.print(f"This run: {run}, {time.monotonic() - began:.0f} s. The kept table: {earlier}.")
    if chosen.keep:
        table.keep(run, sections)
    return 1 if table.missed(sections) else 0


if __name__ == "__main__":
    sys.exit(main())

"""What an upgrade of six nodes costs clients: from the tagged release to this tree, and on to the synthetic next.

    python -m perf.features.bench_upgrade [--nodes 6] [--rate 50] [--only first|second]

Aims: 6 min without a soak, no failed request, p99 at most 3 times that before, and 2 s from a node's stop to serving.
"""

import argparse
import os
import signal
import sys
import tempfile
import time
from collections import Counter
from pathlib import Path

from rich.console import Console
from rich.table import Table

from perf.harness.aims import judged
from perf.upgrade.interruptions import HEADS, LEGEND, SLOWER_MAX, WINDOW_SECONDS, calm_p99_ms, interruptions
from perf.upgrade.lab import founded, stock
from perf.upgrade.wheels import NEXT, TAGGED, THIS

UPGRADE_SECONDS_MAX = 360
SWITCH_SECONDS_MAX = 2
UPGRADES = {"first": (TAGGED, THIS), "second": (THIS, NEXT)}
ERRORS_SHOWN = 3
console = Console(highlight=False, markup=False)


def measure(source: str, target: str, *, nodes: int, rate: float) -> bool:
    """Prints the figures of one upgrade, and returns whether they meet the aims."""
    slots = stock(source, target)
    with tempfile.TemporaryDirectory() as folder, founded(Path(folder), slots, source, nodes=nodes) as lab:
        with lab.traffic(rate) as traffic:
            calm, began = calm_p99_ms(traffic), time.monotonic()
            lab.ask("upgrade", "start", target, "--soak", "0s", "--waive", "backups", "--yes")
            ended = time.monotonic()
        objects = traffic.read_back()
    rows = interruptions(traffic.seen, began, ended, calm_ms=calm)
    table = Table(*HEADS, title=f"{source} to {target}: {nodes} nodes, {rate:g} requests a second, p99 {calm:.0f} ms")
    for row in rows:
        table.add_row(*row.cells())
    console.print(table)
    errors = Counter(miss.error[-160:] for one in traffic.seen.requests for miss in one.misses if not miss.refused)
    for error, count in errors.most_common(ERRORS_SHOWN):
        console.print(f"broken {count} times: {error}")
    failed, wrong = sum(one.failed for one in traffic.seen.requests), len(traffic.seen.wrong)
    figures = {
        "seconds of the upgrade": judged(ended - began, most=UPGRADE_SECONDS_MAX, digits=0),
        "failed requests": f"{failed} of {len(traffic.seen.requests):,}" + "!" * bool(failed),
        "wrong answers": f"{wrong}, with {objects:,} objects read back" + "!" * bool(wrong),
        "longest stop to serving, seconds": judged(max(row.down_seconds for row in rows), most=SWITCH_SECONDS_MAX),
        f"worst p99 of {WINDOW_SECONDS} s, times that before": judged(max(row.slower for row in rows), most=SLOWER_MAX),
        "most slow seconds of a node": judged(max(row.slow_seconds for row in rows), most=WINDOW_SECONDS, digits=0),
    }
    for name, figure in figures.items():
        console.print(f"{name}: {figure}")
    return not any(figure.endswith("!") for figure in figures.values())


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--nodes", type=int, default=6)
    parser.add_argument("--rate", type=float, default=50.0, help="requests a second")
    parser.add_argument("--only", choices=UPGRADES)
    chosen = parser.parse_args()
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    console.print(f"load average {os.getloadavg()[0]:.2f}, {os.cpu_count()} cores; (aim), ! missed")
    console.print("\n".join(LEGEND).replace("**", ""))
    names = [chosen.only] if chosen.only else UPGRADES
    met = [measure(*UPGRADES[name], nodes=chosen.nodes, rate=chosen.rate) for name in names]
    sys.exit(0 if all(met) else 1)


if __name__ == "__main__":
    main()

"""`dwd quickstart` beside `minio server` with one drive, and beside the least that a server in Python must do.

All three run at their defaults, and are loaded in turn by the same client. A ratio is the median of the rounds, with
the lowest and the highest. `minio` must be on PATH. `--against TREE` measures another tree of this project too.
"""

import argparse
import compileall
import contextlib
import sys
import tempfile
from collections.abc import Mapping, Sequence
from pathlib import Path
from statistics import median

from rich.console import Console
from rich.table import Table

from perf.api.bench_minio import BUCKET, WIDTH_IN_FILES, Round, measure, ratio
from perf.harness.aims import KIB, MIB, Case, judged
from perf.harness.cluster import Store
from perf.harness.report import case_name
from perf.harness.warm_up import warm_up
from perf.peers.minio import MinIO
from perf.peers.single_servers import THIS_TREE, Floor, PlainMinIO, Quickstart, SingleServer

CLIENTS = 16
OF_MINIO = {
    Case(verb=verb, size=size, concurrency=clients): aim
    for size, clients, aims in (
        (4 * KIB, CLIENTS, {"put": 1.25, "get": 1.25, "delete": 0.9}),
        (64 * KIB, CLIENTS, {"put": 1.0, "get": 1.0}),
        (MIB, CLIENTS, {"put": 1.1, "get": 0.9}),
        (16 * MIB, CLIENTS, {"put": 1.1, "get": 0.9}),
        (4 * KIB, 1, {"put": 0.9, "get": 0.9}),
        (64 * KIB, 1, {"put": 0.9, "get": 0.9}),
    )
    for verb, aim in aims.items()
}
"""The cases, each with the least ratio to MinIO's rate."""
CPU_OF_FLOOR_MAX = {
    Case(verb="put", size=4 * KIB, concurrency=CLIENTS): 2.5,
    Case(verb="get", size=4 * KIB, concurrency=CLIENTS): 1.8,
}
FLOOR_BYTES_MAX = 64 * KIB
"""The floor keeps objects in SQLite, which no store would do with larger ones."""
START_OF_MINIO_MAX = 2.0


def build_row(case: Case, rounds: Mapping[Store, list[Round]], floor: Store) -> list[str]:
    ours, minio, *others = (each for store, each in rounds.items() if store is not floor)
    rate, over_floor = median(one.rate for one in ours), ""
    if floor in rounds:
        each = [own.cpu_ms / least.cpu_ms for own, least in zip(ours, rounds[floor], strict=True)]
        over_floor = judged(median(each), most=CPU_OF_FLOOR_MAX.get(case), digits=1)
    return [
        case_name(case),
        f"{rate * case.size / 1e6:,.0f} MB/s" if case.size >= MIB else f"{rate:,.0f}/s",
        ratio(ours, minio, OF_MINIO[case]),
        *(ratio(ours, other, None) for other in others),
        over_floor,
        ", ".join(f"{median(one.cpu_ms for one in each):.2f}" for each in rounds.values()),
    ]


def measure_starts(servers: Sequence[SingleServer], rounds: int) -> list[str]:
    """Compares the time until the servers are ready: without data, and again with the data of that start."""
    first: dict[Store, list[float]] = {server: [] for server in servers}
    again: dict[Store, list[float]] = {server: [] for server in servers}
    for _ in range(rounds):
        for server in servers:
            server.up()
            first[server].append(server.start_seconds)
            server.stop()
            server.up()
            again[server].append(server.start_seconds)
            server.stop()
            server.down()
    lines = []
    for what, seconds in (("First start", first), ("Restart", again)):
        ours, minio, *_ = medians = [median(each) for each in seconds.values()]
        times = ", ".join(f"{server.name} {took:.2f} s" for server, took in zip(servers, medians, strict=True))
        lines.append(f"{what}: {times}; over MinIO's {judged(ours / minio, most=START_OF_MINIO_MAX, digits=1)}")
    return lines


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=float, default=2.0, help="of one round")
    parser.add_argument("--sizes", type=int, nargs="*", default=[case.size for case in OF_MINIO], help="in bytes")
    parser.add_argument("--concurrencies", type=int, nargs="+", choices=(1, CLIENTS), default=(1, CLIENTS))
    parser.add_argument("--verbs", nargs="+", choices=("put", "get", "delete"), default=("put", "get", "delete"))
    parser.add_argument("--starts", type=int, default=5, help="how often to time the start of each server")
    parser.add_argument("--against", type=Path, nargs="+", default=(), help="other trees of this project")
    return parser.parse_args()


def main() -> None:
    options = parse_options()
    if not MinIO.installed():
        print("MinIO was not measured: install conda-forge's minio-server, and put it on PATH")
        return
    cases = [
        case
        for case in OF_MINIO
        if case.size in options.sizes and case.concurrency in options.concurrencies and case.verb in options.verbs
    ]
    for tree in (THIS_TREE, *options.against):  # as an installation does
        _ = compileall.compile_dir(tree / "dwd", quiet=1)
    with tempfile.TemporaryDirectory(prefix="dwd-perf-") as name, contextlib.ExitStack() as ending:
        scratch = Path(name)
        others = [Quickstart(scratch / f"other-{at}", tree.resolve()) for at, tree in enumerate(options.against)]
        servers, floor = [Quickstart(scratch / "dwd"), PlainMinIO(scratch / "minio"), *others], Floor(scratch / "floor")
        for server in (*servers, floor):
            ending.callback(server.down)
        notes = measure_starts(servers, options.starts) if options.starts else []
        for server in (*servers, floor) if cases else ():
            server.up()
            warm_up(server, BUCKET)
        rows = []
        for case in cases:
            stores = [*servers, floor] if case.size <= FLOOR_BYTES_MAX else servers
            rows.append(build_row(case, measure(stores, case, options.seconds, options.rounds), floor))
    heads = [f"over {server.name}" for server in servers[1:]]
    names = ", ".join(server.name for server in (*servers, floor))
    table = Table("request", "dwd", *heads, "CPU over the floor", f"ms of CPU: {names}", box=None)
    for row in rows:
        table.add_row(*row)
    console = Console(width=None if sys.stdout.isatty() else WIDTH_IN_FILES, highlight=False, markup=False)
    console.print(table, "Ratios: median (aim) [lowest, highest]; ! marks a missed aim.", *notes, sep="\n")
    sys.exit(1 if any("!" in text for texts in (*rows, notes) for text in texts) else 0)


if __name__ == "__main__":
    main()

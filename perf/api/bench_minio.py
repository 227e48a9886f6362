"""Six nodes beside six of MinIO, with TLS to clients and between nodes, in alternating rounds.

Both stores run all the time, and are loaded in turn by the same client. Each cell gives the median ratio of the rounds
with the lowest and the highest, and the CPU time of a request beside what its parts must cost. `minio` must be on PATH.
The largest case writes more than 15 GB to the temporary directory.
`--quick` checks the aims for 16 clients and for memory in about three minutes, and starts each store only once.
"""

import argparse
import contextlib
import os
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import product
from pathlib import Path
from statistics import median

from rich.console import Console
from rich.table import Table

from perf.harness import unit_costs
from perf.harness.aims import CROWD, KIB, MEMORY_OF_ALL_MIB_MAX, MIB, SIZES, Case, judged, of_minio
from perf.harness.cluster import Cluster, Store
from perf.harness.percentiles import percentiles_ms
from perf.harness.report import case_name
from perf.harness.warm_up import warm_up
from perf.peers.ceph import Ceph
from perf.peers.minio import MinIO, enter_namespace
from perf.peers.s3_server import Peer
from perf.peers.seaweedfs import SeaweedFS, find_weed

BUCKET = "yardstick"
PUT_BYTES_MAX = 512 * MIB
STORED_BYTES, STORED_MAX = 256 * MIB, 256
"""Reads go round so many objects."""
DELETED_KEYS = 1_000
STORE_SECONDS_MAX = 600.0
WIDTH_IN_FILES = 200
QUICK = {"rounds": 3, "seconds": 2.0, "concurrencies": (16,), "verbs": ("put", "get")}
IDLE_SECONDS = 10.0
IDLE_PERCENT_MAX = 5.0


@dataclass(frozen=True, slots=True, kw_only=True)
class Round:
    """What one store did in one round of a case."""

    requests: int
    seconds: float
    client_seconds: float
    """The CPU time of the client."""
    rate: float
    cpu_ms: float
    p99_of_p50: float
    peak_mib: float


def fill(store: Store, prefix: str, size: int, count: int) -> None:
    load = {"verb": "put", "size": size, "concurrency": 16, "seconds": STORE_SECONDS_MAX, "count": count}
    if errors := store.ask(spread=True, bucket=BUCKET, prefix=prefix, **load).errors:
        sys.exit(f"{store.name} cannot store objects: {errors[0]}")


def one_round(store: Store, case: Case, seconds: float, *, is_first: bool) -> Round:
    prefix, stored = f"{case.verb}-{case.size}", max(1, min(STORED_MAX, STORED_BYTES // case.size))
    count = {"put": max(case.concurrency, PUT_BYTES_MAX // case.size), "get": sys.maxsize, "delete": DELETED_KEYS}
    if case.verb == "put":
        prefix += f"-{os.urandom(4).hex()}"
    elif case.verb == "delete" or is_first:
        fill(store, prefix, case.size, DELETED_KEYS if case.verb == "delete" else stored)
    os.sync()
    store.forget_peak()
    before = store.cpu_seconds()
    load = {"verb": case.verb, "size": case.size, "concurrency": case.concurrency, "count": count[case.verb]}
    result = store.ask(spread=True, bucket=BUCKET, prefix=prefix, seconds=seconds, stored=stored, **load)
    if result.errors:
        sys.exit(f"{store.name} failed in {case_name(case)}: {result.errors[0]}")
    done, (p50, _, p99) = len(result.latencies), percentiles_ms(result.latencies)
    return Round(
        requests=done,
        seconds=result.seconds,
        client_seconds=result.cpu,
        rate=done / result.seconds,
        cpu_ms=(store.cpu_seconds() - before) / done * 1e3,
        p99_of_p50=p99 / p50,
        peak_mib=store.memory().peaks_mib,
    )


def measure(stores: Sequence[Store], case: Case, seconds: float, rounds: int) -> dict[Store, list[Round]]:
    """The order is reversed in every other round, so that no store always runs into the leftovers of another."""
    found: dict[Store, list[Round]] = {store: [] for store in stores}
    for number in range(rounds):
        for store in stores[:: -1 if number % 2 else 1]:
            found[store].append(one_round(store, case, seconds, is_first=not number))
    return found


def ratio(ours: Sequence[Round], theirs: Sequence[Round], aim: float | None) -> str:
    each = [one.rate / other.rate for one, other in zip(ours, theirs, strict=True)]
    return f"{judged(median(each), least=aim)} [{min(each):.2f}, {max(each):.2f}]"


def row(case: Case, found: dict[Store, list[Round]], costs: unit_costs.UnitCosts) -> list[str]:
    ours, minio, *others = found.values()
    rate = median(one.rate for one in ours)
    return [
        case_name(case),
        f"{rate * case.size / 1e6:,.0f} MB/s" if case.size >= MIB else f"{rate:,.0f}/s",
        ratio(ours, minio, of_minio(case)),
        *(ratio(ours, other, None) for other in others),
        *(f"{median(one.cpu_ms for one in each):.1f}" for each in found.values()),
        f"{costs.floor_ms(case):.1f}",
        f"{median(one.p99_of_p50 for one in ours):.1f}",
        *(f"{max(one.peak_mib for one in each):,.0f}" for each in found.values()),
    ]


def idle(stores: Sequence[Store]) -> str:
    """Says what share of a core each store uses without requests, once its warm-up has settled."""
    time.sleep(IDLE_SECONDS)
    before = [store.cpu_seconds() for store in stores]
    time.sleep(IDLE_SECONDS)
    ours, *others = ((one.cpu_seconds() - then) / IDLE_SECONDS * 100 for one, then in zip(stores, before, strict=True))
    theirs = "".join(f", {one.name} {share:.0f}" for one, share in zip(stores[1:], others, strict=True))
    return f"Idle, in % of a core: dwd {judged(ours, most=IDLE_PERCENT_MAX, digits=0)}{theirs}"


def measure_memory(store: Store) -> str:
    """Says what the daemons hold at most while a crowd uploads, and then downloads, objects of the largest size."""
    peaks = []
    for verb in ("put", "get"):
        store.forget_peak()
        load = {"verb": verb, "size": SIZES[-1], "concurrency": CROWD, "count": CROWD, "stored": CROWD}
        if errors := store.ask(spread=True, bucket=BUCKET, prefix="crowd", seconds=STORE_SECONDS_MAX, **load).errors:
            sys.exit(f"{store.name} failed under {CROWD} clients: {errors[0]}")
        peaks.append(f"{verb.upper()} {judged(store.memory().peaks_mib, most=MEMORY_OF_ALL_MIB_MAX, digits=0)}")
    return f"Peak MiB of six daemons at {CROWD} x {SIZES[-1] // MIB} MiB: {', '.join(peaks)}"


def start(ending: contextlib.ExitStack, scratch: Path, against: Path | None, further: Sequence[str]) -> list[Store]:
    """Returns this tree's cluster, MinIO, the further peers, and the other tree's cluster if there is one."""
    ours = Cluster.up(scratch / "dwd", tls=True)
    ending.callback(ours.down)
    peers: list[Peer] = [MinIO(scratch / "minio")]
    if "seaweedfs" in further:
        peers.append(SeaweedFS(find_weed(None) or sys.exit("`weed` is not on PATH"), scratch / "seaweedfs"))
    if "ceph" in further:
        peers.append(Ceph(scratch / "ceph"))
    for peer in peers:
        ending.callback(peer.down)
        peer.up()
    if against is None:
        return [ours, *peers]
    other = Cluster.up(scratch / "against", root=against.resolve(), tls=True)
    ending.callback(other.down)
    return [ours, *peers, other]


@contextlib.contextmanager
def warm_stores(options: argparse.Namespace) -> Iterator[list[Store]]:
    with tempfile.TemporaryDirectory(prefix="dwd-perf-") as scratch, contextlib.ExitStack() as ending:
        stores = start(ending, Path(scratch), options.against, options.peers)
        for store in stores:
            warm_up(store, BUCKET)
        yield stores


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=float, default=4.0, help="of one round")
    parser.add_argument("--sizes", type=int, nargs="+", default=SIZES, help="object sizes in bytes")
    parser.add_argument("--concurrencies", type=int, nargs="+", default=(1, 16, CROWD), help="requests at once")
    parser.add_argument("--verbs", nargs="+", choices=("put", "get", "delete"), default=("put", "get", "delete"))
    parser.add_argument("--against", type=Path, help="another tree of this project, measured as a third store")
    parser.add_argument("--peers", nargs="+", choices=("seaweedfs", "ceph"), default=(), help="further columns")
    parser.add_argument("--quick", action="store_true", help="three short rounds of PUT and GET with 16 clients")
    if parser.parse_args().quick:
        parser.set_defaults(**QUICK)
    return parser.parse_args()


def main() -> None:
    options = parse_options()
    if not MinIO.installed():
        print("MinIO was not measured: install conda-forge's minio-server, and put it on PATH")
        return
    enter_namespace()
    console = Console(width=None if sys.stdout.isatty() else WIDTH_IN_FILES, highlight=False, markup=False)
    with tempfile.TemporaryDirectory(prefix="dwd-perf-") as scratch:
        costs = unit_costs.measure(Path(scratch))
    rows, notes = [], []
    loads = list(product(options.sizes, options.concurrencies))
    for group in [loads] if options.quick else [[load] for load in loads]:
        with warm_stores(options) as stores:  # new ones, which frees the disk of the earlier cases
            if group[0] is loads[0] and not options.quick:
                notes.append(idle(stores))
            for (size, count), verb in product(group, options.verbs):
                if verb != "delete" or (size == 4 * KIB and count > 1):
                    case = Case(verb=verb, size=size, concurrency=count)
                    rows.append(row(case, measure(stores, case, options.seconds, options.rounds), costs))
                    console.print("  ".join(rows[-1]), style="dim")
            if group[-1] is loads[-1]:
                notes.append(measure_memory(stores[0]))
    ratios = [f"over {one.name}" for one in stores[1:]]
    times = [f"ms of CPU: {one.name}" for one in stores]
    peaks = [f"peak MiB: {one.name}" for one in stores]
    table = Table("request", "dwd", *ratios, *times, "ms of the parts", "p99 / p50", *peaks, box=None)
    for cells in rows:
        table.add_row(*cells)
    console.print(table, "Ratios: median (aim) [lowest, highest]; ! marks a missed aim.", str(costs), *notes, sep="\n")
    sys.exit(1 if any("!" in str(cell) for cell in (*table.columns[2].cells, *notes)) else 0)


if __name__ == "__main__":
    main()

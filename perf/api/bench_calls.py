"""Every kind of S3 call, and real programs, beside MinIO and `weed mini`. The worst rows come first.

One client calls each store in turn, at its defaults. A cell is the median of all calls in all rounds. `minio` must be
on PATH; `weed`, `mc`, `aws`, `rclone` and `restic` are used if they are. Judge a change on a seed that you did not
tune to. `bench_one_node` and `bench_minio` measure sixteen clients.
"""

import argparse
import compileall
import contextlib
import itertools
import os
import re
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from statistics import geometric_mean, median

from rich.console import Console
from rich.table import Table

from perf.api import bench_minio
from perf.api.calls import Call, Client, Workload
from perf.api.programs import Programs
from perf.harness.aims import judged
from perf.harness.cluster import Store
from perf.harness.warm_up import warm_up
from perf.peers.minio import MinIO, enter_namespace
from perf.peers.seaweedfs import find_weed
from perf.peers.single_servers import THIS_TREE, PlainMinIO, StandIn, WeedMini

RATIO_MAX, MEAN_OF_MINIO, WORST_OF_MINIO = 4.0, 1.3, 0.8
SETTLE_SECONDS = 0.1
"""The pause after a round, in which a store finishes the background work that its calls caused."""
_numbers = itertools.count(1)


@dataclass(slots=True)
class Timings:
    """The seconds of each call, and the CPU time that the store used for them and for their preparation."""

    seconds: list[float] = field(default_factory=list)
    cpu_seconds: float = 0.0

    @property
    def median_ms(self) -> float:
        return median(self.seconds) * 1e3

    @property
    def cpu_ms(self) -> float:
        return self.cpu_seconds / len(self.seconds) * 1e3


def run_round(client: Client, call: Call, seconds: float, timings: Timings) -> None:
    client.connection.close()  # a store may have closed it while the others ran
    os.sync()
    cpu_before, until = client.store.cpu_seconds(), time.monotonic() + seconds
    while True:
        call.before(client, number := next(_numbers))
        client.seconds = 0.0
        call.run(client, number)
        timings.seconds.append(client.seconds)
        if time.monotonic() > until:
            break
    time.sleep(SETTLE_SECONDS)
    timings.cpu_seconds += client.store.cpu_seconds() - cpu_before


def measure(clients: Sequence[Client], call: Call, options: argparse.Namespace) -> list[Timings | None]:
    """Returns each client's timings, or None for a store that lacks MinIO's admin API."""
    able = [each for each in clients if not ("admin" in call.name and isinstance(each.store, WeedMini))]
    timings = {client: Timings() for client in able}
    for number in range(options.rounds):
        for client in able[:: -1 if number % 2 else 1]:
            run_round(client, call, options.seconds, timings[client])
    return list(map(timings.get, clients))


@contextlib.contextmanager
def start_stores(scratch: Path, options: argparse.Namespace) -> Iterator[list[Store]]:
    """Yields this tree's store, MinIO, and the other stores."""
    with contextlib.ExitStack() as ending:
        if options.six_nodes:
            yield bench_minio.start(ending, scratch, options.against, ())
            return
        servers = [StandIn(scratch / "dwd"), PlainMinIO(scratch / "minio")]
        if weed := find_weed(None):
            servers.append(WeedMini(weed, scratch / "weed"))
        if options.against:
            servers.append(StandIn(scratch / "against", options.against.resolve()))
        for server in servers:
            ending.callback(server.down)
            server.up()
        yield [*servers]


def report(stores: Sequence[Store], results: dict[str, list[Timings | None]]) -> bool:
    """Prints the table, and returns whether the aims are met."""
    ratios = {
        name: [other and other.median_ms / ours.median_ms for other in others]
        for name, (ours, *others) in results.items()
        if ours
    }
    names = [store.name for store in stores]
    table = Table(
        "call", "dwd, ms", *(f"over {name}" for name in names[1:]), f"ms of CPU: {', '.join(names)}", box=None
    )
    for name in sorted(ratios, key=lambda name: ratios[name][0]):
        cells = (f"{ratio:.2f}" if ratio else "" for ratio in ratios[name])
        cpu = ", ".join(f"{each.cpu_ms:.2f}" for each in results[name] if each)
        table.add_row(name, f"{results[name][0].median_ms:,.2f}", *cells, cpu)
    columns = [list(filter(None, column)) for column in zip(*ratios.values(), strict=True)]
    means = [geometric_mean(min(ratio, RATIO_MAX) for ratio in column or [1]) for column in columns]
    verdict = (
        f"over MinIO {judged(means[0], least=MEAN_OF_MINIO)}, the worst {judged(min(columns[0]), least=WORST_OF_MINIO)}"
    )
    others = "".join(f"; over {name} {mean:.2f}" for name, mean in zip(names[2:], means[1:], strict=True))
    console = Console(width=None if sys.stdout.isatty() else bench_minio.WIDTH_IN_FILES, highlight=False, markup=False)
    console.print(table, f"Geometric mean, with each ratio capped at {RATIO_MAX:g}: {verdict}{others}", sep="\n")
    return "!" not in verdict


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=float, default=0.4, help="of one round, which has at least one call")
    parser.add_argument("--seed", type=int, default=1, help="draws the sizes")
    parser.add_argument("--only", default="", help="a regular expression for the names of calls")
    parser.add_argument("--six-nodes", action="store_true", help="six nodes with TLS, beside six of MinIO")
    parser.add_argument("--against", type=Path, help="another tree of this project")
    return parser.parse_args()


def main() -> None:
    options = parse_options()
    if not MinIO.installed():
        print("MinIO was not measured: install conda-forge's minio-server, and put it on PATH")
        return
    if options.six_nodes:
        enter_namespace()
    _ = compileall.compile_dir(THIS_TREE / "dwd", quiet=1)  # as an installation does
    workload = Workload(options.seed)
    with tempfile.TemporaryDirectory(prefix="dwd-perf-") as name, start_stores(Path(name), options) as stores:
        calls = [*workload.list_calls(), *Programs(Path(name) / "programs", options.seed).list_calls()]
        clients = list(map(Client, stores))
        for client in clients:
            warm_up(client.store, "warm")
            workload.store(client)
        results = {call.name: measure(clients, call, options) for call in calls if re.search(options.only, call.name)}
    sys.exit(0 if report(stores, results) else 1)


if __name__ == "__main__":
    main()

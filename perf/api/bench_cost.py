"""What a request costs beside its budget: processor time of the daemons, and what they do for it, by counting.

`make perf-cost` runs this. It starts a cluster in a temporary directory and sends requests of one kind after another to
its first node. Times are taken while nothing counts, what an idle cluster uses is taken off, and the least of all
rounds is shown: what else runs on the machine can only add to it. Counts and shares have rounds of their own.

`--against TREE` does the same with the code of another tree, rounds of both in turn. It is the way to find what became
dearer: `--functions 30` lists the Python functions whose calls differ most.

`--notifications` compares rounds in which the bucket sends every event to a webhook with rounds without rules. Both use
one cluster, so they have the same leaders. A round includes the delivery of its events. The last of them wait up to a
second, in which only that round is charged for heartbeats. So these rounds are longer.
"""

import argparse
import contextlib
import itertools
import os
import shutil
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from statistics import median

from rich import box
from rich.console import Console
from rich.table import Table

from perf.harness import profilers
from perf.harness.aims import BUDGET_MS, KIB, MIB, SIZES
from perf.harness.cluster import WITHOUT_NUMBER, Cluster
from perf.harness.meter import Meter, Used
from perf.harness.report import size_name
from perf.harness.webhook import Receiver, receiving

BUCKET, GATEWAY = "cost", "n1"
STORED_BYTES, STORED_MAX = 64 * MIB, 128
"""Reads go round so many objects."""
IN_FLIGHT_BYTES_MAX = 64 * MIB
PUT_BYTES_MAX = 192 * MIB
"""A round stores no more."""
IDLE_SECONDS, WARM_SECONDS, FLAME_SECONDS, STORE_SECONDS_MAX = 2.0, 0.3, 3.0, 120.0
IDLE_ROUNDS = 15
"""A new cluster is busy for some seconds. Taking that off as idle use would favour the one that started last."""
_ROUNDS = itertools.count(1)
WIDTH_IN_FILES = 170
COUNTED = ("tasks", "timers", "hand-overs", "messages", "system calls", "fsyncs", "SQL", "page faults")
MOVED = {"bytes sent": "KiB sent", "bytes read or written": "KiB r/w"}
LEGEND = """\
All figures are for one operation and of all daemons. Counts include what runs meanwhile, such as heartbeats.
Python is the interpreter; C is all other libraries. Hand-overs are calls from threads into a loop.
Messages and KiB sent are of the streams between nodes. KiB r/w went through read(2), write(2) and their kin for files.
Copies within a process are not counted; page faults show those into new memory. Dashes need `perf` and its rights."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Kind:
    """Requests of one kind, and how long a round of them takes."""

    verb: str
    size: int
    concurrency: int
    seconds: float

    @property
    def name(self) -> str:
        return f"{self.verb.upper()} {size_name(self.size)} at {self.concurrency}"

    @property
    def stored(self) -> int:
        return max(1, min(STORED_MAX, STORED_BYTES // self.size))


@dataclass(slots=True)
class Cost:
    """What one operation cost in one system. `rounds` holds milliseconds by thread, `calls` is by function."""

    system: str
    rounds: list[dict[str, float]] = field(default_factory=list)
    counts: dict[str, float] = field(default_factory=dict)
    samples: Counter[str] = field(default_factory=Counter)
    calls: dict[str, float] = field(default_factory=dict)

    @property
    def threads(self) -> dict[str, float]:
        return min(self.rounds, key=lambda threads: sum(threads.values()))

    @property
    def ms(self) -> float:
        return sum(self.threads.values())


class System:
    """A cluster of one tree, and its meter."""

    def __init__(self, cluster: Cluster, folder: Path, receiver: Receiver | None = None) -> None:
        self.name = f"{cluster.name} with notifications" if receiver else cluster.name
        self._receiver = receiver
        self._cluster, self._folder = cluster, folder
        self._meter = Meter(dict(zip(cluster.names, cluster.pids, strict=True)), folder)
        self._rests: list[Used] = []
        self._rules = partial(receiver.subscribed, cluster, BUCKET) if receiver else contextlib.nullcontext

    @contextlib.contextmanager
    def resting(self) -> Iterator[Used]:
        """Measures the idle cluster. The least use seen is taken off the rounds, of which the least counts too."""
        with self._meter.timed() as used:
            yield used
        self._rests.append(used)

    @property
    def idle(self) -> Used:
        return min(self._rests, key=lambda used: sum(used.seconds.values()), default=Used())

    def rest(self, seconds: float = IDLE_SECONDS) -> float:
        """See what the cluster uses when nobody asks for anything. Return that in cores."""
        self._rests.clear()
        with self.resting() as used:
            time.sleep(seconds)
        return sum(used.seconds.values()) / seconds

    def prepare(self, kind: Kind) -> None:
        """Have something to read, and everything warm."""
        if kind.verb == "get":
            self._cluster.load(
                BUCKET, "put", kind.size, concurrency=kind.concurrency, seconds=STORE_SECONDS_MAX, count=kind.stored
            )
        with self._rules():
            self._load(replace(kind, seconds=WARM_SECONDS))

    def time(self, kind: Kind, cost: Cost) -> None:
        with self._rules(), self._meter.timed() as used:
            operations = self._load(kind)
        threads: dict[str, float] = {}
        for (node, thread), seconds in used.without(self.idle).seconds.items():
            name = f"{'gateway' if node == GATEWAY else 'others'}: {thread}"
            threads[name] = threads.get(name, 0.0) + seconds / operations * 1e3
        cost.rounds.append(threads)

    def count(self, kind: Kind, cost: Cost) -> None:
        with (
            self._rules(),
            profilers.traced(self._cluster.pids, self._folder) as traced,
            self._meter.counted() as counted,
        ):
            operations = self._load(kind)
        cost.counts = {name: count / operations for name, count in {**counted, **traced}.items()}
        with self._rules(), profilers.sampled(self._cluster.pids, self._folder) as cost.samples:
            self._load(replace(kind, seconds=kind.seconds / 2))

    def profile(self, kind: Kind, cost: Cost) -> None:
        with self._rules(), self._meter.profiled() as calls:
            operations = self._load(kind)
        cost.calls = {name: count / operations for name, count in calls.items()}

    def flame(self, kind: Kind, folder: Path) -> None:
        """Draw the gateway and one other node."""
        folder.mkdir(parents=True, exist_ok=True)
        stem = f"{kind.verb}-{size_name(kind.size).replace(' ', '')}"
        roles = zip(self._cluster.pids, ("gateway", "other"), strict=False)
        with self._rules(), profilers.flames({pid: folder / f"{stem}-{role}.svg" for pid, role in roles}):
            self._load(replace(kind, seconds=FLAME_SECONDS))

    def _load(self, kind: Kind) -> int:
        """Run a round, and return its operations. Exits with the daemons' warnings when one of them fails."""
        reads = kind.verb == "get"
        result = self._cluster.ask(
            bucket=BUCKET,
            prefix=f"{kind.size}" if reads else f"round-{next(_ROUNDS)}",
            verb=kind.verb,
            size=kind.size,
            concurrency=kind.concurrency,
            seconds=kind.seconds,
            count=WITHOUT_NUMBER if reads else max(1, PUT_BYTES_MAX // kind.size),
            stored=kind.stored,
        )
        if result.errors:
            sys.exit(f"{self.name}: {kind.name}: {result.errors[0]}\n{self._cluster.complaints()}")
        if self._receiver and not reads:
            self._receiver.expect(len(result.latencies))
        return len(result.latencies)


def measure(systems: Sequence[System], kind: Kind, options: argparse.Namespace) -> list[Cost]:
    """Return what the kind costs in each system."""
    pairs = [(system, Cost(system.name)) for system in systems]
    for system in systems:
        system.prepare(kind)
    for number in range(options.rounds):
        for system, cost in pairs if number % 2 == 0 else reversed(pairs):
            system.time(kind, cost)
    for system, cost in pairs:
        if not options.no_counts:
            system.count(kind, cost)
        if options.functions:
            system.profile(kind, cost)
    if options.flame:
        systems[0].flame(kind, options.flame)
    return [cost for _, cost in pairs]


def summary(measured: dict[Kind, list[Cost]]) -> Table:
    """Make the table of all kinds; the row of another tree says what this one costs of it."""
    table = Table(box=box.SIMPLE_HEAD, padding=0)
    table.add_column(no_wrap=True)
    for head in ("ms", "budget", "ratio", *profilers.SHARES, *COUNTED, *MOVED.values()):
        table.add_column(head, justify="right")
    for kind, (ours, *others) in measured.items():
        budget = BUDGET_MS.get((kind.verb, kind.size))
        judged = (f"{budget:g}", f"{ours.ms / budget:.2f}") if budget else ("", "")
        table.add_row(kind.name, f"{ours.ms:.2f}", *judged, *_counted(ours))
        for other in others:
            table.add_row(f"  {other.system}", f"{other.ms:.2f}", "", f"{ours.ms / other.ms:.2f}", *_counted(other))
    return table


def _counted(cost: Cost) -> list[str]:
    samples, counts = cost.samples, cost.counts
    return [
        *(f"{samples[name] / samples.total():.0%}" if samples else "-" for name in profilers.SHARES),
        *(f"{counts[name]:.1f}" if name in counts else "-" for name in COUNTED),
        *(f"{counts[name] / KIB:.0f}" if name in counts else "-" for name in MOVED),
    ]


def details(title: str, columns: dict[str, dict[str, float]], limit: int) -> Table:
    """Make a table of the largest figures, or where there are two systems, of the largest differences."""
    table = Table(title, *columns, box=box.SIMPLE_HEAD)
    table.add_row("all", *(f"{sum(column.values()):.2f}" for column in columns.values()))
    rows = {name: [column.get(name, 0.0) for column in columns.values()] for name in set().union(*columns.values())}
    for name in sorted(rows, key=lambda name: -abs(rows[name][0] - sum(rows[name][1:])))[:limit]:
        table.add_row(name, *(f"{value:.2f}" for value in rows[name]))
    return table


def compared(first: Cost, second: Cost) -> str:
    """Describes the ratios of neighbouring rounds. Their range shows how far the machine's noise reaches."""
    ratios = [sum(one.values()) / sum(two.values()) for one, two in zip(first.rounds, second.rounds, strict=True)]
    return f"{first.system} to {second.system}: median {median(ratios):.2f}, {min(ratios):.2f} to {max(ratios):.2f}"


def _options(arguments: Iterable[str] | None) -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--against", type=Path, help="another tree of this project, measured beside this one")
    parser.add_argument("--notifications", action="store_true", help="compare a bucket with a webhook to one without")
    parser.add_argument("--nodes", type=int, default=6)
    parser.add_argument("--profile", default=None, help="of the bucket; default: rs-4-2 on six nodes, else auto")
    parser.add_argument("--sizes", type=int, nargs="+", default=SIZES, help="object sizes in bytes")
    parser.add_argument("--concurrency", type=int, default=16, help="requests at once, of 64 MiB at most")
    parser.add_argument("--verbs", nargs="+", choices=("put", "get"), default=("put", "get"))
    parser.add_argument("--seconds", type=float, help="of a round; default: 1.2, or 15 with --notifications")
    parser.add_argument("--rounds", type=int, default=2)
    parser.add_argument("--threads", type=int, default=0, help="list the time of so many threads")
    parser.add_argument("--functions", type=int, default=0, help="list the calls of so many Python functions")
    parser.add_argument("--flame", type=Path, metavar="DIR", help="write flame graphs of each kind there, by py-spy")
    parser.add_argument("--no-counts", action="store_true", help="take times only")
    options = parser.parse_args(list(arguments) if arguments is not None else None)
    options.seconds = options.seconds or (15.0 if options.notifications else 1.2)
    if options.flame and shutil.which("py-spy") is None:
        parser.error("--flame needs py-spy on the PATH: pipx install py-spy")
    return options


def main(arguments: Iterable[str] | None = None) -> None:
    options = _options(arguments)
    console = Console(width=None if sys.stdout.isatty() else WIDTH_IN_FILES, highlight=False, markup=False)
    console.print(f"load average at the start: {os.getloadavg()[0]:.2f}")
    profile = options.profile or ("rs-4-2" if options.nodes >= 6 else "auto")
    with tempfile.TemporaryDirectory(prefix="dwd-cost-") as scratch, contextlib.ExitStack() as ending:
        systems: list[System] = []
        other = options.against.resolve() if options.against else None
        for root in (None, other) if other else (None,):
            folder = Path(scratch, f"{len(systems)}")
            environment = Meter.environment(folder)
            cluster = Cluster.up(
                folder / "dwd", nodes=options.nodes, profile=profile, root=root, environment=environment
            )
            ending.callback(cluster.down)
            cluster.make_bucket(BUCKET)
            if options.notifications and not systems:
                systems.append(System(cluster, folder, ending.enter_context(receiving(cluster))))
            systems.append(System(cluster, folder))
        for _ in range(IDLE_ROUNDS):
            with contextlib.ExitStack() as resting:
                for system in systems:
                    resting.enter_context(system.resting())
                time.sleep(IDLE_SECONDS)
        for system in systems:
            console.print(f"{system.name} idle: {sum(system.idle.seconds.values()) / IDLE_SECONDS:.1%} of a core")
        measured: dict[Kind, list[Cost]] = {}
        ending.callback(lambda: console.print(summary(measured), LEGEND))
        for size in options.sizes:
            concurrency = max(1, min(options.concurrency, IN_FLIGHT_BYTES_MAX // size))
            for verb in options.verbs:
                kind = Kind(verb=verb, size=size, concurrency=concurrency, seconds=options.seconds)
                costs = measured[kind] = measure(systems, kind, options)
                for cost in costs[1:]:
                    console.print(f"{kind.name}, {compared(costs[0], cost)}")
                if options.threads:
                    console.print(details(f"{kind.name}: ms", {c.system: c.threads for c in costs}, options.threads))
                if options.functions:
                    console.print(details(f"{kind.name}: calls", {c.system: c.calls for c in costs}, options.functions))


if __name__ == "__main__":
    main()

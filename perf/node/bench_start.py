"""How long starts take: of a daemon in a cluster that runs, and of verbs of dwctl, beside a bare interpreter.

    python -m perf.node.bench_start [--runs 7] [--against TREE] [--footprint]

A daemon counts from the call that starts its process: until its admin listener takes connections, and until
`/health/ready` says yes. A verb counts until the first byte of its answer, on a terminal, against six nodes. The median
of all runs is shown, with the processor seconds of the process, which vary less on a machine that is busy.
Aims: 1.5 s until a daemon is ready, 0.25 s for `dwctl --help`, 0.3 s for a verb.

The footprint is that of one node with no feature in use. Its imports are all that it runs until it is ready and idle,
on any thread, in processor seconds. Its memory is read after `dwctl status` and ten idle seconds. `--against` adds
the ratios; the two trees take turns.
"""

import argparse
import http.client
import json
import math
import os
import pty
import resource
import socket
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from rich.console import Console
from rich.table import Table

from perf.harness.cluster import DWCTL, MIB_KIB, Cluster, cpu_seconds, dwctl

READY_SECONDS_MAX = 1.5
HELP_SECONDS_MAX = 0.25
NODES = 3
VERB_SECONDS_MAX = 0.3
VERB_NODES = 6
VERBS = ("status", "node list", "bucket list", "job list --all", "raft status", "shard list", "events", "status --json")
PATIENCE_SECONDS = 60.0
POLL_SECONDS = 0.002
IDLE_SECONDS = 10.0
FOOTPRINT = ("imports s", "modules", "resident MiB", "anonymous MiB")


@dataclass(frozen=True, slots=True, kw_only=True)
class Took:
    """One start: `seconds` of the clock, `processor` of all threads."""

    seconds: float
    processor: float


def command(arguments: list[str], root: Path) -> Took:
    """Run it to its end with the code of `root`."""
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    began = time.perf_counter()
    subprocess.run([sys.executable, *arguments], check=True, stdout=subprocess.DEVNULL, env=environment(root), cwd=root)
    seconds = time.perf_counter() - began
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    return Took(seconds=seconds, processor=after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime)


def first_output(verb: str, folder: Path, root: Path) -> Took:
    """Runs a verb on a terminal. The seconds are those until its first byte, the processor's those of its whole run."""
    reading, writing = pty.openpty()
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    began = time.perf_counter()
    env = {**environment(root), "DWCTL_CLUSTER": str(folder)}
    with subprocess.Popen([*DWCTL, *verb.split()], stdout=writing, stderr=subprocess.DEVNULL, env=env, cwd=root) as ran:
        os.close(writing)
        seconds = math.inf
        with suppress(OSError):  # a terminal that is closed has no end of file
            while os.read(reading, 65_536):
                seconds = min(seconds, time.perf_counter() - began)
    os.close(reading)
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    processor = after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime
    return Took(seconds=math.inf if ran.returncode else seconds, processor=processor)


def environment(root: Path) -> dict[str, str]:
    return {**os.environ, "PYTHONPATH": str(root)}


class Restarts:
    """Stops the last node of a cluster that goes on, and starts it again and again."""

    def __init__(self, cluster: Cluster, folder: Path, root: Path) -> None:
        self._folder, self._root = folder, root
        self._name = cluster.names[-1]
        self._config = folder / self._name / "dwd.toml"
        document = json.loads((folder / "cluster.json").read_text())
        self._admin = next(node["admin"] for node in document["nodes"] if node["name"] == self._name)
        dwctl(folder, "dev", "stop", self._name, "--dir", str(folder), root=root)

    def once(self) -> tuple[Took, Took]:
        """Until it listens, and until it is ready."""
        began = time.perf_counter()
        with self._daemon("-m", "dwd.node.cli") as daemon:
            return self._until(daemon, began, self._listens), self._until(daemon, began, self._ready)

    def footprint(self) -> tuple[float, ...]:
        """Returns the figures that `FOOTPRINT` names."""
        report = self._folder / "imports.txt"
        with self._daemon("-P", str(Path(__file__).with_name("timed_imports.py")), str(report)) as daemon:
            self._until(daemon, time.perf_counter(), self._ready)
            time.sleep(IDLE_SECONDS / 2)
            imports = [float(line.split()[0]) for line in report.read_text().splitlines()]
            if math.isinf(first_output("status", self._folder, self._root).seconds):
                sys.exit("dwctl status failed")
            time.sleep(IDLE_SECONDS)
            status = dict(line.split(":", 1) for line in Path(f"/proc/{daemon.pid}/status").read_text().splitlines())
        return sum(imports), len(imports), *(int(status[key].split()[0]) / MIB_KIB for key in ("VmRSS", "RssAnon"))

    @contextmanager
    def _daemon(self, *program: str) -> Iterator[subprocess.Popen[bytes]]:
        arguments = [sys.executable, *program, "run", "--config", str(self._config)]
        with (self._folder / "start.log").open("ab") as log:
            daemon = subprocess.Popen(
                arguments, stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=environment(self._root), cwd=self._root
            )
        try:
            yield daemon
        finally:
            daemon.terminate()
            daemon.wait(PATIENCE_SECONDS)

    def _until(self, daemon: subprocess.Popen[bytes], began: float, reached: Callable[[], bool]) -> Took:
        while not reached():
            if daemon.poll() is not None or time.perf_counter() - began > PATIENCE_SECONDS:
                sys.exit(f"the daemon did not start: {self._folder / 'start.log'}")
            time.sleep(POLL_SECONDS)
        return Took(seconds=time.perf_counter() - began, processor=cpu_seconds(daemon.pid))

    def _listens(self) -> bool:
        host, _, port = self._admin.rpartition(":")
        with socket.socket() as probe:
            return probe.connect_ex((host, int(port))) == 0

    def _ready(self) -> bool:
        connection = http.client.HTTPConnection(self._admin, timeout=5)
        try:
            connection.request("GET", "/health/ready")
            return connection.getresponse().status == http.HTTPStatus.OK
        except OSError:
            return False
        finally:
            connection.close()


@contextmanager
def running(root: Path, nodes: int) -> Iterator[tuple[Cluster, Path]]:
    with tempfile.TemporaryDirectory(prefix="dwd-start-") as name:
        cluster = Cluster.up(Path(name), nodes=nodes, profile="auto", root=root)
        try:
            yield cluster, Path(name)
        finally:
            cluster.down()


def measure(root: Path, runs: int) -> dict[str, list[Took]]:
    """Every kind of start so many times; the first of each is not counted: it may compile."""
    found: dict[str, list[Took]] = {}
    for what, arguments in (("python -c pass", ["-c", "pass"]), ("dwctl --help", ["-m", "dwctl.main", "--help"])):
        found[what] = [command(arguments, root) for _ in range(runs + 1)][1:]
    with running(root, VERB_NODES) as (_, folder):
        for verb in VERBS:
            found[f"dwctl {verb}"] = [first_output(verb, folder, root) for _ in range(runs + 1)][1:]
    with running(root, NODES) as (cluster, folder):
        daemon = Restarts(cluster, folder, root)
        starts = [daemon.once() for _ in range(runs + 1)][1:]
    found["dwd run until it listens"] = [listens for listens, _ in starts]
    found["dwd run until it is ready"] = [ready for _, ready in starts]
    return found


def footprints(roots: list[Path], runs: int) -> Table:
    """Returns the medians of each tree, and the ratios of the first tree to the others."""
    with ExitStack() as stack:
        daemons = [Restarts(*stack.enter_context(running(root, 1)), root) for root in roots]
        rounds = [[daemon.footprint() for daemon in daemons] for _ in range(runs)]
    table = Table("idle daemon", *(root.name for root in roots), *("ratio" for _ in roots[1:]))
    for index, what in enumerate(FOOTPRINT):
        own, *others = (statistics.median(run[index] for run in tree) for tree in zip(*rounds, strict=True))
        table.add_row(what, *(f"{figure:.2f}" for figure in (own, *others, *(own / other for other in others))))
    return table


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--runs", type=int, default=7)
    parser.add_argument("--against", type=Path, help="another tree, measured the same way")
    parser.add_argument("--footprint", action="store_true", help="measure only imports and idle memory")
    chosen = parser.parse_args()
    console = Console()
    console.print(f"load average {os.getloadavg()[0]:.2f}, {os.cpu_count()} cores")
    here = Path(__file__).resolve().parents[2]
    roots = [here, *([chosen.against.resolve()] if chosen.against else [])]
    console.print(footprints(roots, chosen.runs))
    if chosen.footprint:
        return
    table = Table("start", "tree", "median s", "least s", "processor s", "aim s")
    aims = {"dwctl --help": HELP_SECONDS_MAX, "dwd run until it is ready": READY_SECONDS_MAX}
    aims |= {f"dwctl {verb}": VERB_SECONDS_MAX for verb in VERBS}
    late = False
    for root in roots:
        for what, took in measure(root, chosen.runs).items():
            middle, aim = statistics.median(one.seconds for one in took), aims.get(what)
            late |= root == here and aim is not None and middle > aim
            processor = statistics.median(one.processor for one in took)
            least = min(one.seconds for one in took)
            table.add_row(what, root.name, f"{middle:.2f}", f"{least:.2f}", f"{processor:.2f}", f"{aim or ''}")
    console.print(table)
    sys.exit(1 if late else 0)


if __name__ == "__main__":
    main()

"""How fast SQL is over files in dwd, how soon a query starts, and what a heavy one costs storage clients.

    python -m perf.features.bench_sql [--only csv] [--mib 1024] [--against TREE] [--httpfs PYTHON] [--rows 1_000_000]

One question, a filter and a sum, goes in turn to dwd's REST door, to DuckDB on the same files on the local disk, and to
DuckDB over S3 against the same cluster. All three have the same threads, find the files in the page cache, and must
give the same answer. DuckDB's own start is not counted, and that of dwd's worker is. A first run of dwd finds nothing
in the node's cache of ranges, and a repeated one does.

The part on CSV asks two questions of one clean file, without the cache of ranges. `--against TREE` asks them of Parquet
too, in turn of this tree and of another, and leaves out the other figures.

S3 needs DuckDB's extension httpfs, which PyPI's duckdb lacks. `--httpfs` names a Python that has it, such as that of
`micromamba create -p DIR -c conda-forge python-duckdb duckdb-extension-httpfs`.
"""

import argparse
import http.client
import json
import os
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from itertools import cycle, islice
from pathlib import Path
from statistics import median
from typing import Any

from dwd.features.sql.core.statements import Limits
from perf.features import bench_sql_tables, orders
from perf.harness.aims import KIB, MIB, judged
from perf.harness.cluster import TICKS_PER_SECOND, WITHOUT_NUMBER, Cluster, dwctl, families, resident_mib
from perf.harness.percentiles import percentiles_ms
from perf.peers import duckdb_script

BUCKET, PATTERN = "lake", "lake/orders/*.parquet"
FOOTER = "SELECT count(*) FROM read('lake/orders/part-000.parquet')"
FIRST, AGAIN, DISK, S3 = "dwd, first run", "dwd, repeated", "DuckDB on disk", "DuckDB on S3"
AIMS = {DISK: 0.7, S3: 1.5}
"""How many times as fast as each yardstick dwd should be."""
TIMES_MAX = {"parquet": 1.0, "csv": 1.5}
"""How many times as long as in the other tree a question may take."""
START_MS_MAX, P99_TIMES_MAX = 50, 1.5
STARTS, BETWEEN_QUERIES_SECONDS = 11, 0.2
"""In the pause the node makes its next worker ready, as it does between the queries of a person."""
CLIENT_BYTES, CLIENTS, STORED = 4 * KIB, 8, 128
MEMORY_LOOK_SECONDS = 0.02


@dataclass(frozen=True, slots=True, kw_only=True)
class Run:
    """`cpu` are the processor seconds of all who took part."""

    rows: Any
    seconds: float
    cpu: float


class Bench:
    """A cluster that holds the files of `folder`."""

    def __init__(self, cluster: Cluster, folder: Path) -> None:
        self._cluster, self._folder = cluster, folder
        self._address = json.loads((cluster.folder / "cluster.json").read_text())["nodes"][0]["admin"]
        cluster.make_bucket(BUCKET)
        dwctl(cluster.folder, "object", "cp", "-r", str(folder), f"dwd://{BUCKET}/orders/")
        self._token = dwctl(cluster.folder, "token", "create", "bench", "--role", "reader", "--user", "admin")["secret"]
        self.scanned_bytes = 0
        self.versions: dict[str, str] = {}

    def ask(self, text: str, parameters: dict[str, Any]) -> dict[str, Any]:
        connection = http.client.HTTPConnection(self._address)
        headers = {"Authorization": f"Bearer {self._token}", "Content-Type": "application/json"}
        connection.request("POST", "/api/v1/sql", json.dumps({"sql": text, "parameters": parameters}), headers)
        with connection.getresponse() as reply:
            answer: dict[str, Any] = json.load(reply)
        connection.close()
        if "summary" not in answer:
            sys.exit(f"the query failed: {answer}\n{self._cluster.complaints()}")
        return answer

    def in_dwd(self, text: str = orders.IN_DWD, *, pause: bool = True) -> Run:
        parameters = {"files": f"{BUCKET}/orders/*", **(orders.PARAMETERS if text == orders.IN_DWD else {})}
        cpu, began = self._cpu_seconds(), time.perf_counter()
        answer = self.ask(text, parameters)
        seconds, self.scanned_bytes = time.perf_counter() - began, int(answer["summary"]["scanned_bytes"])
        time.sleep(BETWEEN_QUERIES_SECONDS if pause else 0)  # a worker's time is counted once it has ended
        return Run(rows=answer["rows"], seconds=seconds, cpu=self._cpu_seconds() - cpu)

    def in_dwd_anew(self) -> Run:
        """Empties the node's cache first, which the next read does once the setting is 0."""
        dwctl(self._cluster.folder, "settings", "set", "sql.cache=0", "--yes")
        self.ask(FOOTER, {})
        dwctl(self._cluster.folder, "settings", "unset", "sql.cache", "--yes")
        return self.in_dwd()

    def in_duckdb(self, name: str, python: str) -> Run:
        """Raises CalledProcessError."""
        files = f"s3://{PATTERN}" if name == S3 else str(self._folder / "*.parquet")
        order = {"text": orders.IN_DUCKDB, "parameters": {"files": files, **orders.PARAMETERS}}
        given = json.dumps({**order, "threads": Limits().threads, "s3": self._cluster.s3 if name == S3 else None})
        cpu = self._cpu_seconds()
        done = subprocess.run([python, duckdb_script.__file__], input=given, capture_output=True, text=True, check=True)
        answer, served = json.loads(done.stdout), self._cpu_seconds() - cpu if name == S3 else 0.0
        self.versions[name] = answer["version"]
        return Run(rows=answer["rows"], seconds=answer["seconds"], cpu=answer["cpu"] + served)

    def start_ms(self, text: str) -> float:
        seconds = []
        for _ in range(STARTS):
            time.sleep(BETWEEN_QUERIES_SECONDS)
            began = time.perf_counter()
            self.ask(text, {})
            seconds.append(time.perf_counter() - began)
        return median(seconds) * 1e3

    def clients_p99_ms(self, seconds: float) -> float:
        done = self._cluster.load(
            BUCKET, "get", CLIENT_BYTES, concurrency=CLIENTS, seconds=seconds, count=WITHOUT_NUMBER, stored=STORED
        )
        if done.errors:
            sys.exit(f"a client failed: {done.errors[0]}")
        return percentiles_ms(done.latencies)[2]

    def worker_peak_mib(self, text: str = orders.IN_DWD) -> float:
        """Returns the most that a process below the first daemon held during one query, libraries included."""
        peaks = [0.0]

        def look() -> None:
            for member in families(self._cluster.pids[:1])[0][1:]:
                with suppress(OSError, KeyError):  # it has just ended
                    peaks.append(resident_mib(member)[1])
            time.sleep(MEMORY_LOOK_SECONDS)

        with meanwhile(look):
            self.in_dwd(text)
        return max(peaks)

    def _cpu_seconds(self) -> float:
        """Counts the processes that have ended too. Source: proc(5), fields 14 to 17 of /proc/PID/stat."""
        ticks = 0
        for family in families(self._cluster.pids):
            for member in family:
                with suppress(OSError):
                    ticks += sum(map(int, Path(f"/proc/{member}/stat").read_text().rpartition(")")[2].split()[11:15]))
        return ticks / TICKS_PER_SECOND


@contextmanager
def meanwhile(step: Callable[[], object]) -> Iterator[None]:
    """Repeats a step in a thread while the context lasts. Raises what the step raises."""
    over = threading.Event()

    def repeat() -> None:
        while not over.is_set():
            step()

    with ThreadPoolExecutor(1) as thread:
        repeating = thread.submit(repeat)
        try:
            yield
        finally:
            over.set()
        repeating.result()


def compare(bench: Bench, options: argparse.Namespace) -> Iterator[str]:
    ways = {DISK: lambda: bench.in_duckdb(DISK, sys.executable)}
    try:
        bench.in_duckdb(S3, options.httpfs)
        ways[S3] = lambda: bench.in_duckdb(S3, options.httpfs)
    except subprocess.CalledProcessError as error:
        yield f"{S3} is not measured; see --httpfs: {error.stderr.strip().splitlines()[0][:100]}"
    ways |= {FIRST: bench.in_dwd_anew, AGAIN: bench.in_dwd}
    rounds = [{name: way() for name, way in ways.items()} for _ in range(options.rounds)]
    if any(run.rows != rounds[0][DISK].rows for runs in rounds for run in runs.values()):
        sys.exit(f"the answers differ: {rounds}")
    aims = {name: aim for name, aim in AIMS.items() if name in ways}
    yield f"{'filter and sum':<22}{'seconds':>8}{'processor':>11}  speed over {', over '.join(aims)} (aim)"
    for name in ways:
        seconds, cpu = (median(getattr(runs[name], figure) for runs in rounds) for figure in ("seconds", "cpu"))
        line = f"{name + ' ' + bench.versions.get(name, ''):<22}{seconds:8.3f}{cpu:11.2f}"
        for other in aims if name in {FIRST, AGAIN} else ():
            ratio = median(runs[other].seconds / runs[name].seconds for runs in rounds)
            line += f"  {judged(ratio, least=aims[other])}"
        yield line
    yield f"dwd read {bench.scanned_bytes / MIB:,.0f} MiB of the files"
    yield f"peak of the worker: {judged(bench.worker_peak_mib(), most=Limits().memory_bytes / MIB, digits=0)} MiB"


def beside_clients(bench: Bench, options: argparse.Namespace) -> Iterator[str]:
    alone, beside, runs = [], [], list[Run]()
    for _ in range(options.rounds):
        alone.append(bench.clients_p99_ms(options.seconds))
        with meanwhile(lambda: runs.append(bench.in_dwd(pause=False))):
            beside.append(bench.clients_p99_ms(options.seconds))
    times = judged(median(one / other for one, other in zip(beside, alone, strict=True)), most=P99_TIMES_MAX)
    yield f"p99 of {CLIENTS} clients that GET 4 KiB: {median(alone):.1f} ms, beside queries {median(beside):.1f} ms"
    yield f"  that is {times} times as much; the slowest query took {max(run.seconds for run in runs):.1f} s"


def measure(folder: Path, options: argparse.Namespace) -> Iterator[str]:
    (files := folder / "orders").mkdir()
    sizes = [file.stat().st_size for file in orders.write(files, options.mib * MIB)]
    yield f"{sum(sizes) / MIB:,.0f} MiB in {len(sizes)} files, {options.nodes} nodes; medians; ! marks a missed aim"
    cluster = Cluster.up(folder / "dwd", nodes=options.nodes, profile="auto")
    try:
        bench = Bench(cluster, files)
        cluster.load(BUCKET, "put", CLIENT_BYTES, concurrency=CLIENTS, seconds=60, count=STORED)
        os.sync()
        yield from compare(bench, options)
        yield f"start, SELECT 1: {judged(bench.start_ms('SELECT 1'), most=START_MS_MAX, digits=0)} ms"
        counting = bench.start_ms(FOOTER)
        yield f"start, the rows of one file by its footer: {judged(counting, most=START_MS_MAX, digits=0)} ms"
        dwctl(cluster.folder, "settings", "set", "sql.cache=0", "--yes")  # a heavy query is one that reads the disks
        yield from beside_clients(bench, options)
    finally:
        cluster.down()


def measure_format(folder: Path, form: str, options: argparse.Namespace) -> Iterator[str]:
    (files := folder / "orders").mkdir()
    written = (orders.write_csv if form == "csv" else orders.write)(files, options.mib * MIB)
    yield f"{sum(file.stat().st_size for file in written) / MIB:,.0f} MiB of {form}, {options.nodes} nodes; medians"
    trees = {"this tree": None} | ({"other tree": options.against.resolve()} if options.against else {})
    with ExitStack() as ending:
        benches = {}
        for number, (name, root) in enumerate(trees.items()):
            cluster = Cluster.up(folder / f"dwd{number}", nodes=options.nodes, profile="auto", root=root)
            ending.callback(cluster.down)
            benches[name] = Bench(cluster, files)
            dwctl(cluster.folder, "settings", "set", "sql.cache=0", "sql.timeout=10m", "--yes")
        os.sync()
        for question, text in orders.QUESTIONS.items():
            peaks = [bench.worker_peak_mib(text) for bench in benches.values()]
            orders_of_turns = islice(cycle((1, -1)), options.rounds)
            rounds = [[one.in_dwd(text) for one in [*benches.values()][::step]][::step] for step in orders_of_turns]
            if any(run.rows != rounds[0][0].rows for runs in rounds for run in runs):
                sys.exit(f"the answers differ: {rounds}")
            yield f"{question:<22}{'seconds':>8}{'processor':>11}  peak of the worker in MiB"
            for name, peak, runs in zip(benches, peaks, zip(*rounds, strict=True), strict=True):
                memory = judged(peak, most=Limits().memory_bytes / MIB, digits=0)
                seconds, cpu = median(run.seconds for run in runs), median(run.cpu for run in runs)
                yield f"  {name:<20}{seconds:8.3f}{cpu:11.2f}  {memory}"
            if options.against:
                times = median(ours.seconds / theirs.seconds for ours, theirs in rounds)
                yield f"  this tree takes {judged(times, most=TIMES_MAX[form])} times as long"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--mib", type=int, default=1024, help="of each format")
    parser.add_argument("--only", choices=TIMES_MAX, help="measure only this format")
    parser.add_argument("--against", type=Path, metavar="TREE", help="another tree of this project to compare with")
    parser.add_argument("--nodes", type=int, default=3)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=float, default=2.0, help="of the clients' load in one round")
    parser.add_argument("--httpfs", default=sys.executable, metavar="PYTHON", help="whose DuckDB can read S3")
    parser.add_argument("--rows", type=int, default=0, help="also count so many rows of the table `objects`")
    options = parser.parse_args()
    print(f"load average at the start: {os.getloadavg()[0]:.2f}")
    missed = False
    for form in [options.only] if options.only else TIMES_MAX:
        with tempfile.TemporaryDirectory(prefix="dwd-sql-") as scratch:
            folder, in_full = Path(scratch), form == "parquet" and not options.against
            for line in measure(folder, options) if in_full else measure_format(folder, form, options):
                print(line, flush=True)
                missed |= ")!" in line
    if options.rows:
        missed |= bench_sql_tables.main(["--rows", str(options.rows)]) != 0
    sys.exit(1 if missed else 0)


if __name__ == "__main__":
    main()

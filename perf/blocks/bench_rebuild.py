"""How fast a node that lost its devices is rebuilt beside the disk's own speed, and what clients wait meanwhile.

Part of `make perf`. Its own cluster of six nodes, rs-4-2, so that each block has one fragment on each node: the last
node is stopped, its device directories are emptied, and it is started again. Measured until `dwctl heal status` says
that all is fully redundant. The rate is of fragments written, from the start of the first repair in the nodes' ledgers
to the end of the last. There are three rounds: small blocks, large blocks, and large blocks beside clients that read
and write through the other nodes. If `minio` is on PATH, it heals the same large objects. `--quick` takes about three
minutes. With `--device-processes`, the daemons' share of the CPU time is the part that more disks cannot spread.

MinIO has no ledger, so the ratio times both by their files: from the first write to the emptied drive to the last.
"""

import argparse
import contextlib
import os
import shutil
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any

import apsw
from rich.console import Console
from rich.table import Table

from dwctl.commands.blocks.heal import fetch_heal_status
from dwctl.context import read_cluster
from dwctl.dev.layout import DevFolder
from dwctl.dev.processes import live_pid
from dwctl.session import connected
from dwd.base.errors import DwError
from dwd.blocks.healing.repair_log import RepairLogWorker
from perf.api import bench_minio
from perf.harness import disk, s3_load
from perf.harness.aims import REBUILD_OF_DISK, REBUILD_OF_MINIO, REBUILD_P99_MAX, judged
from perf.harness.cluster import Cluster, cpu_seconds, dwctl, families
from perf.peers.minio import MinIO, enter_namespace

if TYPE_CHECKING:
    from dwctl.client import AdminClient
    from dwd.pb.admin.v1 import heal_pb2

KIB, MIB = 1024, 1024 * 1024
DATA = 4
BUCKET = "rebuild"
VERBS = ("get", "put")
LOOK_SECONDS = 0.5
REBUILD_SECONDS_MAX = 600.0
UNDONE_SHARE_MAX = 0.02
"""Blocks that readers healed, or that were handed elsewhere, before the count began."""
STORE_SECONDS = 300.0
STORING = 8
READ_COUNT = 64
SMALL_BYTES = 64 * KIB
QUICK = {"mib": 512, "small": 800, "seconds": 6.0}
WIDTH_IN_FILES = 210
TURN_SECONDS = 2.0
"""Clients work in turns. Only turns whose middle lies between the first repair and the last are counted."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Rebuild:
    """`seconds` run from the node's start to full redundancy. Repairs ran from `first` to `last`, in Unix seconds."""

    seconds: float
    first: float
    last: float
    writing: float
    """Seconds from the first write to the emptied devices to the last."""
    blocks: int
    written: int
    cpu_seconds: float
    """Processor time of all processes between the looks before `first` and after `last`."""
    daemon_seconds: float
    """The part of it that the daemons used, without their child processes."""

    @property
    def healing(self) -> float:
        return self.last - self.first

    @property
    def mb_s(self) -> float:
        return self.written / self.healing / 1e6

    @property
    def writing_mb_s(self) -> float:
        return self.written / self.writing / 1e6


@dataclass(frozen=True, slots=True, kw_only=True)
class Waits:
    """Clients' latencies in seconds, by verb."""

    before: dict[str, list[float]]
    during: dict[str, list[float]]

    def line(self) -> str:
        parts = []
        for verb in VERBS:
            before, during = p99(self.before[verb]), p99(self.during[verb])
            parts.append(
                f"{verb.upper()} {before * 1e3:.0f}, {during * 1e3:.0f} ({during / before:.2f}, {REBUILD_P99_MAX:g}; "
                f"{len(self.before[verb])}, {len(self.during[verb])} requests)"
            )
        return "; ".join(parts)


class Clients:
    """Reads and writes through all nodes but the last, in turns, until told to end."""

    def __init__(self, cluster: Cluster, options: argparse.Namespace) -> None:
        self._cluster, self._options, self._turn = cluster, options, 0
        put(cluster, "read", options.client_size, READ_COUNT)

    def once(self, seconds: float) -> dict[str, list[float]]:
        """Latencies of one turn, by verb."""
        self._turn += 1
        found: dict[str, list[float]] = {}

        def go(verb: str) -> None:
            prefix = "read" if verb == "get" else f"turn-{self._turn}"
            result = load(
                self._cluster,
                verb,
                prefix,
                self._options.client_size,
                self._options.concurrency,
                seconds=seconds,
                stored=READ_COUNT,
            )
            found[verb] = result.latencies
            for error in sorted(set(result.errors))[:3]:
                print(f"  {verb}: {error}", flush=True)

        with ThreadPoolExecutor(len(VERBS)) as pool:
            list(pool.map(go, VERBS))
        return found

    @contextlib.contextmanager
    def going_on(self) -> Iterator[dict[float, dict[str, list[float]]]]:
        """Run turn after turn while the body runs, and collect their latencies by the Unix time of their middle."""
        over = threading.Event()
        total: dict[float, dict[str, list[float]]] = {}

        def turns() -> None:
            while not over.is_set():
                found = self.once(TURN_SECONDS)
                total[time.time() - TURN_SECONDS / 2] = found

        with ThreadPoolExecutor(1) as pool:
            running = pool.submit(turns)
            try:
                yield total
            finally:
                over.set()
            running.result()


def load(
    cluster: Cluster,
    verb: str,
    prefix: str,
    size: int,
    concurrency: int,
    *,
    seconds: float,
    count: int = 1_000_000,
    stored: int = 0,
) -> s3_load.Result:
    s3 = cluster.s3
    return s3_load.run(
        s3_load.Load(
            endpoints=s3["endpoints"][:-1],
            access_key=s3["access_key"],
            secret_key=s3["secret_key"],
            region=s3["region"],
            bucket=BUCKET,
            prefix=prefix,
            verb=verb,
            size=size,
            concurrency=concurrency,
            seconds=seconds,
            count=count,
            stored=stored,
        )
    )


@contextlib.contextmanager
def start_cluster(folder: Path) -> Iterator[Cluster]:
    cluster = Cluster.up(folder)
    try:
        cluster.make_bucket(BUCKET)
        yield cluster
    finally:
        cluster.down()


def put(cluster: Cluster, prefix: str, size: int, count: int, concurrency: int = STORING) -> int:
    """Store objects, and return their bytes."""
    result = load(cluster, "put", prefix, size, concurrency, seconds=STORE_SECONDS, count=count)
    if result.errors or len(result.latencies) < count:
        sys.exit(f"stored {len(result.latencies)} of {count} objects: {result.errors[:1]}")
    return size * count


def rebuild(cluster: Cluster, stored_bytes: int, *, clients: bool) -> Rebuild:
    """Lose the last node's devices, and wait until all is made good; `clients`: while they go on."""
    folder, name = DevFolder(root=cluster.folder), cluster.names[-1]
    least = int(stored_bytes / DATA * (1 - UNDONE_SHARE_MAX))
    with connected(read_cluster(folder.cluster)) as client:
        dwctl(folder.root, "dev", "stop", name, "--dir", str(folder.root))
        for device in (folder.data(name) / "devices").iterdir():
            shutil.rmtree(device)
            device.mkdir()
        began = time.time()
        with ThreadPoolExecutor(1) as beside:  # healing may be over before the command returns
            started = beside.submit(dwctl, folder.root, "dev", "start", name, "--dir", str(folder.root))
            found = wait_whole(client, cluster, least, began, clients=clients)
            started.result()
        return found


def wait_whole(client: AdminClient, cluster: Cluster, least: int, began: float, *, clients: bool) -> Rebuild:
    """Wait until at least so many bytes were written since `began` and nothing is left to do."""
    folder = DevFolder(root=cluster.folder)
    ledgers = [folder.data(name) / "heal.sqlite" for name in cluster.names]
    used: dict[float, tuple[float, float]] = {}
    while (now := time.time()) - began < REBUILD_SECONDS_MAX:
        used[now] = read_cpu_seconds([pid for name in cluster.names if (pid := live_pid(folder, name))])
        with contextlib.suppress(DwError, apsw.BusyError):  # a node that comes or goes: asked again
            written = sum(size for _, _, size in repairs(ledgers, began))
            if written >= least and is_whole(fetch_heal_status(client), clients=clients):
                break
        time.sleep(LOOK_SECONDS)
    else:
        sys.exit(f"not rebuilt after {REBUILD_SECONDS_MAX:.0f} s")
    time.sleep(2 * RepairLogWorker.idle_seconds)
    starts, ends, sizes = zip(*(each for each in repairs(ledgers, began) if each[0] <= now), strict=True)
    first, last = min(starts), max(ends)
    before = max((at for at in used if at <= first), default=None)
    after = min((at for at in used if at >= last), default=now)
    cpu, daemons = (float("nan") if before is None else used[after][part] - used[before][part] for part in (0, 1))
    first_write, last_write = read_write_times(folder.data(cluster.names[-1]) / "devices")
    return Rebuild(
        seconds=now - began,
        first=first,
        last=last,
        writing=min(last, last_write) - max(first, first_write),
        blocks=len(sizes),
        written=sum(sizes),
        cpu_seconds=cpu,
        daemon_seconds=daemons,
    )


def read_write_times(devices: Path) -> tuple[float, float]:
    """Return when the first write created a volume (0 if the file system does not tell), and when the last came."""
    volumes = list(devices.glob("*/volumes/volume-*"))
    births = subprocess.check_output(["stat", "--format=%.3W", *volumes], env={**os.environ, "LC_ALL": "C"})
    return min(map(float, births.split())), max(volume.stat().st_mtime for volume in volumes)


def read_cpu_seconds(daemons: Sequence[int]) -> tuple[float, float]:
    """Return the CPU time of the daemons with their child processes, and without."""
    seconds = {}
    for family in families(daemons):
        for pid in family:
            with contextlib.suppress(OSError):  # it has just ended
                seconds[pid] = cpu_seconds(pid)
    return sum(seconds.values()), sum(seconds.get(pid, 0.0) for pid in daemons)


def repairs(ledgers: Sequence[Path], since: float) -> list[Any]:
    """Return start, end and written bytes of each repair since then. `dwctl heal list` tells a thousand at most."""
    query = "SELECT (at_ms - took_ms) / 1e3, at_ms / 1e3, written_bytes FROM repairs WHERE written_bytes AND at_ms > ?"
    found: list[Any] = []
    for path in ledgers:
        with contextlib.closing(apsw.Connection(str(path), flags=apsw.SQLITE_OPEN_READONLY)) as db:
            found += db.execute(query, (since * 1e3,)).fetchall()
    return found


def minio_mb_s(folder: Path, size: int, count: int) -> float:
    minio = MinIO(folder)
    try:
        minio.up()
        minio.make_bucket(bench_minio.BUCKET)
        bench_minio.fill(minio, "large", size, count)
        return minio.heal_last_drive(bench_minio.BUCKET, REBUILD_SECONDS_MAX) / 1e6
    finally:
        minio.down()


def is_whole(found: heal_pb2.HealStatusReply, *, clients: bool) -> bool:
    """Beside clients some new block is always on loan for a moment: then only what can be done now counts."""
    degraded = found.degraded and not clients
    return not (degraded or found.todo_bytes or any(node.state != "up" for node in found.nodes))


def p99(latencies: Sequence[float]) -> float:
    ordered = sorted(latencies)
    return ordered[min(len(ordered) - 1, int(len(ordered) * 0.99))] if ordered else float("nan")


def show(console: Console, disk_mb_s: float, small: Rebuild, idle: Rebuild, busy: Rebuild, waits: Waits) -> None:
    table = Table(title="A node of six lost its devices, rs-4-2", title_justify="left")
    for head in ("round", "MB", "whole after s", "healing s", "blocks/s", "CPU ms/block", "in daemons", "MB/s"):
        table.add_column(head, justify="right", no_wrap=True)
    table.add_column(f"of the disk's {disk_mb_s:.0f} MB/s (aim)", no_wrap=True)
    table.add_column("p99 ms before, during (ratio, aim)", no_wrap=True)
    for name, found in (("small", small), ("large", idle), ("clients", busy)):
        ratio = f"{found.mb_s / disk_mb_s:.3f}" + (f" ({REBUILD_OF_DISK:g})" if found is idle else "")
        table.add_row(
            name,
            f"{found.written / 1e6:.0f}",
            f"{found.seconds:.1f}",
            f"{found.healing:.1f}",
            f"{found.blocks / found.healing:.0f}",
            "" if found is busy else f"{found.cpu_seconds / found.blocks * 1e3:.1f}",
            "" if found is busy else f"{found.daemon_seconds / found.cpu_seconds:.0%}",
            f"{found.mb_s:.1f}",
            ratio,
            waits.line() if found is busy else "",
        )
    console.print(table)


def run_rounds(console: Console, scratch: Path, options: argparse.Namespace) -> Rebuild:
    """Print dwd's figures, and return the large round. Like MinIO's, its cluster is new and has no garbage."""
    with start_cluster(scratch / "large") as cluster:
        stored = put(cluster, "large", options.size, options.mib * MIB // options.size)
        idle = rebuild(cluster, stored, clients=False)
        console.print(f"  large: {idle}\n  {idle.writing_mb_s:.0f} MB/s from its first write to its last")
        if options.large_only:
            return idle
        clients = Clients(cluster, options)
        before = clients.once(options.seconds)
        with clients.going_on() as turns:
            busy = rebuild(cluster, stored, clients=True)
    with start_cluster(scratch / "small") as cluster:
        small = rebuild(cluster, put(cluster, "small", SMALL_BYTES, options.small, concurrency=1), clients=False)
        console.print(f"  small: {small}")
    beside = [turn for at, turn in turns.items() if busy.first <= at <= busy.last]
    during = {verb: [seconds for turn in beside for seconds in turn[verb]] for verb in VERBS}
    show(console, disk.measure(scratch).write_mb_s, small, idle, busy, Waits(before=before, during=during))
    return idle


def main(arguments: Iterable[str] | None = None) -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--mib", type=int, default=2048, help="of large objects")
    parser.add_argument("--small", type=int, default=4000, help="objects of 64 KiB, each a block")
    parser.add_argument("--size", type=int, default=4 * MIB, help="of an object")
    parser.add_argument("--client-size", type=int, default=256 * KIB, help="of what clients read and write")
    parser.add_argument("--concurrency", type=int, default=2, help="reading clients, and as many writing ones")
    parser.add_argument("--seconds", type=float, default=12.0, help="of clients alone")
    parser.add_argument("--quick", action="store_true", help="less data: under three minutes")
    parser.add_argument("--device-processes", action="store_true", help="run each device in a process of its own")
    parser.add_argument("--large-only", action="store_true", help="skip the small blocks and the clients")
    given = list(arguments) if arguments is not None else None
    if parser.parse_args(given).quick:
        parser.set_defaults(**QUICK)
    options = parser.parse_args(given)
    os.environ["DWD_BLOCKS_DEVICE_PROCESSES"] = str(options.device_processes).lower()  # also for restarted nodes
    if MinIO.installed():
        enter_namespace()
    console = Console()
    if not console.is_terminal:
        console = Console(width=WIDTH_IN_FILES)
    scratch = Path(tempfile.mkdtemp(prefix="dwd-rebuild-"))
    with contextlib.ExitStack() as ending:
        ending.callback(shutil.rmtree, scratch, ignore_errors=True)
        console.print(f"load average {os.getloadavg()[0]:.1f}")
        large = run_rounds(console, scratch, options)
        ratio = ""
        if MinIO.installed():
            theirs = minio_mb_s(scratch / "minio", options.size, options.mib * MIB // options.size)
            ratio = judged(large.writing_mb_s / theirs, least=REBUILD_OF_MINIO)
            console.print(f"MinIO heals the large objects at {theirs:.0f} MB/s; dwd over MinIO: {ratio}")
            console.print(f"  with dwd alone charged for its setup and last commit: {large.mb_s / theirs:.2f}")
        console.print(f"load average {os.getloadavg()[0]:.1f}")
    sys.exit(1 if "!" in ratio else 0)


if __name__ == "__main__":
    main()

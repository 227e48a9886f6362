"""Snapshots: what a leader's writes feel while it streams its state, and what a re-install moves.

Part of `make perf`. Three daemons of a development cluster with a shard of `--mib`; a client writes 256 bytes at a time
all along. One follower loses its disk and is seeded with everything; then it is away while a hundredth of the state is
written anew and the others cut their logs, and gets what differs. Aims: the leader's p99 at most doubles; the
re-install moves less than 5 % of the bytes.
"""

import argparse
import contextlib
import json
import shutil
import sys
import tempfile
import time
from collections.abc import Iterable
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path
from typing import Any

from rich.console import Console
from rich.table import Table

from perf.raft.dwd_cluster import Dwd

MIB = 1 << 20
VALUE_BYTES = 128 * 1024
SHARD = "1"
MISSED_SECONDS = 4.0
"""After which a node that stopped answering is not waited for when logs are cut."""
PATIENCE_SECONDS = 300.0
BYTES_SHARE_MAX = 0.05
P99_FACTOR_MAX = 2.0
WIDTH_IN_FILES = 150


@dataclass(frozen=True, slots=True, kw_only=True)
class Phase:
    """Writes while something went on. `moved` of `total` bytes were sent, hashes counted."""

    name: str
    seconds: float
    latencies: list[float]
    moved: int = 0
    total: int = 0

    def quantile(self, share: float) -> float:
        ordered = sorted(self.latencies)
        return ordered[min(len(ordered) - 1, int(share * len(ordered)))] if ordered else float("nan")


class SnapshotSystem(Dwd):
    def client_command(self) -> list[str]:
        command = super().client_command()
        return [*command[:2], "perf.raft.snapshot_client", *command[3:]]

    def name_of(self, member: int) -> str:
        return str(self._document["nodes"][member]["name"])

    def node_folder(self, member: int) -> Path:
        return Path(self._document["nodes"][member]["data_dir"]).parent

    def dwctl(self, *arguments: str) -> dict[str, Any]:
        return self._dwctl(*arguments)

    def halt(self, member: int) -> None:
        self._dwctl("dev", "stop", self.name_of(member), "--dir", str(self.folder))


class Bench:
    def __init__(self, system: SnapshotSystem, *, mib: int, concurrency: int) -> None:
        self._system = system
        self._count = mib * MIB // VALUE_BYTES
        self._concurrency = concurrency
        self._flag = system.folder / "enough"
        leader = system.leader()
        self._victim = next(member for member in (2, 1) if member != leader)

    def fill(self) -> float:
        return float(self._fill(0, 0, self._count, 1)["seconds"])

    def quiet(self, seconds: float) -> Phase:
        self._settle()
        self._begin_load()
        time.sleep(seconds)
        done = self._end_load()
        return Phase(name="nothing else", seconds=seconds, latencies=[took for _, took in done])

    def seed(self) -> Phase:
        """The follower's log and state are gone: it comes back as a new replica and gets everything."""
        self._cut_log(self._victim)
        data = self._system.node_folder(self._victim) / "data"
        return self._received("seeded: all pages", lambda: [shutil.rmtree(data / name) for name in ("log", "groups")])

    def reinstall(self) -> Phase:
        """The follower was away while one value of a hundred was written anew."""

        def change() -> None:
            _ = self._fill(1, 0, self._count // 100, 100)
            time.sleep(MISSED_SECONDS)
            self._cut_log(self._victim)

        return self._received("re-installed: 1 % of the values changed", change)

    def _received(self, name: str, while_away: Any) -> Phase:
        self._settle()
        self._system.halt(self._victim)
        while_away()
        log = self._system.node_folder(self._victim) / "dwd.log"
        start = log.stat().st_size
        self._begin_load()
        self._system.restart(self._victim)
        until, found = time.monotonic() + PATIENCE_SECONDS, None
        while found is None and time.monotonic() < until:
            time.sleep(0.2)
            found = _transfer(log, start)
        done = self._end_load()
        if found is None:
            sys.exit(f"no snapshot was received in {PATIENCE_SECONDS:.0f} s, see {log}")
        begun, ended, total, reused = found
        inside = [took for at, took in done if at + took > begun and at < ended]
        hashes = total // 4096 * 16
        return Phase(name=name, seconds=ended - begun, latencies=inside, moved=total - reused + hashes, total=total)

    def _fill(self, salt: int, first: int, count: int, step: int) -> dict[str, Any]:
        return self._system.ask(verb="fill", salt=salt, first=first, count=count, step=step, bytes=VALUE_BYTES)

    def _begin_load(self) -> None:
        self._flag.unlink(missing_ok=True)
        self._system.order(verb="load", concurrency=self._concurrency, until=str(self._flag))

    def _end_load(self) -> list[list[float]]:
        self._flag.touch()
        found: list[list[float]] = self._system.answer()["begun_took"]
        return found

    def _cut_log(self, but: int) -> None:
        for member in range(3):
            if member != but:
                _ = self._system.dwctl("raft", "compact", SHARD, "--node", self._system.name_of(member))

    def _settle(self) -> None:
        """Until all replicas are fed from the log."""
        until = time.monotonic() + PATIENCE_SECONDS
        while time.monotonic() < until:
            (group, *_) = self._system.dwctl("cluster", "status")["groups"][1:]
            members = group["members"]
            if len(members) == 3 and all(m["state"] in {"leader", "replicate"} for m in members):
                return
            time.sleep(1.0)
        sys.exit("the cluster did not settle")


def _transfer(log: Path, start: int) -> tuple[float, float, int, int] | None:
    """When the shard's snapshot began and ended, its bytes, and how many were there already."""
    begun = None
    for line in log.read_bytes()[start:].splitlines():
        with contextlib.suppress(ValueError):
            event = json.loads(line)
            if event.get("group") != int(SHARD):
                continue
            at = datetime.fromisoformat(str(event.get("timestamp") or event.get("at") or event.get("time"))).timestamp()
            if event["event"] == "receiving a snapshot":
                begun = at
            if event["event"] == "snapshot received" and begun is not None:
                return begun, at, event["bytes_total"], event["bytes_reused"]
    return None


def show(console: Console, phases: list[Phase], mib: int, concurrency: int) -> bool:
    """Whether the aims were met."""
    table = Table(
        title=f"a shard of {mib} MiB, three nodes, {concurrency} clients write 256 bytes", title_justify="left"
    )
    for column in ("meanwhile", "seconds", "writes/s", "p50 ms", "p99 ms", "MiB moved", "of the state"):
        table.add_column(column, justify="left" if column == "meanwhile" else "right")
    for phase in phases:
        share = f"{100 * phase.moved / phase.total:.1f} %" if phase.total else ""
        table.add_row(
            phase.name,
            f"{phase.seconds:.1f}",
            f"{len(phase.latencies) / phase.seconds:,.0f}",
            f"{phase.quantile(0.5) * 1e3:.1f}",
            f"{phase.quantile(0.99) * 1e3:.1f}",
            f"{phase.moved / MIB:,.1f}" if phase.total else "",
            share,
        )
    console.print(table)
    quiet, seeded, again = phases
    factor, share = seeded.quantile(0.99) / quiet.quantile(0.99), again.moved / again.total
    console.print(f"p99 while all is streamed: {factor:.1f} times (aim: at most {P99_FACTOR_MAX:g})")
    console.print(f"moved by the re-install: {100 * share:.1f} % (aim: less than {100 * BYTES_SHARE_MAX:g} %)")
    return factor <= P99_FACTOR_MAX and share < BYTES_SHARE_MAX


def main(arguments: Iterable[str] | None = None) -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--mib", type=int, default=1024, help="size of the state")
    parser.add_argument("--concurrency", type=int, default=16)
    parser.add_argument("--seconds", type=float, default=10.0, help="of writes with nothing else going on")
    parser.add_argument("--dir", type=Path, help="where the cluster is made (removed afterwards); default: a new one")
    options = parser.parse_args(list(arguments) if arguments is not None else None)
    console = Console()
    if not console.is_terminal:
        console = Console(width=WIDTH_IN_FILES)
    folder = Path(tempfile.mkdtemp(prefix="dwd-snapshot-", dir=options.dir))
    with contextlib.ExitStack() as ending:
        ending.callback(shutil.rmtree, folder, ignore_errors=True)
        system = SnapshotSystem(folder / "dwd")
        ending.callback(system.stop)
        system.start()
        ending.callback(system.disconnect)
        system.connect()
        bench = Bench(system, mib=options.mib, concurrency=options.concurrency)
        took = bench.fill()
        console.print(f"{options.mib} MiB written in {took:.0f} s ({options.mib / took:.0f} MiB/s)")
        phases = [bench.quiet(options.seconds), bench.seed(), bench.reinstall()]
        show(console, phases, options.mib, options.concurrency)


if __name__ == "__main__":
    main()

"""Upgrades a cluster of the tagged release under clients, takes that back, does it again, and writes a page about it.

python -m perf.demos.tours.upgrade [--nodes 3] [--rate 20] [--out docs/tour-upgrade.md]

Each chapter checks what its sentences claim, so the tour is a test too.
"""

from __future__ import annotations

import argparse
import os
import shlex
import shutil
import signal
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

from perf.demos.tours.chapters import LAB
from perf.demos.tours.record import Record, expect
from perf.harness.cluster import dwctl
from perf.upgrade import wheels
from perf.upgrade.interruptions import HEADS, LEGEND, calm_p99_ms, interruptions
from perf.upgrade.lab import Lab
from perf.upgrade.traffic import Traffic
from perf.upgrade.wheels import SLOW, TAGGED, THIS

PAGE = Path(__file__).resolve().parents[3] / "docs" / "tour-upgrade.md"
FAILED = 1
ORDER = "--waive backups --drain 2s"


class Tour:
    """The chapters with clients. Each ends the program when something does not go as the page says."""

    def __init__(self, record: Record, lab: Lab, traffic: Traffic) -> None:
        self._record, self._lab, self._traffic = record, lab, traffic
        self._calm_p99_ms = calm_p99_ms(traffic)
        self._acts: list[tuple[str, float, float]] = []

    def forth(self) -> None:
        record = self._record
        record.say(f"## From {TAGGED} to {THIS}")
        with self._act("upgrade", ends_at=THIS):
            record.say("The checks find that this cluster has no backup. A real one should not waive that.")
            expect(record.show(f"dwctl upgrade plan {THIS}", code=4), "backups")
            record.show(f"dwctl upgrade start {THIS} --soak 20s {ORDER}")
        expect(record.show("dwctl upgrade status"), "finalize")

    def back(self) -> None:
        self._record.say("## And back")
        self._record.say(f"Nothing is finalised, so {TAGGED} can read all that was written meanwhile.")
        with self._act("rollback", ends_at=TAGGED):
            self._record.show("dwctl upgrade rollback")

    def again(self) -> None:
        record = self._record
        record.say("## Again, and for good")
        with self._act("again", ends_at=THIS):
            record.show(f"dwctl upgrade start {THIS} --soak 0s {ORDER} --yes --no-wait")
            record.show("dwctl wait upgrade=upgraded")
            record.show("dwctl upgrade finalize")
        record.show("dwctl upgrade migrations")

    def slow_canary(self) -> None:
        record = self._record
        record.say("## A release with a fault")
        record.say(f"{SLOW} is {THIS} with a planted fault: every read waits for 0.7 s. Only the canary gets it.")
        with self._act("slow canary", ends_at=THIS):
            told = record.show(f"dwctl upgrade start {SLOW} --canary n2 --soak 2m {ORDER}", code=FAILED)
            expect(told, "rolled back", "it is slow")
        record.show("dwctl upgrade history")

    def table(self) -> None:
        record, seen = self._record, self._traffic.seen
        objects = self._traffic.read_back()
        rows = [
            (name, *row.cells())
            for name, began, ended in self._acts
            for row in interruptions(seen, began, ended, calm_ms=self._calm_p99_ms)
        ]
        lines = [("", *HEADS), ("---", "---", *("---:" for _ in HEADS[1:])), *rows]
        record.say("## What the clients saw")
        record.say("Each row is one restart of a daemon, with the requests from then until the next restart.")
        record.quote("\n".join(f"| {' | '.join(line)} |" for line in lines))
        record.quote("\n".join(f"* {line}" for line in LEGEND))
        if failed := [one for one in seen.requests if one.failed] or seen.wrong:
            sys.exit(f"clients were let down {len(failed)} times, first by {failed[0]}")
        retried = sum(bool(one.misses) for one in seen.requests)
        record.say(
            f"""Of {len(seen.requests):,} requests none failed, and {retried} took more than one attempt. Before the
            upgrade their p99 was {self._calm_p99_ms:.0f} ms. In the end all {objects:,} objects were read back, and
            every byte was equal."""
        )

    def old_daemon(self) -> None:
        record = self._record
        record.say("## The old daemon stays out")
        record.say(f"The cluster is finalised, so {TAGGED} does not start on its data.")
        record.show(f"dwctl dev stop n3 --dir {LAB}")
        expect(record.show(f"slots/{TAGGED}/bin/dwd run -c {LAB}/n3/dwd.toml", code=FAILED), "finalised")
        record.show(f"dwctl dev down --dir {LAB}")

    @contextmanager
    def _act(self, name: str, *, ends_at: str) -> Iterator[None]:
        began = time.monotonic()
        yield
        self._record.do("dwctl wait cluster=healthy heal=done")
        self._acts.append((name, began, time.monotonic()))
        if set((releases := self._lab.releases()).values()) != {ends_at}:
            sys.exit(f"after the {name}, the nodes run {releases}")


def take(record: Record, *, nodes: int, rate: float) -> None:
    record.say("# A tour of an upgrade")
    record.say(
        f"""`make demo-upgrade` wrote this page. It ran each command below against {nodes} daemons on
        {os.cpu_count()} cores, and copied what that printed. All the while, clients sent {rate:g} requests a second
        through a load balancer. [What the clients saw](#what-the-clients-saw) is near the end."""
    )
    _install(record)
    folder = record.folder / LAB
    try:
        record.show(f"dwctl dev up --nodes {nodes} --slots slots --release {TAGGED} --dir {LAB}")
        lab = Lab(folder, record.folder / "slots")
        lab.relax_objectives()
        record.say(
            """All nodes share this machine, so each start of a daemon slows the others. That would burn the objectives
            of latency, and stop the upgrade. So this cluster's objectives allow a request ten seconds."""
        )
        with lab.traffic(rate) as traffic:
            tour = Tour(record, lab, traffic)
            tour.forth()
            tour.back()
            tour.again()
            tour.slow_canary()
        tour.table()
        tour.old_daemon()
    finally:
        dwctl(folder, "dev", "down", "--dir", str(folder), check=False)


def _install(record: Record) -> None:
    record.say("## Releases side by side")
    record.say(
        f"""The wheel of {TAGGED} is built from its commit, and that of {THIS} from this tree. Each is signed, and
        installed into a slot. Here the slots borrow the libraries of the environment in `$ENV`."""
    )
    record.do(f"ENV={shlex.quote(sys.prefix)}")
    record.show("dwd slot keygen release.key && dwd slot trust release.key.pub --slots slots")
    for release in (TAGGED, THIS, SLOW):
        wheel = Path(shutil.copy(wheels.wheel(release), record.folder))
        run = record.show if release == THIS else record.do
        run(f"dwd slot pack {wheel.name} --key release.key --out dwd-{release}.slot")
        run(f"dwd slot install dwd-{release}.slot --slots slots --libraries $ENV")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--nodes", type=int, default=3)
    parser.add_argument("--rate", type=float, default=20.0, help="requests a second")
    parser.add_argument("--out", type=Path, default=PAGE, help="it is written after a good tour")
    arguments = parser.parse_args()
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    with tempfile.TemporaryDirectory() as folder, closing(Record(Path(folder).resolve())) as record:
        take(record, nodes=arguments.nodes, rate=arguments.rate)
        arguments.out.write_text(record.page())
    print(f"wrote {arguments.out}")


if __name__ == "__main__":
    main()

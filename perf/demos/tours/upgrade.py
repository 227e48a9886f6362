"""Upgrades from the last release under load, rolls back, upgrades again, and writes the output to a page.

python -m perf.demos.tours.upgrade [--nodes 3] [--rate 20] [--out dist/tours/upgrade.md]

Each chapter verifies its claims, so the tour is also a test.
"""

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
from perf.demos.tours.record import OUT_HELP, TOURS, Record, expect
from perf.harness.cluster import dwctl
from perf.upgrade import wheels
from perf.upgrade.interruptions import HEADS, LEGEND, calm_p99_ms, interruptions
from perf.upgrade.lab import Lab
from perf.upgrade.traffic import Traffic
from perf.upgrade.wheels import SLOW, TAGGED, THIS

PAGE = TOURS / "upgrade.md"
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
        record.say(f"## Upgrade from {TAGGED} to {THIS}")
        with self._act("upgrade", ends_at=THIS):
            record.say(
                "The preflight checks find that this cluster has no backup. Do not waive that check in production."
            )
            expect(record.show(f"dwctl upgrade plan {THIS}", code=4), "backups")
            record.show(f"dwctl upgrade start {THIS} --soak 20s {ORDER}")
        expect(record.show("dwctl upgrade status"), "finalize")

    def back(self) -> None:
        self._record.say("## Roll back")
        self._record.say(
            f"The upgrade is not finalized, so {TAGGED} can read everything that was written since it started."
        )
        with self._act("rollback", ends_at=TAGGED):
            self._record.show("dwctl upgrade rollback")

    def again(self) -> None:
        record = self._record
        record.say("## Upgrade again and finalize")
        with self._act("again", ends_at=THIS):
            record.show(f"dwctl upgrade start {THIS} --soak 0s {ORDER} --yes --no-wait")
            record.show("dwctl wait upgrade=upgraded")
            record.show("dwctl upgrade finalize")
        record.show("dwctl upgrade migrations")

    def slow_canary(self) -> None:
        record = self._record
        record.say("## Reject a faulty release")
        record.say(
            f"{SLOW} is {THIS} with an injected fault: every read takes 0.7 s longer. Only the canary installs it."
        )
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
        record.say("## Client impact")
        record.say("Each row covers one node restart and the requests until the next restart.")
        record.quote("\n".join(f"| {' | '.join(line)} |" for line in lines))
        record.quote("\n".join(f"* {line}" for line in LEGEND))
        if failed := [one for one in seen.requests if one.failed] or seen.wrong:
            sys.exit(f"{len(failed)} requests failed or returned wrong data; the first was {failed[0]}")
        retried = sum(bool(one.misses) for one in seen.requests)
        record.say(
            f"""None of the {len(seen.requests):,} requests failed, and {retried} needed a retry. The p99 latency before
            the upgrade was {self._calm_p99_ms:.0f} ms. All {objects:,} objects were read back and verified."""
        )

    def old_daemon(self) -> None:
        record = self._record
        record.say("## The old release no longer starts")
        record.say(f"The upgrade is finalized, so {TAGGED} refuses to open the data directory.")
        record.show(f"dwctl dev stop n3 --dir {LAB}")
        # The message comes from the old release, with its spelling.
        expect(record.show(f"slots/{TAGGED}/bin/dwd run -c {LAB}/n3/dwd.toml", code=FAILED), "finalized")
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
    record.say("# Upgrade tour")
    record.say(
        f"""`make demo-upgrade` generates this page by running each command on a cluster of {nodes} nodes that share
        {os.cpu_count()} cores. Clients send {rate:g} requests per second through a load balancer; see
        [Client impact](#client-impact)."""
    )
    _install(record)
    folder = record.folder / LAB
    try:
        record.show(f"dwctl dev up --nodes {nodes} --slots slots --release {TAGGED} --dir {LAB}")
        lab = Lab(folder, record.folder / "slots")
        lab.relax_objectives()
        record.say(
            """All nodes share one machine, so each restart slows the others. That would violate the latency objectives
            and stop the upgrade, so the tour raises their thresholds to ten seconds."""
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
    record.say("## Install releases side by side")
    record.say(
        f"""The {TAGGED} wheel is built from its commit, and the {THIS} wheel from the working tree. Each is signed and
        installed into a slot. The slots share the libraries of the environment in `$ENV`."""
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
    parser.add_argument("--rate", type=float, default=20.0, help="requests per second")
    parser.add_argument("--out", type=Path, default=PAGE, help=OUT_HELP)
    arguments = parser.parse_args()
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    with tempfile.TemporaryDirectory() as folder, closing(Record(Path(folder).resolve())) as record:
        take(record, nodes=arguments.nodes, rate=arguments.rate)
        record.write(arguments.out)


if __name__ == "__main__":
    main()

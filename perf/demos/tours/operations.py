"""Runs six daemons through a drain, a split, a lost zone and the doctor, and writes what dwctl printed to a page.

python -m perf.demos.tours.operations [--objects 100_000] [--out docs/tour.md]
"""

from __future__ import annotations

import argparse
import os
import sys
import tempfile
from contextlib import ExitStack, closing
from pathlib import Path

from perf.demos.tours import chapters
from perf.demos.tours.clients import Visitors
from perf.demos.tours.record import Record
from perf.harness.cluster import Cluster, dwctl

PAGE = Path(__file__).resolve().parents[3] / "docs" / "tour.md"


def take(record: Record, objects: int) -> None:
    record.say("# A tour of operating dwd")
    record.say(
        f"""`make tour` wrote this page. It ran each command below, and copied what that printed. Six daemons and their
        clients shared {len(os.sched_getaffinity(0))} cores, from a load average of {os.getloadavg()[0]:.1f}. So the
        times here are not those of real servers. To type along, take the [tutorial](tutorial.md)."""
    )
    lab = record.folder / chapters.LAB
    with ExitStack() as stack:
        stack.callback(dwctl, lab, "dev", "down", "--dir", str(lab), check=False)
        chapters.fill(record, objects)
        visitors = Visitors(Cluster.existing(lab).s3, objects)
        stack.callback(visitors.stop)
        try:
            chapters.watch(record)
            chapters.replace_a_node(record)
            visitors.go_to(Cluster.existing(lab).s3)
            chapters.split_a_hot_shard(record, visitors)
            chapters.lose_a_zone(record, objects)
            chapters.see_the_doctor(record)
            chapters.end(record, visitors, objects)
        except BaseException:
            sys.stderr.write(Cluster.existing(lab).complaints() + "\n")
            raise


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--objects", type=int, default=100_000)
    parser.add_argument("--out", type=Path, default=PAGE, help="it is written only if the whole tour went well")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder, closing(Record(Path(folder).resolve())) as record:
        take(record, options.objects)
        chapters.quote_scale(record)
        options.out.write_text(record.page())
    print(f"wrote {options.out}")


if __name__ == "__main__":
    main()

"""Drains a node, splits a shard, loses a zone and runs the doctor on six nodes, and writes the output to a page.

python -m perf.demos.tours.operations [--objects 100_000] [--out docs/tour.md]
"""

import argparse
import sys
import tempfile
from contextlib import ExitStack, closing
from pathlib import Path

from perf.demos.tours import chapters
from perf.demos.tours.clients import Visitors
from perf.demos.tours.record import OUT_HELP, ROOT, Record
from perf.harness.cluster import Cluster, dwctl

PAGE = ROOT / "docs" / "tour.md"


def take(record: Record, objects: int) -> None:
    record.say("# A tour of operating dwd")
    record.say(
        """`make tour` generates this page from a real cluster on one machine. It omits some commands and shortens long
        output. To try dwd yourself, follow the [tutorial](tutorial.md)."""
    )
    lab = record.folder / chapters.LAB
    with ExitStack() as stack:
        stack.callback(dwctl, lab, "dev", "down", "--dir", str(lab), check=False)
        chapters.fill(record, objects)
        visitors = Visitors(Cluster.existing(lab).s3, objects)
        stack.callback(visitors.stop)
        try:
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
    parser.add_argument("--out", type=Path, default=PAGE, help=OUT_HELP)
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder, closing(Record(Path(folder).resolve())) as record:
        take(record, options.objects)
        record.write(options.out)


if __name__ == "__main__":
    main()

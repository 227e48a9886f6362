"""Ten million objects in one bucket on one node: how the daemon starts, lists and finds them, and what they weigh.

    nice -n 19 python -m perf.meta.bench_large_bucket fill DIR --objects 10_000_000
    python -m perf.meta.bench_large_bucket measure DIR

`fill` makes a development cluster of one node in DIR and stores one object of a MiB through S3. While the daemon is
stopped it then puts others like it through the shard's real state machine (`perf.harness.shard_data`). They have rows
and no fragments, so they can be listed and asked for their heads, but not read. It may be interrupted and run again.

`measure` starts the daemon, asks it through S3, and does the same with a bucket of 10,000 objects. The page cache is
left as it is. Without DIR, `measure --objects N` fills a temporary directory first.
"""

import argparse
import json
import os
import random
import statistics
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from urllib.request import Request, urlopen

from dwctl.dev import processes
from dwctl.dev.cluster import POLL_SECONDS, READY_SECONDS, is_ready
from dwctl.dev.layout import DevFolder, load_plan
from dwd.base.ids import FIRST_SHARD_GROUP, ClusterId, GroupId, hex_id
from dwd.base.units import MIB
from dwd.meta.core.shard.commands import PutObject
from dwd.meta.core.shard.queries import GetObject
from dwd.meta.store.machine import SqliteMachine
from dwd.meta.store.reader import GroupReader
from dwd.runtime.os_files import OsFiles
from perf.harness.cluster import Cluster, resident_mib
from perf.harness.shard_data import fill, key_of
from perf.meta.bench_listing import BUCKET, PAGE, Figure
from tests.support.daemons.clients import client_at

MODEL = "model"
SMALL = 10_000
HEADS, PAGES = 1_000, 100
START_SECONDS_MAX, OBJECT_BYTES_MAX, SLOWER_MAX = 10.0, 400.0, 1.5
"""The aims. Flat is at most one and a half times as slow as in the small bucket."""
SHARD = GroupId(FIRST_SHARD_GROUP)


@dataclass(frozen=True, slots=True, kw_only=True)
class Measured:
    objects: int
    database_bytes: int
    start_seconds: float
    start_read_mib: float
    resident_mib: float
    times_ms: dict[str, list[float]]


def shard_directory(folder: Path, node: str) -> Path:
    return DevFolder(root=folder).data(node) / "groups" / f"group-{hex_id(SHARD)}"


def shard_of(folder: Path, node: str = "n1") -> tuple[SqliteMachine, GroupReader]:
    """Open the shard of the node, which must be stopped."""
    identity = json.loads((DevFolder(root=folder).identity_dir(node) / "identity.json").read_text())
    directory = shard_directory(folder, node)
    machine = SqliteMachine(directory, cluster=ClusterId(identity["cluster_id"]), group=SHARD, files=OsFiles())
    return machine, GroupReader(SHARD, lambda: machine.live, vfs="")


def bucket_of(machine: SqliteMachine, reader: GroupReader) -> tuple[int, int]:
    """Return the bucket's epoch, and how many objects stand beside the model."""
    row = reader.run_in_transaction(
        lambda tx: tx.row("SELECT epoch, objects FROM buckets WHERE bucket = ?", (BUCKET,)),
        index_min=machine.position().index,
    )
    assert row is not None
    return row[0], row[1] - 1


def fill_up(folder: Path, objects: int) -> None:
    if not (folder / "cluster.json").exists():
        cluster = Cluster.up(folder, nodes=1, profile="auto")
        try:
            cluster.make_bucket(BUCKET)
            s3 = client_at(cluster.s3, cluster.s3["endpoint"])
            s3.put_object(Bucket=BUCKET, Key=MODEL, Body=os.urandom(MIB), ContentType="image/jpeg")
        finally:
            cluster.down()
    fill_stopped(folder, objects)


def fill_stopped(folder: Path, objects: int, node: str = "n1") -> None:
    """Put objects like MODEL into a node's replica, until it has so many beside it."""
    machine, reader = shard_of(folder, node)
    with closing(machine), closing(reader):
        epoch, there = bucket_of(machine, reader)
        found = reader.answer(GetObject(bucket=BUCKET, key=MODEL), index_min=machine.position().index)
        row = found.object
        assert row is not None
        model = PutObject(
            bucket=BUCKET,
            key=MODEL,
            bucket_epoch=max(1, epoch),
            size=row.size,
            etag=row.etag,
            headers=row.headers,
            checksum=row.checksum,
            sealing=row.sealing,
            inline=found.inline,
            blocks=tuple(placed.owned.stored for placed in found.blocks),
        )
        for done in fill(machine, model, range(there, objects), unix_ms=time.time_ns() // 1_000_000):
            if done % max(SMALL, objects // 20) == 0 and objects > SMALL:
                print(f"{done:,} objects after {time.process_time():.0f} s of processor", flush=True)


def measured(folder: Path) -> Measured:
    machine, reader = shard_of(folder)
    with closing(machine), closing(reader):
        objects, path = bucket_of(machine, reader)[1], machine.live.path
    dev, cluster = DevFolder(root=folder), Cluster.existing(folder)
    node, size, began = load_plan(dev).nodes[0], path.stat().st_size, time.perf_counter()
    pid = processes.start(dev, node.name)
    try:
        while not is_ready(node):
            if time.perf_counter() - began > 10 * READY_SECONDS or processes.live_pid(dev, node.name) is None:
                sys.exit(f"the daemon did not start: {dev.log(node.name)}")
            time.sleep(POLL_SECONDS / 10)
        s3 = client_at(cluster.s3, cluster.s3["endpoint"])
        s3.head_object(Bucket=BUCKET, Key=key_of(objects - 1))
        seconds, read = time.perf_counter() - began, int(Path(f"/proc/{pid}/io").read_text().split()[1])
        times = requests_ms(s3, objects)
        return Measured(
            objects=objects,
            database_bytes=size,
            start_seconds=seconds,
            start_read_mib=read / MIB,
            resident_mib=resident_mib(pid)[1],
            times_ms=times,
        )
    finally:
        cluster.down()


def requests_ms(s3: Any, objects: int) -> dict[str, list[float]]:
    """Time requests at places all over the bucket. No answer is parsed: that takes boto3 longer than the daemon."""
    places = random.Random(7)

    def timed(operation: str, method: str, **arguments: Any) -> float:
        url = s3.generate_presigned_url(operation, {"Bucket": BUCKET, **arguments})
        began = time.perf_counter()
        with urlopen(Request(url, method=method), timeout=60) as answer:
            answer.read()
        return 1_000 * (time.perf_counter() - began)

    def page(**arguments: Any) -> float:
        """It begins in the first half of the keys, so that it is full in the small bucket too."""
        return timed("list_objects_v2", "GET", StartAfter=f"photos/{places.getrandbits(30):08x}", **arguments)

    return {
        "HEAD of one object": [
            timed("head_object", "HEAD", Key=key_of(places.randrange(objects))) for _ in range(HEADS)
        ],
        "page of 1,000 keys": [page(MaxKeys=PAGE) for _ in range(PAGES)],
        "page of 50 folders": [page(MaxKeys=50, Prefix="photos/", Delimiter="/") for _ in range(PAGES)],
    }


def figures(large: Measured, small: Measured) -> Iterator[Figure]:
    yield Figure(name="start until the first answer", value=large.start_seconds, unit="s", aim=START_SECONDS_MAX)
    yield Figure(name=f"  with {SMALL:,} objects", value=small.start_seconds, unit="s")
    yield Figure(name="read from files meanwhile", value=large.start_read_mib, unit="MiB")
    yield Figure(name="resident memory at most", value=large.resident_mib, unit="MiB")
    yield Figure(name="database", value=large.database_bytes / MIB, unit="MiB")
    yield Figure(
        name="  for one object", value=large.database_bytes / large.objects, unit="bytes", aim=OBJECT_BYTES_MAX
    )
    for name, times in large.times_ms.items():
        middle = statistics.median(times)
        yield Figure(name=f"{name}, p50", value=middle, unit="ms")
        yield Figure(name="  p99", value=sorted(times)[len(times) * 99 // 100], unit="ms")
        slower = middle / statistics.median(small.times_ms[name])
        yield Figure(name=f"  p50 beside that with {SMALL:,} objects", value=slower, unit="times", aim=SLOWER_MAX)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("step", choices=("fill", "measure"))
    parser.add_argument("directory", type=Path, nargs="?")
    parser.add_argument("--objects", type=int, default=10_000_000)
    chosen = parser.parse_args()
    if chosen.objects < SMALL or (chosen.step == "fill" and chosen.directory is None):
        parser.error(f"fill needs a directory, and --objects is at least {SMALL:,}")
    if chosen.step == "fill":
        fill_up(chosen.directory.resolve(), chosen.objects)
        return 0
    with tempfile.TemporaryDirectory(prefix="dwd-large-bucket-") as scratch:
        folder = (chosen.directory or Path(scratch) / "large").resolve()
        if chosen.directory is None:
            fill_up(folder, chosen.objects)
        fill_up(Path(scratch) / "small", SMALL)
        load = os.getloadavg()[0]
        small, large = measured(Path(scratch) / "small"), measured(folder)
    print(f"{large.objects:,} objects; load average {load:.2f}")
    found = list(figures(large, small))
    print(*found, sep="\n")
    return 1 if any(figure.aim and figure.value > figure.aim for figure in found) else 0


if __name__ == "__main__":
    sys.exit(main())

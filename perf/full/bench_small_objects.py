"""What expiry, garbage collection and seeding a region cost for each small object.

A region is one node with six devices. The processor time is that of all daemons and their child processes, in both
regions. Each object has a block of its own, unless it is small enough to be stored in its metadata row.

The last line gives the factor between the time that the new region's plan announced and the time that seeding took.
For large objects, use `--only seeding --size 16MiB --objects 100`.

`--grow 10` measures a store with two copies on two devices instead, first with `--objects` and then with ten times as
many. The presence check looks at all of them. Clients read random ones, and a fixed number of the oldest expires.
"""

import argparse
import os
import re
import signal
import socket
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from pathlib import Path

from dwd.base.limits import INLINE_BYTES_DEFAULT
from dwd.base.quantities import parse_bytes, parse_exact_seconds
from perf.full.bench_healing import GROWTH_MAX, NEVER_INLINE, measure_presence
from perf.harness.aim_table import show_table
from perf.harness.aims import judged
from perf.harness.federation import until
from perf.harness.full_store import BUCKET, CHILD_PROCESSES, FullStore, open_full_store
from perf.harness.hard_disks import enter_namespace_or_skip
from perf.harness.report import size_name

DEVICES = 6
RATIO_MAX = 0.2
QUIET_SECONDS = 0.5
JOB_SECONDS_MAX = 3_600.0
DELETION_DELAY_SECONDS = 11.0
"""Slightly more than garbage collection waits before it deletes a block."""
JOIN_SECONDS = 3.0
"""The time that a new region gets to copy users and buckets, before objects are sent."""
OTHER_WORKERS = ("blocks.walk", "blocks.compaction", "meta.scan")
"""The workers that would also be busy with the seeded objects. They are paused."""
EXPIRED_SHARE = 8
"""Expiry and collection are given this many times as many objects as seeding, because they are faster."""
INDEX_FLUSH_SECONDS = 5.5
"""Slightly more than a device waits before it writes deletions to its index, which is a part of collection."""
PLAN_FACTOR_MAX = 2.0
GROWN_SIZE = 1_024
SAMPLE_SHARE = 10
"""In the smaller store of `--grow`, one of this many objects expires, and as many are read."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Cost:
    """What one job took. The times for processor and heads are for one object."""

    cpu_ms: float
    head_ms: float
    rate: float
    planned_rate: float = 0.0
    """The rate that the job's plan implied, if it has one."""

    def format_times(self) -> tuple[str, str]:
        return f"{self.head_ms:.2f}" if self.head_ms else "", f"{self.cpu_ms:.3f}"


def measure(
    stores: Sequence[FullStore],
    objects: int,
    start: Callable[[], object],
    is_done: Callable[[], bool],
    *,
    quiet_seconds: float = 0.0,
) -> Cost:
    """Starts a job and waits for its end. `is_done` costs the daemons time too, so it is asked when they are idle.

    Work that follows within `quiet_seconds` of the end counts as the job's.
    """

    def read_cpu_seconds() -> float:
        return sum(store.cluster.cpu_seconds() for store in stores)

    def read_head_ms() -> float:
        return sum(store.read_disk_work().head_ms for store in stores if store.disks)

    cpu_before, heads_before = read_cpu_seconds(), read_head_ms()
    start()
    began = busy_at = time.monotonic()
    cpu = read_cpu_seconds()
    while time.monotonic() < began + JOB_SECONDS_MAX:
        time.sleep(QUIET_SECONDS)
        previous, cpu = cpu, read_cpu_seconds()
        if cpu - previous > QUIET_SECONDS / 10:
            busy_at = time.monotonic()
        elif is_done():
            time.sleep(quiet_seconds)
            return Cost(
                cpu_ms=1000 * (read_cpu_seconds() - cpu_before) / objects,
                head_ms=(read_head_ms() - heads_before) / objects,
                rate=objects / max(busy_at - began, QUIET_SECONDS),
            )
    sys.exit(f"a job did not end within {JOB_SECONDS_MAX:.0f} s")


@contextmanager
def open_region(tree: Path | None, *, hard_disks: bool) -> Iterator[tuple[FullStore, str]]:
    """Yields a cluster, and the address at which it listens for other regions."""
    with socket.create_server(("127.0.0.1", 0)) as probe:
        address = f"127.0.0.1:{probe.getsockname()[1]}"
    environment = {**CHILD_PROCESSES, "DWD_LISTEN_REGIONS": address, "DWD_GC_DELETES_PER_SECOND": "1000000"}
    with open_full_store(nodes=1, devices=DEVICES, hard_disks=hard_disks, tree=tree, environment=environment) as store:
        yield store, address


def measure_deletion(store: FullStore, size: int, *, has_blocks: bool) -> dict[str, Cost]:
    """Expires the objects of this size, and then collects their blocks."""
    objects = store.counts[size]
    rule = {"Status": "Enabled", "Filter": {"Prefix": f"{size}/"}, "Expiration": {"Date": "2020-01-01T00:00:00Z"}}

    def start_expiry() -> None:
        store.dwctl("worker", "set", "objects.lifecycle", "--resume")

    store.dwctl("settings", "set", "trash.period", "off", "--yes", check=False)  # earlier releases have no trash
    for worker in ("blocks.gc", "objects.lifecycle"):
        store.dwctl("worker", "set", worker, "--pause")
    store.cluster.client().put_bucket_lifecycle_configuration(Bucket=BUCKET, LifecycleConfiguration={"Rules": [rule]})
    costs = {
        "expiry": measure([store], objects, start_expiry, lambda: store.sum_metric("dwd_lifecycle_actions") >= objects)
    }
    store.cluster.client().delete_bucket_lifecycle(Bucket=BUCKET)
    if has_blocks:
        time.sleep(DELETION_DELAY_SECONDS)
        costs["collection"] = measure(
            [store],
            objects,
            lambda: store.dwctl("worker", "set", "blocks.gc", "--resume"),
            lambda: store.sum_metric("dwd_blocks_collected") >= objects,
            quiet_seconds=INDEX_FLUSH_SECONDS,
        )
    return costs


def measure_seeding(old: FullStore, new: FullStore, addresses: Sequence[str], objects: int) -> Cost:
    """Joins `new` to the federation of `old`, and waits until it is ready for clients."""
    new.cluster.client().delete_bucket(Bucket=BUCKET)
    old.dwctl("region", "init", "old", "--endpoint", addresses[0], "--yes")
    until("the sender is paused", lambda: old.dwctl("worker", "set", "geo.send", "--pause", check=False))
    token = new.folder / "token"
    token.write_text(old.dwctl("region", "invite", "new")["token"])
    new.dwctl("region", "join", "--token-file", str(token), "--endpoint", addresses[1], "--yes", "--no-wait")
    time.sleep(JOIN_SECONDS)
    planned_seconds = read_planned_seconds(new)
    cost = measure(
        [old, new],
        objects,
        lambda: old.dwctl("worker", "set", "geo.send", "--resume"),
        lambda: new.sum_metric("dwd_geo_merged") >= objects,
    )
    new.dwctl("region", "seed", "--yes", "--timeout", "10m")
    return replace(cost, planned_rate=objects / planned_seconds if planned_seconds else 0.0)


def read_planned_seconds(new: FullStore) -> float:
    """Returns the time that the plan of seeding gives for the fastest link, or 0 if it gives none."""
    plan = str(new.dwctl("region", "seed", "--dry-run"))
    found = re.search(r", ([^,]+) at 1 Gbit/s", plan)
    return float(parse_exact_seconds(found[1].replace("min", "m").replace(" ", ""))) if found else 0.0


def measure_tree(tree: Path | None, options: argparse.Namespace) -> dict[str, Cost]:
    size, expired_size, costs = options.size, options.size - 1, dict[str, Cost]()
    counts = {"deletion": {expired_size: EXPIRED_SHARE * options.objects}, "seeding": {size: options.objects}}
    with open_region(tree, hard_disks=options.hard_disks) as (store, address):
        store.seed({size: count for job in options.only for size, count in counts[job].items()})
        store.start()
        store.dwctl("wait", "cluster=healthy", "--timeout", "300s")
        for worker in OTHER_WORKERS:
            store.dwctl("worker", "set", worker, "--pause")
        if "deletion" in options.only:
            costs |= measure_deletion(store, expired_size, has_blocks=expired_size > INLINE_BYTES_DEFAULT)
        if "seeding" in options.only:
            with open_region(tree, hard_disks=options.hard_disks) as (new, new_address):
                costs["seeding a region"] = measure_seeding(store, new, (address, new_address), options.objects)
    print(
        f"{tree or 'this tree'}:", ", ".join(f"{job} {cost.cpu_ms:.3f} ms" for job, cost in costs.items()), flush=True
    )
    return costs


def measure_full_store(store: FullStore, expired_size: int, start_seconds: float) -> dict[str, float]:
    """Starts the stopped store. Returns each job's microseconds of processor time for an object, and the memory."""
    sample = store.counts[expired_size]
    figures = {"presence check, µs": 1e6 * measure_presence(store, start_seconds) / count_objects(store)}
    for worker in OTHER_WORKERS:
        store.dwctl("worker", "set", worker, "--pause")
    cpu_before = store.cluster.cpu_seconds()
    reads = store.load("get", GROWN_SIZE, seconds=JOB_SECONDS_MAX, count=sample)
    if reads.errors:
        sys.exit(f"reads failed: {reads.errors[0]}")
    figures["GET, µs"] = 1e6 * (store.cluster.cpu_seconds() - cpu_before) / len(reads.latencies)
    for job, cost in measure_deletion(store, expired_size, has_blocks=True).items():
        figures[f"{job}, µs"] = 1000 * cost.cpu_ms
    del store.counts[expired_size]
    figures["peak memory, MiB"] = store.cluster.memory().peaks_mib
    for worker in OTHER_WORKERS:
        store.dwctl("worker", "set", worker, "--resume")
    print(", ".join(f"{name} {value:.1f}" for name, value in figures.items()), flush=True)
    return figures


def count_objects(store: FullStore) -> int:
    return sum(store.counts.values())


def show_growth(tree: Path | None, objects: int, factor: int) -> bool:
    """Prints what a store costs before and after it has grown, and returns whether that misses the aim."""
    environment, began = {**NEVER_INLINE, "DWD_GC_DELETES_PER_SECOND": "1000000"}, time.monotonic()
    expired_sizes, measured = {objects: GROWN_SIZE - 1, factor * objects: GROWN_SIZE - 2}, []
    with open_full_store(nodes=1, devices=2, profile="replica-2", tree=tree, environment=environment) as store:
        start_seconds = 1.5 * (time.monotonic() - began)
        store.keep_scrubs_away()
        store.dwctl("settings", "set", "shards.paused", "true", "--yes")
        store.seed(dict.fromkeys(expired_sizes.values(), objects // SAMPLE_SHARE))
        store.start()
        for total, expired_size in expired_sizes.items():
            store.seed({GROWN_SIZE: total - count_objects(store)})
            measured.append(measure_full_store(store, expired_size, start_seconds))
    small, grown = measured
    ratios = {name: judged(grown[name] / small[name], most=GROWTH_MAX) for name in small}
    rows = [(name, f"{small[name]:.1f}", f"{grown[name]:.1f}", ratio) for name, ratio in ratios.items()]
    return show_table("Growth", ("", *(f"{total:,} objects" for total in expired_sizes), "ratio"), rows)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--objects", type=int, default=20_000, help="how many objects the new region receives")
    parser.add_argument("--size", type=parse_bytes, default="20KiB")
    parser.add_argument("--only", nargs="+", choices=("deletion", "seeding"), default=("deletion", "seeding"))
    parser.add_argument("--hard-disks", action="store_true", help="put the devices on modelled hard disks")
    parser.add_argument("--tree", type=Path, help="measure the code of this checkout")
    parser.add_argument("--against", type=Path, help="a checkout of release 1.3.0, to compare the processor time with")
    parser.add_argument("--grow", type=int, default=0, help="compare `--objects` with this many times as many")
    options = parser.parse_args()
    if options.grow and (options.grow < 2 or options.hard_disks or options.against):
        parser.error("--grow takes a factor of at least 2, and neither --hard-disks nor --against")
    os.environ["AWS_EC2_METADATA_DISABLED"] = "true"
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))  # so that the daemons are stopped
    if options.grow:
        sys.exit(show_growth(options.tree, options.objects, options.grow))
    if options.hard_disks:
        enter_namespace_or_skip()
    ours, other = measure_tree(options.tree, options), measure_tree(options.against, options) if options.against else {}
    heads = ("", "objects/s", "head ms", "CPU ms", "other tree's head ms", "CPU ms", "ratio of CPU")
    ratios = {job: judged(ours[job].cpu_ms / cost.cpu_ms, most=RATIO_MAX) for job, cost in other.items()}
    rows = [
        (job, f"{cost.rate:.0f}", *cost.format_times(), *((*other[job].format_times(), ratios[job]) if other else ()))
        for job, cost in ours.items()
    ]
    show_table(f"For an object of {size_name(options.size)}", heads, rows)
    for job, cost in ours.items():
        if cost.planned_rate:
            ratios["plan"] = judged(
                max(cost.rate / cost.planned_rate, cost.planned_rate / cost.rate), most=PLAN_FACTOR_MAX
            )
            planned, taken = options.objects / cost.planned_rate, options.objects / cost.rate
            cpu = options.objects * cost.cpu_ms / 1000
            print(f"{job}: planned {planned:.1f} s, took {taken:.1f} s ({cpu:.1f} s of CPU); off by {ratios['plan']}")
    sys.exit(any(ratio.endswith("!") for ratio in ratios.values()))


if __name__ == "__main__":
    main()

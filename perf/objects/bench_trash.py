"""Compares requests with a trash and without, also on a disk that it has filled, and measures memory as it grows.

python -m perf.objects.bench_trash [--only requests|memory|filled|jobs] [--quick] [--size 1000] [--requests 1000]
                                   [--rounds 5] [--deleted 40_000] [--disk-mib 1024] [--put-kib 2048]

`filled` needs root, to mount its disk. `jobs` times a restore, a purge and the erasure of its bytes.
"""

import argparse
import os
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path
from statistics import median, quantiles
from typing import Any, NamedTuple

from dwd.base.units import KIB, MIB
from perf.harness.cluster import Cluster, dwctl, families
from perf.harness.full_store import BUCKET, FullStore, open_full_store
from perf.harness.s3_load import Result

COST_MAX = {"new PUT": 1.03, "GET": 1.03, "overwrite": 1.1, "DELETE": 1.1}
"""The aims, as ratios of processor time. 3 % is the noise of a request that costs nothing more."""
VERBS = {"new PUT": "put", "GET": "get", "overwrite": "put", "DELETE": "delete"}
MEMORY_GROWTH_MAX = 1.1
MEMORY_SAMPLES = 4
ERASED_BYTES = 64 * KIB
RATE_MIN, P99_MAX, WRITTEN_MAX = 0.9, 1.5, 1.25
LIVE_SHARE = 0.2
"""The part of the disk that the objects take. The client overwrites them in turn."""
CLIENTS, FILL_SECONDS = 4, 45.0
"""The clients pause, and write the disk's size in this time. Even without a trash, space returns only after seconds."""


class Overwrites(NamedTuple):
    per_second: float
    """The rate of the clients while they do not pause."""
    p99_seconds: float
    written: float
    """The bytes that the daemon wrote to files, for each byte of the client."""


def measure_requests(store: FullStore, size: int, count: int, rounds: int) -> bool:
    """Loads two buckets of one node in turn, and compares the processor time of all its processes."""
    cluster, buckets = store.cluster, ["plain", "trashed"]
    for bucket in buckets:
        cluster.make_bucket(bucket)
    store.dwctl("settings", "set", "trash.period", "off", "--bucket", "plain", "--yes")

    def measure(bucket: str, verb: str, prefix: str) -> float:
        used = cluster.cpu_seconds()
        result = cluster.ask(
            bucket=bucket, prefix=prefix, verb=verb, size=size, concurrency=8, seconds=600, count=count, stored=count
        )
        if result.errors:
            sys.exit(result.errors[0])
        return cluster.cpu_seconds() - used

    for verb in VERBS.values():
        measure("plain", verb, "warm-up")
    ratios: dict[str, list[float]] = {name: [] for name in VERBS}
    for number in range(rounds):
        buckets.reverse()
        for name, verb in VERBS.items():
            seconds = {bucket: measure(bucket, verb, str(number)) for bucket in buckets}
            ratios[name].append(seconds["trashed"] / seconds["plain"])
    require_entries(store, 2 * count * rounds)
    for name, values in ratios.items():
        spread = f"{min(values):.2f} to {max(values):.2f}"
        print(f"{name} with a trash over one without: {median(values):.2f} ({spread}; aim: at most {COST_MAX[name]})")
    return all(median(values) <= COST_MAX[name] for name, values in ratios.items())


def measure_memory(store: FullStore, size: int, count: int) -> bool:
    """Deletes seeded objects, and compares the memory at the end with that after half of them."""
    store.seed({size: count})
    store.start()
    s3, deleted, samples = store.cluster.client(), 0, list[float]()
    for page in s3.get_paginator("list_objects_v2").paginate(Bucket=BUCKET, Prefix=f"{size}/"):
        keys = [{"Key": row["Key"]} for row in page["Contents"]]
        s3.delete_objects(Bucket=BUCKET, Delete={"Objects": keys, "Quiet": True})
        deleted += len(keys)
        if deleted * MEMORY_SAMPLES >= count * (len(samples) + 1):
            samples.append(store.cluster.memory().now_mib)
            print(f"{deleted:,} deleted objects: {samples[-1]:.0f} MiB")
    require_entries(store, count)
    growth = samples[-1] / samples[(len(samples) - 1) // 2]
    print(f"memory at the end over memory halfway: {growth:.2f} (aim: at most {MEMORY_GROWTH_MAX})")
    return growth <= MEMORY_GROWTH_MAX


def measure_jobs(store: FullStore, count: int) -> None:
    """Deletes a folder with half of the objects, and times the commands that restore, purge and erase it."""
    store.seed({ERASED_BYTES: count, ERASED_BYTES + 1: count})
    store.start()
    s3, prefix = store.cluster.client(), f"{ERASED_BYTES}/"

    def delete_folder() -> None:
        for page in s3.get_paginator("list_objects_v2").paginate(Bucket=BUCKET, Prefix=prefix):
            s3.delete_objects(Bucket=BUCKET, Delete={"Objects": [{"Key": row["Key"]} for row in page["Contents"]]})

    def run_timed(*command: str) -> None:
        began = time.monotonic()
        store.dwctl(*command, "--yes")
        print(f"{count:,} objects, dwctl {' '.join(command)}: {time.monotonic() - began:.1f} s")

    delete_folder()
    run_timed("trash", "restore", BUCKET, "--prefix", prefix)
    delete_folder()
    require_entries(store, 2 * count)  # a restored entry stays in the trash
    run_timed("trash", "purge", BUCKET, "--prefix", prefix)
    require_entries(store, 0)
    run_timed("job", "start", "trash.erase")


def measure_overwrites(period: str, disk_bytes: int, size: int, fills: float) -> Overwrites:
    """Warms up until a trash has filled the disk, and then measures while writing its size `fills` times."""
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="dwd-trash-")))
        (disk := folder / "n1/data/devices/d0").mkdir(parents=True)
        subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={disk_bytes}", "tmpfs", disk], check=True)
        stack.callback(subprocess.run, ["umount", "--lazy", str(disk)], check=True)
        stack.callback(dwctl, folder, "dev", "down", "--dir", str(folder), check=False)
        cluster = Cluster.up(folder, nodes=1, profile="auto")
        cluster.make_bucket(BUCKET)
        dwctl(folder, "settings", "set", "trash.period", period, "--yes")
        count = int(LIVE_SHARE * disk_bytes) // size

        def overwrite(fills: float) -> list[Result]:
            load: dict[str, Any] = {
                "bucket": BUCKET,
                "prefix": "file",
                "verb": "put",
                "concurrency": CLIENTS,
                "seconds": 600,
            }
            load["pause_seconds"] = CLIENTS * FILL_SECONDS * size / disk_bytes
            return [cluster.ask(size=size, count=count, **load) for _ in range(round(fills / LIVE_SHARE))]

        overwrite(2 * LIVE_SHARE if period == "off" else 1)
        before = count_written_bytes(cluster)
        results = overwrite(fills)
        written = count_written_bytes(cluster) - before
        if errors := [error for result in results for error in result.errors]:
            sys.exit(f"{len(errors)} PUTs failed with the period {period}: {errors[0]}")
        latencies = [latency for result in results for latency in result.latencies]
        return Overwrites(
            per_second=CLIENTS * len(latencies) / sum(latencies),
            p99_seconds=quantiles(latencies, n=100)[-1],
            written=written / (len(latencies) * size),
        )


def count_written_bytes(cluster: Cluster) -> int:
    """Source: proc(5), /proc/PID/io. It counts `write` and its relatives, but not `send`."""
    texts = (Path(f"/proc/{pid}/io").read_text() for family in families(cluster.pids) for pid in family)
    return sum(int(text.partition("wchar:")[2].split()[0]) for text in texts)


def measure_filled_disk(disk_bytes: int, size: int, fills: float) -> bool:
    if os.geteuid() != 0:
        print("skipped: only root can mount a disk")
        return True
    plain, trashed = (measure_overwrites(period, disk_bytes, size, fills) for period in ("off", "7d"))
    rate, p99, written = (with_trash / without for with_trash, without in zip(trashed, plain, strict=True))
    for name, run in (("no trash", plain), ("full trash", trashed)):
        print(f"{name}: {run.per_second:.1f} PUT/s, p99 {run.p99_seconds:.3f} s, {run.written:.2f} bytes for each byte")
    print(f"rate: {rate:.2f} (aim: at least {RATE_MIN})")
    print(f"p99: {p99:.2f} (aim: at most {P99_MAX})")
    print(f"bytes written: {written:.2f} (aim: at most {WRITTEN_MAX})")
    return rate >= RATE_MIN and p99 <= P99_MAX and written <= WRITTEN_MAX


def require_entries(store: FullStore, expected: int) -> None:
    if (entries := store.dwctl("status", check=False)["trash"]["entries"]) != expected:
        sys.exit(f"the trash has {entries} entries instead of {expected}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", choices=("requests", "memory", "filled", "jobs"))
    parser.add_argument("--quick", action="store_true", help="only the filled disk, and less of it")
    parser.add_argument("--disk-mib", type=int, default=1_024, help="of the filled disk, which lies in memory")
    parser.add_argument("--put-kib", type=int, default=2_048, help="of each object on the filled disk")
    parser.add_argument("--size", type=int, default=1_000, help="bytes of each object")
    parser.add_argument("--requests", type=int, default=1_000, help="of each kind in a round")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--deleted", type=int, default=40_000, help="objects for `memory` and `jobs`")
    options, met = parser.parse_args(), []
    only = options.only or ("filled" if options.quick else None)
    if only in {None, "filled"}:
        met.append(measure_filled_disk(options.disk_mib * MIB, options.put_kib * KIB, 0.4 if options.quick else 3))
    if only in {None, "requests"}:
        with open_full_store(nodes=1, profile="auto") as store:
            met.append(measure_requests(store, options.size, options.requests, options.rounds))
    if only in {None, "memory"}:
        with open_full_store(nodes=1, profile="auto") as store:
            met.append(measure_memory(store, options.size, options.deleted))
    if only in {None, "jobs"}:
        for count in (options.deleted // 20, options.deleted // 2):
            with open_full_store(nodes=1, profile="auto") as store:
                measure_jobs(store, count)
    sys.exit(0 if all(met) else 1)


if __name__ == "__main__":
    main()

"""Compares requests to a bucket with a trash and to one without, and measures memory as the trash grows.

python -m perf.objects.bench_trash [--only requests|memory] [--size 1000] [--requests 1000] [--rounds 5]
                                   [--deleted 40_000]
"""

from __future__ import annotations

import argparse
import sys
from statistics import median

from perf.harness.full_store import BUCKET, FullStore, open_full_store

COST_MAX = {"new PUT": 1.03, "GET": 1.03, "overwrite": 1.1, "DELETE": 1.1}
"""The aims, as ratios of processor time. 3 % is the noise of a request that costs nothing more."""
VERBS = {"new PUT": "put", "GET": "get", "overwrite": "put", "DELETE": "delete"}
MEMORY_GROWTH_MAX = 1.1
MEMORY_SAMPLES = 4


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


def require_entries(store: FullStore, expected: int) -> None:
    if (entries := store.dwctl("status", check=False)["trash"]["entries"]) != expected:
        sys.exit(f"the trash has {entries} entries instead of {expected}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", choices=("requests", "memory"))
    parser.add_argument("--size", type=int, default=1_000, help="bytes of each object")
    parser.add_argument("--requests", type=int, default=1_000, help="of each kind in a round")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--deleted", type=int, default=40_000, help="objects for the measurement of memory")
    options, met = parser.parse_args(), []
    if options.only != "memory":
        with open_full_store(nodes=1, profile="auto") as store:
            met.append(measure_requests(store, options.size, options.requests, options.rounds))
    if options.only != "requests":
        with open_full_store(nodes=1, profile="auto") as store:
            met.append(measure_memory(store, options.size, options.deleted))
    sys.exit(0 if all(met) else 1)


if __name__ == "__main__":
    main()

"""Measures conditional writes against plain ones: in one cluster, and in two regions over a long link.

Run it as `python -m perf.regions.bench_conditional`. The kinds of requests take turns, so that they meet the same load.
`--against TREE` instead compares unconditional requests in two regions with another tree's. Both federations run at
once, and take turns too. The exit status is 1 if an aim is missed.
"""

import argparse
import statistics
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Callable
from functools import partial
from pathlib import Path

from obstore.store import S3Store

from perf.harness.cluster import Cluster, dwctl
from perf.harness.federation import federation, store_of
from perf.regions.bench_regions import BUCKET, tell

TRIP_MS = 200
BODY = bytes(1_000)
PLAIN, CREATE, REPLACE, DELETE, GET = "PUT", "PUT If-None-Match", "PUT If-Match", "DeleteObjects", "GET"
RATIO_MAX = 1.25
"""What counts as no more than a plain PUT in one cluster, or than another tree, given the noise of a median."""
SLACK_TRIPS = 0.25
"""The part of a round trip that is allowed for noise."""


def measure(store: S3Store, prefix: str, rounds: int) -> dict[str, float]:
    """Returns the median milliseconds of each kind of request."""
    samples = defaultdict[str, list[float]](list)
    for number in range(rounds):
        key = f"{prefix}/{number}"
        etag = store.put(f"{key}/old", BODY)["e_tag"]
        requests: dict[str, Callable[[], object]] = {
            PLAIN: partial(store.put, f"{key}/plain", BODY),
            CREATE: partial(store.put, f"{key}/new", BODY, mode="create"),
            REPLACE: partial(store.put, f"{key}/old", BODY, mode={"e_tag": etag}),
            DELETE: partial(store.delete, [f"{key}/plain"]),
        }
        for kind, request in requests.items():
            samples[kind].append(time_ms(request))
    return {kind: statistics.median(found) for kind, found in samples.items()}


def measure_alone(folder: Path, rounds: int) -> dict[str, float]:
    cluster = Cluster.up(folder, nodes=1, profile="auto")
    try:
        dwctl(folder, "bucket", "create", BUCKET)
        return measure(store_of(cluster.s3, BUCKET), "alone", rounds)
    finally:
        cluster.down()


def measure_trees(folder: Path, tree: Path, rounds: int) -> dict[tuple[str, str], tuple[float, float]]:
    """Returns the median milliseconds of this tree and of `tree`, by region and kind of unconditional request."""
    samples = defaultdict[tuple[str, str], tuple[list[float], list[float]]](lambda: ([], []))
    with federation(folder / "ours", nodes=1) as ours, federation(folder / "theirs", nodes=1, root=tree) as theirs:
        buckets = [(world, world.bucket(BUCKET)) for world in (ours, theirs)]
        for region in ("eu", "us"):
            stores = [world.store(region, bucket) for world, bucket in buckets]
            for number in range(rounds):
                for side in (1, 0) if number % 2 else (0, 1):  # the second meets the first one's replication
                    store, key = stores[side], f"{region}/{number}"
                    for kind, request in ((PLAIN, partial(store.put, key, BODY)), (GET, partial(read, store, key))):
                        samples[region, kind][side].append(time_ms(request))
    return {case: (statistics.median(own), statistics.median(other)) for case, (own, other) in samples.items()}


def read(store: S3Store, key: str) -> None:
    store.get(key).bytes()


def time_ms(request: Callable[[], object]) -> float:
    began = time.monotonic()
    request()
    return 1000 * (time.monotonic() - began)


def compare_trees(tree: Path, rounds: int) -> None:
    with tempfile.TemporaryDirectory(prefix="dwd-bench-") as scratch:
        medians = measure_trees(Path(scratch), tree, rounds)
    for (region, kind), (own, other) in medians.items():
        tell(
            f"region {region}, {kind}",
            f"{own:.2f} ms, {own / other:.2f} of {tree.name} ({other:.2f} ms)",
            f"{RATIO_MAX}",
        )
    sys.exit(1 if any(own > RATIO_MAX * other for own, other in medians.values()) else 0)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--quick", action="store_true", help="few requests: under two minutes")
    parser.add_argument("--against", type=Path, help="another tree of this project, such as release 1.5")
    options = parser.parse_args()
    rounds, is_missed = 10 if options.quick else 200, False
    if options.against:
        compare_trees(options.against.resolve(), 5 * rounds)
    with tempfile.TemporaryDirectory(prefix="dwd-bench-") as scratch:
        alone = measure_alone(Path(scratch) / "alone", 10 * rounds)
        for kind in (CREATE, REPLACE):
            ratio = alone[kind] / alone[PLAIN]
            tell(f"one cluster, {kind}", f"{alone[kind]:.1f} ms, {ratio:.2f} of a plain PUT", f"{RATIO_MAX}")
            is_missed |= ratio > RATIO_MAX
        with federation(Path(scratch) / "world", nodes=1) as world:
            world.bucket(BUCKET)
            near = {region: measure(world.store(region, BUCKET), f"near/{region}", rounds) for region in ("eu", "us")}
            world.dev("link", "delay", "eu", "us", str(TRIP_MS))
            for region, role, trips_max in (("eu", "deciding", 0), ("us", "other", 1)):
                for kind, ms in measure(world.store(region, BUCKET), region, rounds).items():
                    trips, aim = (ms - near[region][kind]) / TRIP_MS, trips_max if kind in {CREATE, REPLACE} else 0
                    found = f"{trips:+.2f} trips; without delay {near[region][kind] / alone[kind]:.2f} of alone"
                    tell(f"{role} region, {kind}", found, f"{aim} trips of {TRIP_MS} ms")
                    is_missed |= trips > aim + SLACK_TRIPS
    sys.exit(1 if is_missed else 0)


if __name__ == "__main__":
    main()

"""Measures conditional writes against plain ones: in one cluster, and in two regions over a long link.

Run it as `python -m perf.regions.bench_conditional`. The kinds of requests take turns, so that they meet the same load.
The exit status is 1 if an aim is missed.
"""

from __future__ import annotations

import argparse
import statistics
import sys
import tempfile
import time
from collections import defaultdict
from functools import partial
from pathlib import Path

from obstore.store import S3Store

from perf.harness.cluster import Cluster, dwctl
from perf.harness.federation import federation, store_of
from perf.regions.bench_regions import BUCKET, tell

TRIP_MS = 200
BODY = bytes(1_000)
PLAIN, CREATE, REPLACE, DELETE = "PUT", "PUT If-None-Match", "PUT If-Match", "DeleteObjects"
RATIO_MAX = 1.25
"""What counts as no more than a plain PUT in one cluster, given the noise of a median."""
SLACK_TRIPS = 0.25
"""The part of a round trip that is allowed for noise."""


def measure(store: S3Store, prefix: str, rounds: int) -> dict[str, float]:
    """Returns the median milliseconds of each kind of request."""
    samples = defaultdict[str, list[float]](list)
    for number in range(rounds):
        key = f"{prefix}/{number}"
        etag = store.put(f"{key}/old", BODY)["e_tag"]
        requests = {
            PLAIN: partial(store.put, f"{key}/plain", BODY),
            CREATE: partial(store.put, f"{key}/new", BODY, mode="create"),
            REPLACE: partial(store.put, f"{key}/old", BODY, mode={"e_tag": etag}),
            DELETE: partial(store.delete, [f"{key}/plain"]),
        }
        for kind, request in requests.items():
            began = time.monotonic()
            request()
            samples[kind].append(1000 * (time.monotonic() - began))
    return {kind: statistics.median(found) for kind, found in samples.items()}


def measure_alone(folder: Path, rounds: int) -> dict[str, float]:
    cluster = Cluster.up(folder, nodes=1, profile="auto")
    try:
        dwctl(folder, "bucket", "create", BUCKET)
        return measure(store_of(cluster.s3, BUCKET), "alone", rounds)
    finally:
        cluster.down()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--quick", action="store_true", help="few requests: under two minutes")
    rounds, is_missed = 10 if parser.parse_args().quick else 200, False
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

"""Measures `dwctl failover readiness --check` with many buckets, each with an inline object and one in blocks.

Run it as `python -m perf.regions.bench_readiness`. The times include the start of dwctl.
"""

import argparse
import os
import statistics
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import boto3

from perf.harness.aims import KIB
from perf.harness.federation import Federation, federation

CHECKS_MAX = 20
REPEATS = 5


def fill(world: Federation, buckets: int) -> None:
    s3, body = world.regions["eu"].s3, os.urandom(32 * KIB)
    client = boto3.client(
        "s3",
        endpoint_url=s3["endpoint"],
        region_name=s3["region"],
        aws_access_key_id=s3["access_key"],
        aws_secret_access_key=s3["secret_key"],
    )

    def fill_bucket(number: int) -> None:
        client.create_bucket(Bucket=(name := f"bench-{number:05}"))
        client.put_object(Bucket=name, Key="inline", Body=b"x")
        client.put_object(Bucket=name, Key="block", Body=body)

    with ThreadPoolExecutor(8) as pool:
        list(pool.map(fill_bucket, range(buckets)))
    world.bucket("last")


def time_check(world: Federation) -> tuple[float, bool]:
    """Returns the seconds that one check takes, and whether it calls us ready."""
    began = time.monotonic()
    report = world.dwctl("eu", "failover", "readiness", "eu", "--check", check=False)
    return time.monotonic() - began, bool(report.get("ready"))


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--buckets", type=int, default=1_000)
    buckets = parser.parse_args().buckets
    with tempfile.TemporaryDirectory() as root, federation(Path(root), nodes=1) as world:
        began = time.monotonic()
        fill(world, buckets)
        print(f"filled and replicated in {time.monotonic() - began:.0f} s")
        for number in range(1, CHECKS_MAX + 1):
            seconds, is_ready = time_check(world)
            print(f"check {number} of {buckets:,} new buckets: {seconds:.1f} s, {'ready' if is_ready else 'not ready'}")
            if is_ready:
                break
        times, answers = zip(*(time_check(world) for _ in range(REPEATS)), strict=True)
        print(f"later checks: median {statistics.median(times):.1f} s, at most {max(times):.1f} s")
    return 0 if all(answers) else 1


if __name__ == "__main__":
    sys.exit(main())

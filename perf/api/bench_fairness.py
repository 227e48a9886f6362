"""Whether 64 readers at once are served alike: median and 95th percentile of their downloads, from one node.

Part of `make perf`. Starts a cluster of six in a temporary directory (or takes the one of `--dir`) and ends it. The aim
is a 95th percentile of at most three medians: more means that some requests wait for many others.
"""

import argparse
import shutil
import sys
import tempfile
import time
from pathlib import Path

import boto3
from botocore.config import Config

from perf.harness import s3_load
from perf.harness.cluster import WITHOUT_NUMBER, Cluster
from perf.harness.report import size_name

MIB = 1024 * 1024
CELLS = ((MIB, 128), (16 * MIB, 32))
"""Sizes of objects, and how many of each are stored."""
READERS = 64
RATIO_MAX = 3.0


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--dir", type=Path, help="measure the running cluster of this directory")
    parser.add_argument("--seconds", type=float, default=15.0, help="of one size")
    options = parser.parse_args()
    if options.dir is not None:
        measure(Cluster.existing(options.dir), options.seconds)
        return
    folder = Path(tempfile.mkdtemp(prefix="dwd-fairness-"))
    try:
        cluster = Cluster.up(folder)
        try:
            measure(cluster, options.seconds)
        finally:
            cluster.down()
    finally:
        shutil.rmtree(folder, ignore_errors=True)


def measure(cluster: Cluster, seconds: float) -> None:
    s3 = cluster.s3
    bucket = f"fairness-{time.time_ns():x}"
    boto3.client(
        "s3",
        endpoint_url=s3["endpoint"],
        aws_access_key_id=s3["access_key"],
        aws_secret_access_key=s3["secret_key"],
        region_name=s3["region"],
        config=Config(s3={"addressing_style": "path"}),
    ).create_bucket(Bucket=bucket)
    for size, count in CELLS:
        cluster.load(bucket, "put", size, concurrency=8, seconds=120.0, count=count)
        cluster.forget_peak()
        result = cluster.load(
            bucket, "get", size, concurrency=READERS, seconds=seconds, count=WITHOUT_NUMBER, stored=count
        )
        report(cluster, size, result)


def report(cluster: Cluster, size: int, result: s3_load.Result) -> None:
    ordered = sorted(result.latencies)
    if not ordered:
        sys.exit(f"no download of {size_name(size)} succeeded: {result.errors[:1]}")
    median, late = ordered[len(ordered) // 2], ordered[int(len(ordered) * 0.95)]
    verdict = "fair" if late <= RATIO_MAX * median else "UNFAIR"
    sys.stdout.write(
        f"GET {size_name(size)} at {READERS}: {len(ordered) * size / MIB / result.seconds:.0f} MiB/s, "
        f"p50 {median * 1000:.0f} ms, p95 {late * 1000:.0f} ms ({late / median:.1f} x: {verdict}), "
        f"slowest {ordered[-1] * 1000:.0f} ms, {len(result.errors)} errors, "
        f"largest daemon {cluster.memory().peak_mib:.0f} MiB\n"
    )
    for error in sorted(set(result.errors))[:3]:
        sys.stdout.write(f"  {error}\n")
    sys.stdout.flush()


if __name__ == "__main__":
    main()

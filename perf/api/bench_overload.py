"""What a cluster still gets done when it is asked ten times as much as it can carry, and what memory it takes then.

Part of `make perf`. Three nodes serve objects of 4 KiB to 16, 32 and 64 clients at once: the best is the peak.
Then ten times as many clients come, who ask again as soon as they have an answer, a refusal too. Goodput, which is what
was stored or read, is to stay above 80 % of the peak. Refusals (`SlowDown`) are counted, not hidden.
"""

import argparse
import os
import shutil
import sys
import tempfile
from pathlib import Path

import boto3
from botocore.config import Config

from perf.harness.cluster import WITHOUT_NUMBER, Cluster

KIB = 1024
SIZE = 4 * KIB
STORED = 512
CARRIED = (16, 32, 64)
TIMES = 10
GOODPUT_MIN = 0.8


def measure(cluster: Cluster, seconds: float) -> bool:
    """Whether goodput held for both verbs."""
    s3 = cluster.s3
    boto3.client(
        "s3",
        endpoint_url=s3["endpoint"],
        aws_access_key_id=s3["access_key"],
        aws_secret_access_key=s3["secret_key"],
        region_name=s3["region"],
        config=Config(s3={"addressing_style": "path"}),
    ).create_bucket(Bucket="overload")
    cluster.load("overload", "put", SIZE, concurrency=16, seconds=60.0, count=STORED)
    held = True
    for verb in ("get", "put"):
        stored = STORED if verb == "get" else 0
        peak, best = 0.0, 0
        for concurrency in CARRIED:
            done = goodput(cluster, verb, concurrency, seconds, stored)
            if done > peak:
                peak, best = done, concurrency
        under = goodput(cluster, verb, TIMES * best, seconds, stored)
        held &= under >= GOODPUT_MIN * peak
        verdict = "kept" if under >= GOODPUT_MIN * peak else "MISSED"
        sys.stdout.write(f"{verb} at {TIMES}x: {under / peak:.0%} of the peak (aim {GOODPUT_MIN:.0%}: {verdict})\n")
    return held


def goodput(cluster: Cluster, verb: str, concurrency: int, seconds: float, stored: int) -> float:
    """Requests that succeeded, a second; says so."""
    cluster.forget_peak()
    result = cluster.load(
        "overload", verb, SIZE, concurrency=concurrency, seconds=seconds, count=WITHOUT_NUMBER, stored=stored
    )
    ordered = sorted(result.latencies)
    if not ordered:
        sys.exit(f"no {verb} succeeded: {result.errors[:1]}")
    rate = len(ordered) / result.seconds
    sys.stdout.write(
        f"{verb} 4 KiB, {concurrency:>4} clients: {rate:7.0f} a second, p50 {1000 * ordered[len(ordered) // 2]:.0f} ms,"
        f" p99 {1000 * ordered[len(ordered) * 99 // 100]:.0f} ms, {len(result.errors)} refused,"
        f" largest daemon {cluster.memory().peak_mib:.0f} MiB\n"
    )
    sys.stdout.flush()
    return rate


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seconds", type=float, default=10.0, help="of one step")
    seconds: float = parser.parse_args().seconds
    folder = Path(tempfile.mkdtemp(prefix="dwd-overload-"))
    try:
        cluster = Cluster.up(folder, nodes=3, profile="replica-3")
        try:
            held = measure(cluster, seconds)
        finally:
            cluster.down()
    finally:
        shutil.rmtree(folder, ignore_errors=True)
    sys.stdout.write(f"load average at the end {os.getloadavg()[0]:.1f}\n")
    return 0 if held else 1


if __name__ == "__main__":
    raise SystemExit(main())

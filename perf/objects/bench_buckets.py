"""What versioning and lifecycle rules cost the clients of a bucket, through S3.

    python -m perf.objects.bench_buckets

Versions: a cluster has a bucket that keeps versions and one that does not. Rounds of 4 KiB PUTs over the same keys, and
of listings, go to both in turn. The medians are compared.

Lifecycle: one node gets a million rows while it is stopped. Then a rule has to look at the tags of each, which is the
dearest pass that deletes nothing. One client writes and reads small objects before, during and after the pass.
"""

import argparse
import os
import statistics
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any
from urllib.request import urlopen

import apsw

from perf.harness.cluster import Cluster, dwctl
from perf.meta.bench_listing import BUCKET, PAGE, SCAN_SECONDS_A_MILLION, Figure, multiply
from tests.support.daemons.clients import client_at

SIZE = 4_096
LISTINGS = 20
"""In one round."""
DEARER_PERCENT = 10.0
"""The aim for versions, and for the p99 beside a pass."""
SECONDS_MAX = 900.0
LOOK_EVERY = 50
"""So many requests are timed between two looks at whether the pass is over."""


@contextmanager
def running(nodes: int) -> Iterator[tuple[Cluster, Any]]:
    """Yields a cluster and a client of its first node."""
    with tempfile.TemporaryDirectory(prefix="dwd-buckets-") as directory:
        cluster = Cluster.up(Path(directory), nodes=nodes, profile="auto")
        try:
            yield cluster, client_at(cluster.s3, cluster.s3["endpoint"])
        finally:
            cluster.down()


def compared(name: str, sides: tuple[str, str], before_ms: float, after_ms: float) -> Iterator[Figure]:
    yield Figure(name=f"{name}, {sides[0]}", value=before_ms, unit="ms")
    yield Figure(name=f"{name}, {sides[1]}", value=after_ms, unit="ms")
    yield Figure(name=f"{name}, more by", value=100 * (after_ms / before_ms - 1), unit="%", aim=DEARER_PERCENT)


def listing_ms(s3: Any, bucket: str) -> float:
    """Times a page without parsing it, which takes boto3 longer than the server takes to make it."""
    url, began = s3.generate_presigned_url("list_objects_v2", {"Bucket": bucket}), time.perf_counter()
    with urlopen(url, timeout=60) as answer:
        assert answer.read().count(b"<Key>") == PAGE
    return 1_000 * (time.perf_counter() - began)


def versions(nodes: int, rounds: int) -> Iterator[Figure]:
    buckets = ("plain", "versioned")
    taken: dict[str, dict[str, list[float]]] = defaultdict(lambda: defaultdict(list))
    with running(nodes) as (cluster, s3):
        for bucket in buckets:
            s3.create_bucket(Bucket=bucket)
        s3.put_bucket_versioning(Bucket="versioned", VersioningConfiguration={"Status": "Enabled"})
        for number in range(rounds):
            for bucket in reversed(buckets) if number % 2 else buckets:
                used = cluster.cpu_seconds()
                result = cluster.load(bucket, "put", SIZE, concurrency=16, seconds=SECONDS_MAX, count=PAGE)
                taken["1,000 PUTs at 16"][bucket].append(1_000 * result.seconds)
                taken["processor for 1,000 PUTs"][bucket].append(1_000 * (cluster.cpu_seconds() - used))
            for bucket in buckets * LISTINGS:
                taken["listing of 1,000 keys"][bucket].append(listing_ms(s3, bucket))
    for name, times in taken.items():
        yield from compared(name, buckets, *(statistics.median(times[bucket]) for bucket in buckets))


def requests_ms(s3: Any, seconds: float, over: Callable[[], bool] = lambda: False) -> list[float]:
    """Times PUTs and GETs in turn, for so many seconds or until `over`."""
    taken, ends = [], time.perf_counter() + seconds
    while time.perf_counter() < ends:
        for number in range(LOOK_EVERY):
            began = time.perf_counter()
            if number % 2:
                s3.get_object(Bucket="clients", Key="k")["Body"].read()
            else:
                s3.put_object(Bucket="clients", Key="k", Body=bytes(SIZE))
            taken.append(1_000 * (time.perf_counter() - began))
        if over():
            break
    return taken


def lifecycle(keys: int, quiet_seconds: float) -> Iterator[Figure]:
    with running(1) as (cluster, s3):
        folder = cluster.folder
        for bucket in (BUCKET, "clients"):
            s3.create_bucket(Bucket=bucket)
        s3.put_object(Bucket=BUCKET, Key="first", Body=b"-", Tagging="due=no")
        s3.put_object(Bucket=BUCKET, Key="last", Body=b"-", Tagging="due=yes")
        dwctl(folder, "dev", "stop", "n1", "--dir", str(folder))
        database = max(folder.glob("n1/data/groups/group-0000000000000001/gen-*/state.db"))  # the only shard
        multiply(database, keys)
        with closing(apsw.Connection(str(database))) as connection:
            connection.execute("DELETE FROM state_hash")  # the daemon makes it anew from the rows
        dwctl(folder, "dev", "start", "n1", "--dir", str(folder))
        dwctl(folder, "worker", "set", "meta.scan", "--pause")  # after a start it reads every row too
        dwctl(folder, "worker", "set", "objects.lifecycle", "--pause")
        due = {"Tag": {"Key": "due", "Value": "yes"}}
        rule = {"Status": "Enabled", "Filter": due, "Expiration": {"Date": "2020-01-01T00:00:00Z"}}
        s3.put_bucket_lifecycle_configuration(Bucket=BUCKET, LifecycleConfiguration={"Rules": [rule]})

        def over() -> bool:
            return not s3.list_objects_v2(Bucket=BUCKET, Prefix="last")["KeyCount"]

        alone = requests_ms(s3, quiet_seconds)
        dwctl(folder, "worker", "set", "objects.lifecycle", "--resume")
        began = time.perf_counter()
        beside = requests_ms(s3, SECONDS_MAX, over)
        seconds = (time.perf_counter() - began) * 1_000_000 / keys
        if not over():
            sys.exit(f"the pass did not reach the last key in {SECONDS_MAX:g} s")
        alone += requests_ms(s3, quiet_seconds)
    yield Figure(name="lifecycle judges a million objects in", value=seconds, unit="s", aim=SCAN_SECONDS_A_MILLION)
    p99 = (statistics.quantiles(taken, n=100, method="inclusive")[-1] for taken in (alone, beside))
    yield from compared("p99 of a client", ("alone", "beside the pass"), *p99)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--only", choices=("versions", "lifecycle"))
    parser.add_argument("--nodes", type=int, default=3, help="of the cluster that compares versions")
    parser.add_argument("--rounds", type=int, default=7, help="of PUTs and listings for each bucket")
    parser.add_argument("--keys", type=int, default=1_000_000, help="objects that the rule looks at")
    parser.add_argument("--seconds", type=float, default=10.0, help="of the client alone, before and after the pass")
    options = parser.parse_args()
    print(f"load average {os.getloadavg()[0]:.1f}", flush=True)
    parts = {"versions": versions(options.nodes, options.rounds), "lifecycle": lifecycle(options.keys, options.seconds)}
    for name in [options.only] if options.only else parts:
        for figure in parts[name]:
            print(figure, flush=True)


if __name__ == "__main__":
    main()

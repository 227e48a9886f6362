"""Measures the metadata that one object takes on each replica, for several kinds of object.

One real node gets the objects through S3, each kind in a bucket of its own. The figure is the growth of the pages that
the shard's database uses.
"""

import argparse
import hashlib
import os
import tempfile
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path
from typing import NamedTuple

import apsw

from dwd.base.ids import FIRST_SHARD_GROUP, hex_id
from perf.harness.aims import KIB, MIB
from perf.harness.cluster import Cluster


class Kind(NamedTuple):
    name: str
    size: int
    key_bytes: int = 50
    is_versioned: bool = False


KINDS = (
    Kind("100 bytes", 100),
    Kind("2,100 bytes", 2_100),
    Kind("8 KiB", 8 * KIB),
    Kind("16 KiB", 16 * KIB),
    Kind("64 KiB", 64 * KIB),
    Kind("1 MiB", MIB),
    Kind("512 KiB, versioned, key of 200 bytes", 512 * KIB, key_bytes=200, is_versioned=True),
    Kind("256 MiB", 256 * MIB),
)


def read_used_bytes(folder: Path) -> int:
    (path,) = folder.glob(f"**/group-{hex_id(FIRST_SHARD_GROUP)}/*/state.db")
    with closing(apsw.Connection(str(path), flags=apsw.SQLITE_OPEN_READONLY)) as database:
        used: int = (database.pragma("page_count") - database.pragma("freelist_count")) * database.pragma("page_size")
        return used


def measure(cluster: Cluster, bucket: str, kind: Kind, count: int) -> float:
    s3, body = cluster.client(), os.urandom(kind.size)
    s3.create_bucket(Bucket=bucket)
    if kind.is_versioned:
        s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})

    def put(number: int) -> None:
        key = hashlib.shake_128(str(number).encode()).hexdigest(kind.key_bytes // 2)
        s3.put_object(Bucket=bucket, Key=key, Body=body)

    put(-1)  # the bucket's own rows do not count
    before = read_used_bytes(cluster.folder)
    with ThreadPoolExecutor(4) as pool:
        list(pool.map(put, range(count)))
    return (read_used_bytes(cluster.folder) - before) / count


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--objects", type=int, default=2_000, help="the most objects of each kind")
    parser.add_argument("--mib", type=int, default=2_048, help="the most data of each kind")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="dwd-object-size-") as scratch:
        cluster = Cluster.up(Path(scratch), nodes=1, profile="auto")
        try:
            for number, kind in enumerate(KINDS):
                count = max(1, min(options.objects, options.mib * MIB // kind.size))
                size = measure(cluster, f"bucket-{number}", kind, count)
                print(f"{kind.name}: {size:,.0f} bytes an object, from {count:,} objects")
        finally:
            cluster.down()


if __name__ == "__main__":
    main()

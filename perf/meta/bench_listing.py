"""What it costs to list a large bucket, and to look for what its lifecycle rules want.

    python -m perf.meta.bench_listing --keys 10_000_000

Makes the database of one shard with so many objects in folders of a hundred, and asks it as a node does, without Raft
and S3 around it: pages of 1,000 from places all over the bucket, and one pass of lifecycle rules over all of it. The
database lies in a temporary directory: some 250 bytes a key.
"""

import argparse
import os
import random
import tempfile
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import apsw

from dwd.base.ids import Stamp, stamp_from_unix_ms
from dwd.meta.core.migrations.commands import SetVersion
from dwd.meta.core.shard.commands import AgedVersions, PutObject
from dwd.meta.core.shard.queries import ListObjects
from dwd.meta.core.versions import NEWEST
from tests.support.fakes.meta_group import EPOCH_MS, Group

BUCKET = "data"
FOLDER_KEYS = 100
PAGE = 1_000
PAGES = 500
PAGE_P99_MS, SCAN_SECONDS_A_MILLION = 50.0, 60.0
"""The aims."""
_CLONE = """
WITH RECURSIVE numbers(n) AS (SELECT 0 UNION ALL SELECT n + 1 FROM numbers WHERE n + 1 < ?1)
INSERT INTO objects SELECT bucket, CAST(printf('folder-%07d/file-%02d.jpg', n / ?2, n % ?2) AS BLOB), version, size,
    etag, modified, changed, headers, checksum, part_count, inline_id, blocks, manifest, inline_bytes, sealing
FROM model CROSS JOIN numbers
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class Figure:
    name: str
    value: float
    unit: str
    aim: float = 0.0

    def __str__(self) -> str:
        verdict = f"   <= {self.aim:g} {'kept' if self.value <= self.aim else 'MISSED'}" if self.aim else ""
        return f"{self.name:<52} {self.value:>12,.1f} {self.unit:<8}{verdict}"


def filled(directory: Path, keys: int) -> Group:
    """Copies of one row under other keys: no listing reads bytes."""
    group = Group(directory)
    for version in range(group.machine.version() + 1, NEWEST + 1):
        group.send(SetVersion(version=version))
    etag = "d41d8cd98f00b204e9800998ecf8427e"
    group.send(PutObject(bucket=BUCKET, key="first", bucket_epoch=1, size=1, etag=etag, inline=b"-"))
    path = group.machine.live.path
    group.close()
    multiply(path, keys)
    return Group(directory)


def clone(connection: apsw.Connection, keys: int) -> None:
    connection.execute("CREATE TEMP TABLE model AS SELECT * FROM objects WHERE key = CAST('first' AS BLOB)")
    connection.execute(_CLONE, (keys, FOLDER_KEYS))


def multiply(database: Path, keys: int) -> None:
    """Copies the row of the key "first" in a database that is closed. Without a journal each page is written once."""
    connection = apsw.Connection(str(database))
    connection.execute("PRAGMA journal_mode = off; PRAGMA synchronous = off").fetchall()
    clone(connection, keys)
    connection.execute("PRAGMA journal_mode = WAL").fetchall()
    connection.close()
    with database.open("rb") as written:
        os.fsync(written.fileno())  # or the disk would still be busy while times are taken


def pages(group: Group, keys: int, *, delimiter: str, in_folder: bool = False) -> Iterator[float]:
    """Milliseconds of each page, from places all over the bucket."""
    places = random.Random(7)
    for _ in range(PAGES):
        folder = f"folder-{places.randrange(keys // FOLDER_KEYS):07d}/"
        query = ListObjects(
            bucket=BUCKET,
            prefix=folder if in_folder else "",
            after="" if in_folder else folder,
            delimiter=delimiter,
            limit=PAGE,
        )
        began = time.perf_counter()
        answer = group.ask(query)
        yield 1_000 * (time.perf_counter() - began)
        assert answer.objects or answer.prefixes or folder.startswith(f"folder-{keys // FOLDER_KEYS - 1:07d}")


def scan_seconds(group: Group, keys: int) -> float:
    """One pass of rules for which nothing is old enough."""
    began, key, scanned = time.perf_counter(), "", 0
    while True:
        query = AgedVersions(
            bucket=BUCKET,
            prefix="",
            before=stamp_from_unix_ms(EPOCH_MS - 1),
            kept=False,
            after_key=key,
            after_stamp=Stamp(0),
            limit=PAGE,
        )
        answer = group.ask(query)
        scanned += answer.scanned
        if not answer.more:
            break
        key = answer.next_key
    assert scanned >= keys, (scanned, keys)
    return time.perf_counter() - began


def figures(group: Group, keys: int) -> Iterator[Figure]:
    for name, delimiter, in_folder in (
        ("page of 1,000 keys", "", False),
        ("page of 1,000 folders (delimiter)", "/", False),
        ("one folder of 100 keys (prefix and delimiter)", "/", True),
    ):
        taken = sorted(pages(group, keys, delimiter=delimiter, in_folder=in_folder))
        yield Figure(name=f"{name}, p50", value=taken[len(taken) // 2], unit="ms")
        yield Figure(name=f"{name}, p99", value=taken[len(taken) * 99 // 100], unit="ms", aim=PAGE_P99_MS)
    yield Figure(
        name="lifecycle looks at a million objects in",
        value=scan_seconds(group, keys) * 1_000_000 / keys,
        unit="s",
        aim=SCAN_SECONDS_A_MILLION,
    )


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--keys", type=int, default=1_000_000, help="objects in the bucket")
    keys: int = parser.parse_args().keys
    if keys < FOLDER_KEYS:
        parser.error(f"--keys: at least {FOLDER_KEYS}")
    with tempfile.TemporaryDirectory(prefix="dwd-listing-") as directory:
        began = time.perf_counter()
        group = filled(Path(directory), keys)
        print(f"{keys:,} objects made in {time.perf_counter() - began:.0f} s; load average {os.getloadavg()[0]:.1f}")
        for figure in figures(group, keys):
            print(figure, flush=True)
        group.close()
    return 0


if __name__ == "__main__":
    raise SystemExit(main())

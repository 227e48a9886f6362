"""Seeded stores on small real disks, in which one owner churns and a neighbour takes space.

`status` must be right about free space, no useless entry may go, and a quiet owner must keep its entries. The undo of
each alert must return everything, or fail if the trash has given way.
"""

import json
import os
import random  # noqa: TID251 - seeded
import re
import shlex
import shutil
import subprocess
import zlib
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any

import pytest
from botocore.exceptions import ClientError

from dwd.base.exits import Exit
from dwd.base.limits import disk_reserve_bytes
from dwd.base.units import KIB, MIB
from tests.support.daemons.clients import client_at
from tests.support.daemons.harness import Cluster, until

pytestmark = [pytest.mark.campaign, pytest.mark.skipif(os.geteuid() != 0, reason="only root can mount disks")]

FIRST, _, LAST = os.environ.get("TRASH_SEEDS", "0-1").partition("-")
DEVICE_BYTES, METADATA_BYTES = 192 * MIB, 512 * MIB
ACCIDENT_FILES, RENAMED_FILES, RESIDENT_FILES = 24, 6, 100
NOTE_FILES, NOTE_BYTES = 160, 15 * KIB
FILL_BYTES = 2 * MIB
WRITE_SECONDS = 180.0


class Site:
    def __init__(self, root: Path, stack: ExitStack, nodes: int, seed: int) -> None:
        self.rng, self.cluster = random.Random(f"{nodes} {seed}"), Cluster(root, nodes)
        for name in (f"n{number + 1}" for number in range(nodes)):
            for path, size in ((self.cluster.data(name), METADATA_BYTES), (self.cluster.device(name), DEVICE_BYTES)):
                path.mkdir(parents=True)
                subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={size},mode=700", "tmpfs", path], check=True)
                stack.callback(subprocess.run, ["umount", "--lazy", path], check=True)
        self.cluster.options = ("--devices", "1", "--shards", str(self.rng.choice((1, 2))))
        stack.callback(self.cluster.down)
        self.cluster.up()
        self.ask("wait", "cluster=healthy", "layout=ready", "--timeout", "120s")
        self.capacity = until("the capacity is known", lambda: self.ask("status")["usable_capacity"])["free_bytes"]
        self.pool = stack.enter_context(ThreadPoolExecutor(10))
        self.emptied: dict[str, dict[str, int]] = {}
        """The checksums of what each bucket held just before it was emptied."""

    def ask(self, *arguments: str) -> Any:
        return self.cluster.dwctl(*arguments).exits(0, *([1, 3] if arguments == ("status",) else [])).json

    def connect(self) -> Any:
        settings = self.cluster.document["s3"]
        return client_at(settings, settings["endpoint"], read_seconds=60.0)

    def create_bucket(self, name: str, owner: str, *options: str) -> None:
        self.cluster.dwctl("user", "create", owner)
        self.ask("bucket", "create", name, "--owner", owner, *options)

    def count_entries(self) -> Counter[str]:
        rows = self.ask("trash", "list")["buckets"]
        return Counter({row["bucket"]: int(row["entries"]) for row in rows})

    def measure_used(self) -> int:
        """Returns the bytes on the devices that are not dead. Unlike the trash's size, they are no estimate."""
        return sum(int(row["used_bytes"]) for row in self.ask("status")["devices"])

    def list_alerts(self, rule: str) -> list[Any]:
        return [alert for alert in self.ask("alert", "list")["alerts"] if alert["rule"] == rule]

    def wait_for_rounds(self, worker: str) -> None:
        def count_runs() -> int:
            return min(int(row["runs"]) for row in self.ask("worker", "list")["workers"] if row["name"] == worker)

        runs = count_runs()
        until(f"{worker} has run", lambda: count_runs() > runs + 1)

    def read_settled_free_bytes(self) -> int:
        """Waits until dropped entries are collected. Until then, they are neither trash nor free."""
        until("all is collected", lambda: self.ask("status")["redundancy"]["gc_pending"] == 0, seconds=WRITE_SECONDS)
        self.wait_for_rounds("trash.space")
        return int(self.ask("status")["usable_capacity"]["free_bytes"])

    def draw_large(self) -> bytes:
        noise, zeros = self.rng.randbytes(self.rng.randint(2 * MIB, 6 * MIB)), bytes(4 * MIB)
        return self.rng.choice((noise, zeros + noise, noise[: 4 * MIB] + zeros))


def put(s3: Any, bucket: str, key: str, body: bytes) -> None:
    """Repeats a refused write, as clients do. A refusal that lasts fails the test."""

    def attempt() -> bool:
        with suppress(ClientError):
            return bool(s3.put_object(Bucket=bucket, Key=key, Body=body))
        return False

    until(f"{bucket}/{key} is accepted", attempt, seconds=WRITE_SECONDS)


def rename(s3: Any, bucket: str, key: str) -> str:
    s3.copy_object(Bucket=bucket, Key=f"{key}.new", CopySource=f"{bucket}/{key}")
    s3.delete_object(Bucket=bucket, Key=key)
    return f"{key}.new"


def read_checksums(site: Site, s3: Any, bucket: str) -> dict[str, int]:
    keys = [row["Key"] for row in s3.list_objects_v2(Bucket=bucket).get("Contents", ())]
    bodies = site.pool.map(lambda key: s3.get_object(Bucket=bucket, Key=key)["Body"].read(), keys)
    return dict(zip(keys, map(zlib.crc32, bodies), strict=True))


def empty_bucket(site: Site, s3: Any, bucket: str) -> None:
    """Deletes all objects, in one request or in many, once they have been counted."""
    site.emptied[bucket] = files = read_checksums(site, s3, bucket)
    site.wait_for_rounds("trash.emptied")
    if site.rng.random() < 0.5:
        assert not s3.delete_objects(Bucket=bucket, Delete={"Objects": [{"Key": key} for key in files]}).get("Errors")
    else:
        list(site.pool.map(lambda key: s3.delete_object(Bucket=bucket, Key=key), files))


def have_accident(site: Site, s3: Any) -> None:
    """Fills and empties the bucket of a quiet owner."""
    site.create_bucket("quiet", "quiet")
    is_versioned = site.rng.random() < 0.5
    if is_versioned:
        s3.put_bucket_versioning(Bucket="quiet", VersioningConfiguration={"Status": "Enabled"})
    files = {f"file{n}": site.rng.randbytes(site.rng.choice((1, 20, 100)) * KIB) for n in range(ACCIDENT_FILES)}
    list(site.pool.map(lambda key: put(s3, "quiet", key, files[key]), files))
    if is_versioned:  # a marker keeps nothing in the trash
        version = s3.put_object(Bucket="quiet", Key="draft", Body=site.rng.randbytes(100 * KIB))["VersionId"]
        s3.delete_object(Bucket="quiet", Key="draft", VersionId=version)
    empty_bucket(site, s3, "quiet")
    if not is_versioned:
        s3.delete_bucket(Bucket="quiet")


def squeeze_metadata(site: Site, s3: Any, path: Path) -> int:
    """Deletes files that lie in rows, and keeps the metadata disk nearly full until some go. Returns how many stay."""
    site.create_bucket("notes", "writer")
    bodies = {str(number): site.rng.randbytes(NOTE_BYTES) for number in range(NOTE_FILES)}
    list(site.pool.map(lambda note: put(s3, "notes", *note), bodies.items()))
    empty_bucket(site, s3, "notes")
    with (path / "neighbour").open("wb") as file:

        def has_given_way() -> bool:
            surplus = shutil.disk_usage(path).free - disk_reserve_bytes(METADATA_BYTES) - 200 * KIB
            size = os.fstat(file.fileno()).st_size + surplus
            file.truncate(size)
            os.posix_fallocate(file.fileno(), 0, size)
            return site.count_entries()["notes"] < NOTE_FILES

        until("the metadata disk takes entries", has_given_way)
    (path / "neighbour").unlink()
    site.wait_for_rounds("trash.space")  # a step may have begun before
    return site.count_entries()["notes"]


def leave_useless_entries(site: Site, s3: Any) -> None:
    """Makes entries that hold no space on the devices: those of renamed files, and of files inside their rows."""
    site.create_bucket("moved", "mover")
    for number in range(RENAMED_FILES):
        put(s3, "moved", str(number), site.rng.randbytes(site.rng.choice((KIB, 200 * KIB, 1_500 * KIB))))
        rename(s3, "moved", str(number))


def churn(site: Site, s3: Any, bucket: str, target_bytes: float) -> None:
    """Writes, copies, renames and deletes, and keeps a few files besides some that it never touches."""
    list(site.pool.map(lambda number: put(s3, bucket, str(number), b"stays"), range(RESIDENT_FILES)))
    rng, written = site.rng, 0
    while written < target_bytes:
        is_small, prefix = rng.random() < 0.2, rng.randbytes(4).hex()
        bodies = [rng.randbytes(rng.randint(20, 300) * KIB) for _ in range(24)] if is_small else [site.draw_large()]
        files = {f"{prefix}/{number}": body for number, body in enumerate(bodies)}
        list(site.pool.map(lambda file: put(s3, bucket, *file), files.items()))
        written += sum(len(body.strip(b"\0")) for body in bodies)
        for key in files:
            keys = [rename(s3, bucket, key) if rng.random() < 0.2 else key]
            if rng.random() < 0.2:
                keys.append(f"{key}.copy")
                s3.copy_object(Bucket=bucket, Key=keys[1], CopySource=f"{bucket}/{keys[0]}")
            for doomed in keys[rng.random() < (0.3 if is_small else 0.05) :]:
                s3.delete_object(Bucket=bucket, Key=doomed)


def take_space(site: Site, path: Path, size: int) -> None:
    """Plays another program, whose file stays until the trash has looked at the disk."""
    with (path / "neighbour").open("wb") as file:
        os.posix_fallocate(file.fileno(), 0, size)
    site.wait_for_rounds("trash.space")
    (path / "neighbour").unlink()


def undo_each_alert(site: Site, s3: Any) -> set[str]:
    """Runs the command of every BucketEmptied. Returns the buckets whose undo failed, as it must if a file is lost."""

    def list_commands() -> dict[str, list[str]] | None:
        commands = {
            words[3]: words[1:] for row in site.list_alerts("BucketEmptied") if (words := shlex.split(row["command"]))
        }
        return commands if commands.keys() >= site.emptied.keys() else None

    commands, failed = until("each accident is reported", list_commands), set()
    assert commands.keys() == site.emptied.keys()
    for bucket, command in commands.items():
        result = site.cluster.dwctl(*command, "--yes")
        exists = any(row["Name"] == bucket for row in s3.list_buckets()["Buckets"])
        wanted, returned = site.emptied[bucket], read_checksums(site, s3, bucket) if exists else {}
        lost = {key for key in wanted if returned.get(key) != wanted[key]}
        print(f"{command}: {len(lost)} of {len(wanted)} files are lost; exit {result.code}")  # noqa: T201
        entries = map(json.loads, site.cluster.dwctl("trash", "list", bucket).exits(0, Exit.NOT_FOUND).out.splitlines())
        assert not lost & {entry["key"] for entry in entries}, "the trash had these"
        if lost or result.code:
            assert result.code, f"the undo hides that {lost} are lost"
            assert re.search(r"trash\.(incomplete|no_match)|no_such_bucket", result.out + result.err), result
            # The alert may also count earlier deletions, which the trash has dropped.
            events = site.cluster.dwctl("events", "--kind", "bucket.trash_evicted").good().out
            assert f"bucket {bucket} dropped" in events, "the undo failed although the trash had everything"
            failed.add(bucket)
    return failed


def check_free_space(site: Site, s3: Any, churners: list[str]) -> None:
    """Writes nine tenths of what `status` calls free. Without the trash, no more than another fifth may be free."""
    promised, body = site.read_settled_free_bytes(), site.rng.randbytes(FILL_BYTES)
    site.create_bucket("fill", "filler")
    count = int(0.9 * promised) // FILL_BYTES
    for number in range(count):
        put(s3, "fill", str(number), body)
    for purge in site.pool.map(lambda bucket: site.cluster.dwctl("trash", "purge", bucket, "--yes"), churners):
        purge.exits(0, 3)  # eviction may have left nothing
    left = site.read_settled_free_bytes()
    print(f"MiB: {promised // MIB} promised, {count * FILL_BYTES // MIB} written, {left // MIB} left")  # noqa: T201
    assert count * FILL_BYTES + left <= 1.1 * promised


@pytest.fixture
def stack() -> Iterator[ExitStack]:
    with ExitStack() as opened:
        yield opened


@pytest.mark.parametrize("nodes", [1, 3])
@pytest.mark.parametrize("seed", range(int(FIRST), int(LAST or FIRST) + 1))
def test_trash_gives_way_fairly_and_only_where_it_helps(
    tmp_path: Path, stack: ExitStack, seed: int, nodes: int
) -> None:
    site = Site(tmp_path / "cluster", stack, nodes, seed)
    rng, s3, victim = site.rng, site.connect(), site.rng.choice(site.cluster.names)
    leave_useless_entries(site, s3)
    have_accident(site, s3)
    kept = site.count_entries()
    kept["notes"] = squeeze_metadata(site, s3, site.cluster.data(victim))
    assert kept["notes"] > NOTE_FILES / 4, "far more rows were dropped than was needed"

    buckets, device = [f"busy{number}" for number in range(rng.randint(1, 2))], site.cluster.device(victim)
    site.create_bucket("scratch", "ann")
    churn(site, s3, "scratch", 0.3 * site.capacity)
    empty_bucket(site, s3, "scratch")
    s3.delete_bucket(Bucket="scratch")
    for bucket in buckets:
        site.create_bucket(bucket, rng.choice(("ann", "bob")), *rng.choice(((), ("--compression", "zstd"))))
        churn(site, s3, bucket, 0.8 * site.capacity / len(buckets))
    take_space(site, device, int(rng.uniform(0.1, 0.5) * shutil.disk_usage(device).free) + 1)
    entries = site.count_entries()
    assert {bucket: entries[bucket] for bucket in kept} == kept
    assert entries["scratch"], "the deleted bucket lost more than its share"
    assert site.measure_used() > 0.4 * nodes * DEVICE_BYTES, "far more was dropped than needed"

    churners = [*buckets, "scratch"]
    alerts = until("the loss is reported", lambda: site.list_alerts("TrashShrinking"))
    assert all(any(name in alert["summary"] for name in (*churners, "notes")) for alert in alerts)
    empty_bucket(site, s3, buckets[0])
    assert "quiet" not in undo_each_alert(site, s3)

    check_free_space(site, s3, churners)
    assert site.count_entries()["moved"] == kept["moved"]

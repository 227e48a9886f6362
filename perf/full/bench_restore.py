"""How evenly a restore spreads over six nodes, what it costs, how its memory grows, and how well it is projected.

The repository is written without a cluster, into a directory that all nodes read. It has one bucket of small objects
with hashes as keys, half of 4 KiB in their rows and half of 20 KiB in blocks, and one of 16 MiB objects. A new cluster
restores each bucket and reads it back. Processor time is that of a daemon and its child processes, less what they use
when idle. `--against` also restores the same repository with the code of another checkout.

`--grow 10` measures peak memory instead, on two nodes: with `--objects` of 256 bytes, and with ten times as many.
"""

import argparse
import asyncio
import os
import re
import signal
import sys
import tempfile
import time
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from itertools import islice
from pathlib import Path

from dwd.base.checksum import crc32c
from dwd.base.json_form import to_json
from dwd.base.limits import BLOCK_BYTES
from dwd.base.policy import AUTO, Policy
from dwd.base.quantities import parse_exact_seconds
from dwd.base.units import KIB, MIB
from dwd.base.versions import NULL_VERSION
from dwd.features.backup.core.saved import SavedBlock, SavedVersion, Scope, VersionName
from dwd.features.backup.core.saved_control import SavedBucket, SavedControl
from dwd.features.backup.repository.writer import open_writer
from dwd.meta.core.shard.replication.rows import Content
from perf.full.bench_repository import CHECKPOINT_ROWS, CLUSTER, IDENTITY, SCANNED_AT_ONCE, key_of, open_at, stamp_of
from perf.harness.aim_table import show_table
from perf.harness.aims import judged
from perf.harness.cluster import cpu_seconds, families
from perf.harness.full_store import FullStore, open_full_store

NODES = 6
SHARE_MAX, COST_MAX, GROWTH_MAX, ERROR_MAX = 0.25, 1.2, 1.5, 2.0
INLINE_BYTES, SMALL_BYTES, LARGE_BYTES, TINY_BYTES = 4 * KIB, 20 * KIB, 16 * MIB, 256
IDLE_SECONDS = 3.0
SAMPLE = "20%"
_PROJECTED = re.compile(r"projected time: about (.+?) on ")


@dataclass(frozen=True, slots=True)
class Bucket:
    """Objects take their sizes in turn. Those up to INLINE_BYTES lie in their rows."""

    name: str
    objects: int
    sizes: tuple[int, ...]


@dataclass(frozen=True, slots=True)
class Restore:
    seconds: float
    cpu_by_node: Sequence[float]


def make_versions(bucket: Bucket, first: int) -> Iterator[tuple[SavedVersion, list[tuple[bytes, bytes]]]]:
    """Yields the versions in the order of their keys, each with its blobs. `first` makes the blobs' names unique."""
    for number, key in enumerate(sorted(map(key_of, range(bucket.objects))), first):
        body = os.urandom(bucket.sizes[number % len(bucket.sizes)])
        content = Content(size=len(body), etag=key[-32:], modified=stamp_of(0))
        version = SavedVersion(name=VersionName(bucket=bucket.name, key=key, version=NULL_VERSION), content=content)
        if len(body) <= INLINE_BYTES:
            yield replace(version, inline=body), []
            continue
        starts = range(0, len(body), BLOCK_BYTES)
        blobs = [(number.to_bytes(20) + start.to_bytes(8), body[start : start + BLOCK_BYTES]) for start in starts]
        blocks = (
            SavedBlock(blob=blob, length=len(data), crc32c=crc32c(data), within=start)
            for start, (blob, data) in zip(starts, blobs, strict=True)
        )
        yield replace(version, blocks=tuple(blocks)), blobs


async def write_repository(folder: Path, buckets: Iterable[Bucket]) -> None:
    writer = await open_writer(await open_at(folder), CLUSTER)
    draft, count, saved = writer.draft(""), 0, []
    for bucket in sorted(buckets, key=lambda bucket: bucket.name):
        saved.append(SavedBucket(name=bucket.name, owner="admin", created=stamp_of(0), policy=Policy(profile=AUTO)))
        versions = make_versions(bucket, count)
        while batch := list(islice(versions, 1 if LARGE_BYTES in bucket.sizes else SCANNED_AT_ONCE)):
            await writer.blobs.put_many([blob for _, blobs in batch for blob in blobs])
            await draft.add([version for version, _ in batch])
            if (count := count + len(batch)) % CHECKPOINT_ROWS < len(batch):
                await draft.save()
    tree, control = await draft.save(), to_json(SavedControl(buckets=tuple(saved)))
    await writer.commit(tree, policy="all", scope=Scope(), hold=1, cut=stamp_of(1), positions={}, control=control)


@contextmanager
def open_repository(buckets: Iterable[Bucket]) -> Iterator[Path]:
    """Yields a folder with the repository `vault` and its identity file `key`."""
    with tempfile.TemporaryDirectory(prefix="dwd-restore-") as scratch:
        asyncio.run(write_repository(folder := Path(scratch), buckets))
        (folder / "key").touch(0o600)
        (folder / "key").write_text(IDENTITY.text())
        yield folder


@contextmanager
def open_cluster(folder: Path, nodes: int, tree: Path | None = None) -> Iterator[FullStore]:
    """Starts an empty cluster that has attached the repository."""
    with open_full_store(nodes=nodes, profile="auto", tree=tree) as store:
        store.keep_scrubs_away()
        store.dwctl("backup", "repo", "attach", "vault", str(folder / "vault"), "--identity", str(folder / "key"))
        yield store


def restore(store: FullStore, bucket: Bucket, *options: str) -> float:
    """Restores and checks a bucket. Returns the seconds from the start of its job to the end."""
    record = store.dwctl("restore", "vault", "--bucket", bucket.name, *options, "--yes")["restore"]
    proof = record["proof"]
    if proof["proven"] != bucket.objects or proof["restored_root"] != proof["saved_root"]:
        sys.exit(f"bucket {bucket.name} was not restored: {proof}")
    return float(record["ended_unix_ms"] - record["started_unix_ms"]) / 1000


def measure_restore(store: FullStore, bucket: Bucket) -> Restore:
    def read_cpu() -> list[float]:
        return [sum(map(cpu_seconds, family)) for family in families(store.cluster.pids)]

    at_rest = read_cpu()
    time.sleep(IDLE_SECONDS)
    before, began = read_cpu(), time.monotonic()
    seconds = restore(store, bucket)
    after, idle_spans = read_cpu(), (time.monotonic() - began) / IDLE_SECONDS
    spent = [end - start - idle_spans * (start - rest) for rest, start, end in zip(at_rest, before, after, strict=True)]
    print(f"{store.cluster.name}, {bucket.name}: {seconds:.1f} s; CPU s:", *(f"{cpu:.1f}" for cpu in spent), flush=True)
    return Restore(seconds, spent)


def read_projection(store: FullStore, bucket: Bucket) -> float:
    plan = store.dwctl("restore", "vault", "--bucket", bucket.name, "--dry-run")
    if (match := _PROJECTED.search(str(plan))) is None:
        sys.exit(f"the plan has no projection: {plan}")
    return float(parse_exact_seconds(match[1]))


def judge_projection(projected: float, actual: float) -> str:
    ratio = projected / actual
    return f"{ratio:.2f} ({1 / ERROR_MAX:g} to {ERROR_MAX:g})" + ("" if 1 / ERROR_MAX <= ratio <= ERROR_MAX else "!")


def show_spread(small: Bucket, large: Bucket, against: Path | None) -> bool:
    """Prints the shares, costs and projections, and returns whether one misses its aim."""
    buckets, other = (small, large), list[Restore]()
    with open_repository(buckets) as folder:
        with open_cluster(folder, NODES) as store:
            nominal = [read_projection(store, bucket) for bucket in buckets]
            ours = [measure_restore(store, small)]
            after_small = read_projection(store, large)
            ours.append(measure_restore(store, large))
            drill = store.dwctl("drill", "run", "full-restore", "--sample", SAMPLE, "--force", "--yes", check=False)
            report = store.dwctl("drill", "report", drill["job"])
        if against:
            with open_cluster(folder, NODES, against) as store:
                other = [measure_restore(store, bucket) for bucket in buckets]
    if not report["whole_store"]:
        sys.exit(f"the drill has no projection: {report['failures']}")
    shares = (judged(max(run.cpu_by_node) / sum(run.cpu_by_node), most=SHARE_MAX) for run in ours)
    rows = [("busiest node's share of the CPU time", *shares)]
    if other:
        costs = (sum(new.cpu_by_node) / sum(old.cpu_by_node) for new, old in zip(ours, other, strict=True))
        rows += [
            ("  with the other tree", *(f"{max(run.cpu_by_node) / sum(run.cpu_by_node):.2f}" for run in other)),
            ("CPU time over the other tree's", *(judged(cost, most=COST_MAX) for cost in costs)),
        ]
    seconds = [run.seconds for run in ours]
    rows += [
        ("projected over actual time: first plan", *map(judge_projection, nominal, seconds, strict=True)),
        ("  plan after the restore of the small objects", "", judge_projection(after_small, seconds[1])),
        (
            f"  drill of a {SAMPLE} sample, both buckets",
            judge_projection(report["whole_store"]["seconds"], sum(seconds)),
        ),
    ]
    heads = ("", f"{small.objects:,} small objects", f"{large.objects:,} of 16 MiB")
    return show_table(f"A restore on {NODES} nodes", heads, rows)


def show_growth(objects: int, factor: int) -> bool:
    """Prints the peak memory of restores of two sizes, and returns whether it misses the aim."""
    buckets, peaks = [Bucket("tiny", count, (TINY_BYTES,)) for count in (objects, factor * objects)], []
    for bucket in buckets:
        with open_repository([bucket]) as folder, open_cluster(folder, 2) as store:
            store.cluster.forget_peak()
            seconds = restore(store, bucket)
            peaks.append(store.cluster.memory().peak_mib)
        print(f"{bucket.objects:,} objects: {seconds:.1f} s, {peaks[-1]:.0f} MiB", flush=True)
    row = (
        "larger node, all processes",
        *(f"{peak:.0f}" for peak in peaks),
        judged(peaks[1] / peaks[0], most=GROWTH_MAX),
    )
    return show_table("Peak memory, MiB", ("", *(f"{bucket.objects:,} objects" for bucket in buckets), "ratio"), [row])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--objects", type=int, default=60_000, help="how many small objects")
    parser.add_argument("--large", type=int, default=128, help="how many objects of 16 MiB")
    parser.add_argument("--against", type=Path, help="a checkout whose restores run on one node, such as release 1.4")
    parser.add_argument("--grow", type=int, default=0, help="compare `--objects` with this many times as many")
    options = parser.parse_args()
    if min(options.objects, options.large) < 1:
        parser.error("--objects and --large must be at least 1")
    if options.grow and (options.grow < 2 or options.against):
        parser.error("--grow takes a factor of at least 2, and not --against")
    os.environ["AWS_EC2_METADATA_DISABLED"] = "true"
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))  # so that the daemons are stopped
    if options.grow:
        sys.exit(show_growth(options.objects, options.grow))
    small = Bucket("small", options.objects, (INLINE_BYTES, SMALL_BYTES))
    sys.exit(
        show_spread(
            small, Bucket("large", options.large, (LARGE_BYTES,)), options.against and options.against.resolve()
        )
    )


if __name__ == "__main__":
    main()

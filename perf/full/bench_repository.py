"""How a backup repository grows, and how much memory its operations take. It runs without a cluster.

Keys are hashes, and bodies are random. The first table has the bytes that incremental backups write, each adding 1 % of
new objects. The second has the peak memory of each operation, in a process of its own, at two sizes. There, half of
the objects are inline and half have a block. Where restic is installed, it backs up the same objects as files.
"""

import argparse
import asyncio
import hashlib
import multiprocessing
import os
import random
import re
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterable, Sequence
from contextlib import suppress
from pathlib import Path

from dwd.base.checksum import crc32c
from dwd.base.ids import Stamp, stamp_from_unix_ms
from dwd.base.units import DAY_MS, KIB
from dwd.features.backup.core.saved import SavedBlock, SavedChange, SavedVersion, Scope, VersionName
from dwd.features.backup.maintenance.repo_scan import RepoScan, batches
from dwd.features.backup.repository.chain import replace_with_stub
from dwd.features.backup.repository.identities import Identity
from dwd.features.backup.repository.index_files import IndexFiles
from dwd.features.backup.repository.reader import Reader
from dwd.features.backup.repository.repack import repack_tree
from dwd.features.backup.repository.repository import Repository, create_repository, open_repository
from dwd.features.backup.repository.targets.directory import DirectoryTarget
from dwd.features.backup.repository.writer import open_writer
from dwd.meta.core.shard.replication.rows import Content
from perf.harness.aim_table import show_table
from perf.harness.aims import judged

WRITTEN_MAX, GROWTH_MAX = 3.0, 1.5
IDENTITY, CLUSTER = Identity(secret=bytes(32)), "c" * 32
SCANNED_AT_ONCE, CHECKPOINT_ROWS = 256, 50_000
MEMORY_OBJECT_BYTES = 256
RESTIC_COMMANDS = {
    "full backup": ("backup", "files"),
    "incremental backup": ("backup", "files"),
    "verify": ("check", "--read-data"),
    "read everything": ("dump", "latest", "/"),
    "prune": ("forget", "--keep-last", "1", "--prune"),
}


def key_of(number: int) -> str:
    name = hashlib.sha256(b"%d" % number).hexdigest()[:32]
    return f"{name[:2]}/{name}"


def body_of(number: int, size: int) -> bytes:
    return random.Random(number).randbytes(size)


def stamp_of(day: int) -> Stamp:
    return stamp_from_unix_ms((20_000 + day) * DAY_MS)


def make_version(number: int, body: bytes, *, has_block: bool) -> SavedVersion:
    name = VersionName(bucket="data", key=key_of(number), version=0)
    content = Content(size=len(body), etag=hashlib.sha256(body).hexdigest()[:32], modified=Stamp(stamp_of(0) + number))
    if not has_block:
        return SavedVersion(name=name, content=content, inline=body)
    blob = content.modified.to_bytes(8) + hashlib.sha256(body).digest()[:20]
    return SavedVersion(
        name=name, content=content, blocks=(SavedBlock(blob=blob, length=len(body), crc32c=crc32c(body)),)
    )


async def open_at(folder: Path) -> Repository:
    target, scratch = DirectoryTarget(folder / "vault"), folder / "scratch"
    if (folder / "vault").exists():
        return await open_repository(target, IDENTITY, scratch=scratch)
    recipients = [IDENTITY.recipient]
    return await create_repository(target, cluster=CLUSTER, recipients=recipients, scratch=scratch)


async def back_up(folder: Path, numbers: Iterable[int], size: int, day: int, *, with_blocks: bool) -> None:
    """Adds the objects in one backup, which is full on day 0. A full backup needs them in the order of their keys."""

    async def spend(_size: int) -> None:
        """Does not pace."""

    repository = await open_at(folder)
    writer = await open_writer(repository, CLUSTER)
    draft = writer.draft((await Reader(repository).manifest(f"b{day}")).tree if day else "")
    waiting, unsaved = iter(numbers), 0
    while bodies := {n: body_of(n, size) for _, n in zip(range(SCANNED_AT_ONCE), waiting, strict=False)}:
        versions = {n: make_version(n, body, has_block=with_blocks and n % 2 == 1) for n, body in bodies.items()}
        blobs = {block.blob: bodies[n] for n, version in versions.items() for block in version.blocks}
        await writer.blobs.put_many([(blob, blobs[blob]) for blob in await writer.blobs.find_missing(blobs)])
        if day:
            await draft.apply([SavedChange(stamp=stamp_of(day), name=one.name, after=one) for one in versions.values()])
        else:
            await draft.add(list(versions.values()))
        if (unsaved := unsaved + len(versions)) >= CHECKPOINT_ROWS:
            await draft.save()
            unsaved = 0
    tree = await repack_tree(writer, await draft.save(), spend)
    await writer.commit(tree, policy="all", scope=Scope(), hold=1, cut=stamp_of(day), positions={}, control=b"")


async def verify(repository: Repository) -> None:
    scan = RepoScan(repository)
    await scan.scan_all({})
    async for file in scan.iter_needed_files():
        await scan.check(file)
    if scan.findings:
        raise RuntimeError(f"the repository is damaged: {scan.findings}")


async def read_everything(repository: Repository) -> None:
    view, count = await Reader(repository).view_at(), 0
    async for versions in batches(view.versions()):
        await view.read_blocks([block for version in versions for block in version.blocks])
        count += len(versions)
    if count != view.manifest.versions:
        raise RuntimeError(f"read {count} of {view.manifest.versions} versions")


async def prune(repository: Repository) -> None:
    """Does what the prune job does in the repository, and always merges the index."""
    await replace_with_stub(repository, 1)
    scan = RepoScan(repository)
    await scan.scan_all({})
    async for file in scan.iter_unused_files():
        await repository.target.delete(file.path)
    await IndexFiles(repository, repairs=True).rebuild(merges=True)


def operate(folder: Path, operation: str, objects: int) -> float:
    """Runs an operation, and returns the peak memory of this process in MiB."""

    async def run() -> None:
        if operation == "full backup":
            with (folder / "order").open() as order:
                await back_up(folder, map(int, order), MEMORY_OBJECT_BYTES, 0, with_blocks=True)
        elif operation == "incremental backup":
            await back_up(folder, range(objects, objects * 101 // 100), MEMORY_OBJECT_BYTES, 1, with_blocks=True)
        else:
            await {"verify": verify, "read everything": read_everything, "prune": prune}[operation](
                await open_at(folder)
            )

    asyncio.run(run())
    return read_peak_mib(os.getpid())


def read_peak_mib(process: int) -> float:
    match = re.search(r"VmHWM:\s+(\d+)", Path(f"/proc/{process}/status").read_text(encoding="ascii"))
    return int(match[1]) / KIB if match else 0.0


def write_files(folder: Path, numbers: Iterable[int], size: int) -> None:
    for number in numbers:
        (file := folder / "files" / key_of(number)).parent.mkdir(parents=True, exist_ok=True)
        file.write_bytes(body_of(number, size))


def run_restic(folder: Path, *command: str) -> float:
    """Runs restic, and returns its peak memory in MiB."""
    places = {"RESTIC_REPOSITORY": "restic", "RESTIC_CACHE_DIR": "cache", "TMPDIR": "."}
    environment = os.environ | {name: str(folder / path) for name, path in places.items()} | {"RESTIC_PASSWORD": "none"}
    peak = 0.0
    with subprocess.Popen(
        ["restic", "--quiet", *command], cwd=folder, env=environment, stdout=subprocess.DEVNULL
    ) as run:
        while run.poll() is None:
            with suppress(OSError):
                peak = max(peak, read_peak_mib(run.pid))
            time.sleep(0.02)
    if run.returncode:
        sys.exit(f"restic {command[0]} failed")
    return peak


def measure_size(folder: Path) -> int:
    return sum(file.stat().st_size for file in folder.rglob("*") if file.is_file())


def measure_written(objects: int, size: int, backups: int, *, with_restic: bool) -> list[float]:
    """Returns the bytes that the incremental backups wrote over their new bytes, for dwd and then for restic."""
    with tempfile.TemporaryDirectory() as name:
        folder, total, first = Path(name), 0, list[int]()
        vaults = [folder / "vault", *[folder / "restic"] * with_restic]
        if with_restic:
            run_restic(folder, "init")
        for day in range(backups):
            numbers: Sequence[int] = range(total, total + total // 100) if day else sorted(range(objects), key=key_of)
            asyncio.run(back_up(folder, numbers, size, day, with_blocks=False))
            if with_restic:
                write_files(folder, numbers, size)
                run_restic(folder, "backup", "files")
            total, first = total + len(numbers), first or [measure_size(vault) for vault in vaults]
        new = (total - objects) * size
        return [(measure_size(vault) - full) / new for vault, full in zip(vaults, first, strict=True)]


def measure_memory(objects: int, *, with_restic: bool) -> dict[str, list[float]]:
    """Returns the peak MiB of each operation, for dwd and then for restic."""
    peaks = {}
    with (
        tempfile.TemporaryDirectory() as name,
        multiprocessing.get_context("spawn").Pool(1, maxtasksperchild=1) as pool,
    ):
        folder = Path(name)
        (folder / "order").write_text("\n".join(map(str, sorted(range(objects), key=key_of))))
        added = {"full backup": range(objects), "incremental backup": range(objects, objects * 101 // 100)}
        if with_restic:
            run_restic(folder, "init")
        for operation, command in RESTIC_COMMANDS.items():
            peaks[operation] = [pool.apply(operate, (folder, operation, objects))]
            if with_restic:
                write_files(folder, added.get(operation, ()), MEMORY_OBJECT_BYTES)
                peaks[operation].append(run_restic(folder, *command))
    return peaks


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--objects", type=int, default=20_000, help="objects in the first backup; 0 skips that table")
    parser.add_argument("--sizes", type=int, nargs="+", default=[256, 8 * KIB], help="their sizes in bytes")
    parser.add_argument("--backups", type=int, default=100)
    parser.add_argument("--memory", type=int, default=200_000, help="objects in the smaller store; 0 skips that table")
    parser.add_argument("--grow", type=int, default=10, help="how many times larger the other store is")
    parser.add_argument("--without-restic", action="store_true")
    options = parser.parse_args()
    if 0 < options.objects < 100 or options.backups < 2 or min(options.sizes) < 1 or options.grow < 2:
        parser.error("it takes at least 100 objects, 2 backups, 1 byte for an object, and a factor of 2")
    with_restic, is_missed = not options.without_restic and bool(shutil.which("restic")), False
    if options.objects > 0:
        rows = []
        for size in options.sizes:
            ours, *theirs = measure_written(options.objects, size, options.backups, with_restic=with_restic)
            rows.append((f"{size:,} bytes", judged(ours, most=WRITTEN_MAX), *(f"{ratio:.2f}" for ratio in theirs)))
        title = f"Written over new bytes, {options.backups} backups"
        is_missed |= show_table(title, ("object size", "dwd", *["restic"] * with_restic), rows)
    if options.memory > 0:
        totals, rows = (options.memory, options.grow * options.memory), []
        small, grown = (measure_memory(total, with_restic=with_restic) for total in totals)
        for operation, (few, *others) in small.items():
            many, *more = grown[operation]
            theirs_mib = (f"{mib:.0f}" for mib in (*others, *more))
            rows.append((operation, f"{few:.0f}", f"{many:.0f}", judged(many / few, most=GROWTH_MAX), *theirs_mib))
        heads = [f"{total:,} objects" for total in totals]
        beside = [f"restic, {total:,}" for total in totals] * with_restic
        is_missed |= show_table("Peak memory, MiB", ("", *heads, "ratio", *beside), rows)
    sys.exit(is_missed)


if __name__ == "__main__":
    main()

"""Fills a stopped development cluster with real, readable objects, far faster than S3 could.

    python -m perf.harness.seeding --dir data --bucket photos 4KiB=2000000 16MiB=100

The bucket must have an object `model/SIZE` for each size in bytes, written through S3. The new objects are stored as
that one is: inline, or in blocks of their own with the same profile. Rows go through the shards' state machines, and
fragments through the devices' volumes. The sizes are interleaved, as if clients had written them over time.

Object n of a size has the key and the content that `perf.harness.s3_load` expects with `hashed`, under the prefix SIZE.
"""

import argparse
import asyncio
import gc
import hashlib
import heapq
import itertools
import os
import shutil
import sys
import time
import tomllib
from bisect import bisect_right
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import AsyncExitStack, closing, contextmanager
from dataclasses import replace
from pathlib import Path

from dwctl.dev.layout import DevFolder, load_plan
from dwctl.dev.processes import require_down
from dwd.base.blocks import Owner, StoredBlock
from dwd.base.errors import DwError
from dwd.base.ids import CONTROL_GROUP, BlockId, DeviceId, GroupId, stamp_from_unix_ms
from dwd.base.limits import BLOCK_BYTES
from dwd.base.quantities import parse_bytes
from dwd.base.units import MIB
from dwd.blocks.devices.marker import read_marker
from dwd.blocks.devices.volumes.fragment import FragmentKey
from dwd.blocks.devices.volumes.index import FragmentIndex
from dwd.blocks.devices.volumes.volumes import Volumes
from dwd.blocks.placement.core.layout import decode_layout
from dwd.blocks.placement.core.profiles import parse_scheme
from dwd.blocks.store import encode_block
from dwd.meta.core.apply import Command, RegisterSession
from dwd.meta.core.control.queries import GetBucket, GetTopology
from dwd.meta.core.control.rows import shard_key
from dwd.meta.core.shard.commands import INLINE_BLOCKS_MAX, PutObject
from dwd.meta.core.shard.queries import GetObject
from dwd.meta.store.databases import get_group_directory
from dwd.meta.store.machine import SqliteMachine
from dwd.meta.store.reader import GroupReader
from dwd.net.keys.keyring import decrypt_keyring
from dwd.net.pki import identity as identities
from dwd.objects.at_rest import ObjectKeys, encryption_context
from dwd.runtime.clock import SystemClock
from dwd.runtime.files import Buffer
from dwd.runtime.os_files import OsFiles
from perf.harness.s3_load import OFFSETS, hash_key, make_noise
from perf.harness.shard_data import apply_commands

BATCH_OBJECTS, BATCH_BYTES = 20_000, 128 * MIB
APPEND_FRAGMENTS, APPEND_BYTES = 500, 4 * MIB
STAMP_STEP = stamp_from_unix_ms(1) // 32
"""The time between two objects of a shard. Their write times thus tell the order of their blocks."""
CACHE_KIB = 512 * 1024
GC_THRESHOLD = 1_000_000
"""Python's collector would otherwise scan each batch many times."""
SIZE_MAX = INLINE_BLOCKS_MAX * BLOCK_BYTES

Fragment = tuple[FragmentKey, Buffer, Buffer]


class StoppedCluster:
    """The databases and devices of a development cluster whose daemons are down."""

    def __init__(self, folder: DevFolder) -> None:
        self.folder, self.files = folder, OsFiles()
        self.nodes = [node.name for node in load_plan(folder).nodes]
        self.identity = identities.load(folder.identity_dir(self.nodes[0]), clock=SystemClock())

    def list_replicas(self, group: GroupId) -> list[Path]:
        """Returns the directories of the group's replicas, the most advanced first."""

        def read_position(directory: Path) -> int:
            with self.open_replica(group, directory) as (machine, _):
                return machine.position().index

        directories = (get_group_directory(self.folder.data(node) / "groups", group) for node in self.nodes)
        return sorted(filter(Path.exists, directories), key=read_position, reverse=True)

    @contextmanager
    def open_replica(self, group: GroupId, directory: Path) -> Iterator[tuple[SqliteMachine, GroupReader]]:
        machine = SqliteMachine(directory, cluster=self.identity.cluster_id, group=group, files=self.files)
        with closing(machine), closing(GroupReader(group, lambda: machine.live, vfs="")) as reader:
            yield machine, reader

    async def open_devices(self, stack: AsyncExitStack) -> dict[DeviceId, Volumes]:
        pool, devices = stack.enter_context(ThreadPoolExecutor(2)), {}
        for node in self.nodes:
            listed = tomllib.loads(self.folder.config(node).read_text()).get("device", ())
            for path in [Path(device["path"]) for device in listed] or [self.folder.data(node) / "devices/d0"]:
                marker = read_marker(self.files, path, self.identity.cluster_id)
                index = FragmentIndex(str(path / "index.sqlite"), marker.journal)
                devices[marker.device] = volumes = Volumes(
                    files=self.files, directory=path / "volumes", journal=marker.journal, index=index, pool=pool
                )
                await volumes.open("seeding", sys.exit)
                stack.push_async_callback(volumes.close)
        return devices


class Seeder:
    """Adds objects to one bucket of a stopped cluster."""

    def __init__(self, cluster: StoppedCluster, bucket: str) -> None:
        self._cluster, self._bucket = cluster, bucket
        with cluster.open_replica(CONTROL_GROUP, cluster.list_replicas(CONTROL_GROUP)[0]) as (_, reader):
            topology, row = (
                reader.answer(GetTopology(), index_min=0),
                reader.answer(GetBucket(name=bucket), index_min=0).bucket,
            )
        if row is None or topology.layout is None:
            sys.exit(f"the cluster has no bucket {bucket}: start it, and create the bucket and its models")
        self._row, self._layout, self._ranges = row, decode_layout(topology.layout.layout), topology.shard_map.ranges
        sealed = (cluster.folder.identity_dir(cluster.nodes[0]) / "keyring.sealed").read_bytes()
        self._inline_key = ObjectKeys(decrypt_keyring(cluster.identity.sealing, sealed), None).bucket(row).inline
        self._fragments: dict[DeviceId, list[Fragment]] = defaultdict(list)
        self._stamps = itertools.count(stamp_from_unix_ms(SystemClock().unix_ms()))

    async def seed(self, numbers: Mapping[int, range]) -> None:
        """Adds the objects with these numbers, by size."""
        replicas = {span.group: self._cluster.list_replicas(span.group) for span in self._ranges}
        async with AsyncExitStack() as stack:
            opened = {
                group: stack.enter_context(self._cluster.open_replica(group, paths[0]))
                for group, paths in replicas.items()
            }
            models = {size: self._read_model(opened[self._find_group(f"model/{size}")][1], size) for size in numbers}
            noise = {size: make_noise(str(size), size) for size in numbers}
            devices = await self._cluster.open_devices(stack)
            sessions = {group: _begin_session(machine, len(opened)) for group, (machine, _) in opened.items()}
            for batch in _interleave(numbers):
                commands: dict[GroupId, list[Command]] = defaultdict(list)
                for size, number in batch:
                    key, content = hash_key(str(size), number), noise[size][number % OFFSETS :][:size]
                    commands[self._find_group(key)].append(self._store(models[size], key, content))
                await asyncio.gather(
                    *(_append(devices[device], self._fragments.pop(device)) for device in [*self._fragments])
                )
                for group, puts in commands.items():
                    apply_commands(
                        opened[group][0], puts, sessions[group], SystemClock().unix_ms(), stamp_step=STAMP_STEP
                    )
                    opened[group][0].checkpoint()
        for first, *others in replicas.values():
            for other in others:
                shutil.rmtree(other)
                shutil.copytree(first, other)

    def _find_group(self, key: str) -> GroupId:
        position = bisect_right(self._ranges, shard_key(self._bucket, key), key=lambda span: span.start)
        return self._ranges[position - 1].group

    def _read_model(self, reader: GroupReader, size: int) -> PutObject:
        found = reader.answer(GetObject(bucket=self._bucket, key=f"model/{size}"), index_min=0)
        if found.object is None or found.object.size != size or size > SIZE_MAX:
            sys.exit(f"put an object of {size} bytes (at most {SIZE_MAX}) at {self._bucket}/model/{size} first")
        return PutObject(
            bucket=self._bucket,
            key="",
            bucket_epoch=self._row.epoch,
            size=size,
            etag="",
            headers=found.object.headers,
            sealing=found.object.sealing,
            versioning=self._row.versioning,
            blocks=tuple(placed.owned.stored for placed in found.blocks),
        )

    def _store(self, model: PutObject, key: str, content: memoryview) -> PutObject:
        """Queues the object's fragments, and returns the command that writes its row."""
        etag = hashlib.md5(content, usedforsecurity=False).hexdigest()
        if not model.blocks:
            inline = self._inline_key.seal(bytes(content), context=encryption_context(self._bucket, key))
            return replace(model, key=key, etag=etag, inline=inline)
        blocks, start = [], 0
        for like in model.blocks:
            data = content[start : start + like.length]
            blocks.append(self._encode(like.profile, data, Owner(bucket=self._bucket, key=key)))
            start += len(data)
        return replace(model, key=key, etag=etag, blocks=tuple(blocks))

    def _encode(self, scheme: str, data: memoryview, owner: Owner) -> StoredBlock:
        block, profile = BlockId(next(self._stamps).to_bytes(8) + os.urandom(8)), parse_scheme(scheme)
        coded = encode_block(block, profile, data, self._layout, owner)
        for index, device in enumerate(self._layout.assigned_devices(block, profile.fragments)):
            self._fragments[device].append((FragmentKey(block, index), coded.heads[index], coded.contents[index]))
        epoch = self._layout.epoch
        return StoredBlock(block=block, profile=scheme, length=len(data), crc32c=coded.crc32c, layout_epoch=epoch)


def _begin_session(machine: SqliteMachine, shards: int) -> int:
    with machine.borrow_connection("seeding") as (connection, _):
        connection.pragma("cache_size", -CACHE_KIB // shards)
    session = machine.position().index + 1
    apply_commands(machine, [RegisterSession()], session, SystemClock().unix_ms())
    return session


def _interleave(numbers: Mapping[int, range]) -> Iterator[list[tuple[int, int]]]:
    """Yields batches of (size, number), in which each size is spread evenly from the first batch to the last."""

    def spread(size: int) -> Iterator[tuple[float, int, int]]:
        return (((step + 0.5) / len(numbers[size]), size, number) for step, number in enumerate(numbers[size]))

    batch: list[tuple[int, int]] = []
    batch_bytes = 0
    for _, size, number in heapq.merge(*map(spread, numbers)):
        batch.append((size, number))
        batch_bytes += size
        if len(batch) >= BATCH_OBJECTS or batch_bytes >= BATCH_BYTES:
            yield batch
            batch, batch_bytes = [], 0
    if batch:
        yield batch


async def _append(volumes: Volumes, fragments: Sequence[Fragment]) -> None:
    start = size = 0
    for end, (_, _, content) in enumerate(fragments, 1):
        size += len(content)
        if end == len(fragments) or end - start >= APPEND_FRAGMENTS or size >= APPEND_BYTES:
            await volumes.put(fragments[start:end])
            start, size = end, 0
    await volumes.flush()


def _parse_objects(text: str) -> tuple[int, range]:
    size, _, numbers = text.partition("=")
    first, _, end = numbers.rpartition("..")
    try:
        return parse_bytes(size), range(int(first or 0), int(end))
    except DwError, ValueError:
        raise argparse.ArgumentTypeError(f"{text!r} is neither SIZE=COUNT nor SIZE=FIRST..END") from None


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--dir", type=Path, required=True, help="the directory of `dwctl dev up`")
    parser.add_argument("--bucket", required=True)
    parser.add_argument("objects", nargs="+", type=_parse_objects, help="SIZE=COUNT, or SIZE=FIRST..END to add more")
    options = parser.parse_args()
    gc.set_threshold(GC_THRESHOLD)
    folder, numbers = DevFolder(root=options.dir), dict(options.objects)
    try:
        require_down(folder, "and cannot be seeded")
        asyncio.run(Seeder(StoppedCluster(folder), options.bucket).seed(numbers))
    except DwError as error:
        sys.exit(f"{error.message}; {error.hint}" if error.hint else error.message)
    print(f"seeded {sum(map(len, numbers.values())):,} objects in {time.process_time():.0f} s of processor time")


if __name__ == "__main__":
    main()

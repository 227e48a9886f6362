"""One node with a real log, databases and metadata copy, but without listeners or fragments."""

import asyncio
import shutil
from collections.abc import AsyncIterator, Callable
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from dwd.base.ids import CONTROL_GROUP, GroupId, JobId
from dwd.blocks.devices.device_facts import DeviceState
from dwd.blocks.devices.marker import format_device
from dwd.cluster.sharding.resharder import Resharder
from dwd.meta.client import MetaClient
from dwd.meta.core.control.commands import BeginResharding, CreateUser
from dwd.meta.core.control.rows import NodeAddresses
from dwd.meta.core.migrations.commands import BY_FOUNDING
from dwd.meta.core.shard.resharding.commands import CloseShard, TrimShard
from dwd.meta.core.versions import NEWEST
from dwd.meta.store.databases import Databases, list_stored_groups
from dwd.node.config.load import load
from dwd.node.context import load_context
from dwd.node.data_dir.paths import paths_of
from dwd.node.metadata_copy.fencing import discard_copies_if_fenced
from dwd.node.metadata_copy.manifest import Manifest, read_manifest
from dwd.node.metadata_copy.restore import Restored, restore_metadata
from dwd.node.metadata_copy.search import require_not_behind, require_nothing_to_restore
from dwd.node.metadata_copy.worker import MetadataCopy
from dwd.node.ports import Ports
from dwd.node.setup.bootstrap import create_initial_groups, propose_cluster
from dwd.node.setup.initialise import initialise, load_bootstrap
from dwd.raft.host.host import Host
from dwd.raft.log.store import RaftLog, RaftLogOptions
from dwd.raft.options import HostOptions
from dwd.runtime.clock import SystemClock, SystemRng
from dwd.runtime.files import Files
from dwd.runtime.os_files import OsFiles
from dwd.runtime.serial import ThreadLanes
from tests.support.fakes.manual_clock import ManualClock
from tests.support.fakes.memory_transport import MemoryNetwork, MemoryTransport
from tests.support.fakes.meta_group import content_hash
from tests.support.fakes.meta_nodes import DirectPeers, soon
from tests.support.fakes.waiting import PATIENCE_SECONDS, until

FILES, CLOCK, RNG = OsFiles(), SystemClock(), SystemRng()


class CopiedNode:
    """Has three devices. Only the copy goes by `clock`, and its worker runs only when a test asks."""

    def __init__(self, root: Path) -> None:
        self.root, self.disks = root, [root / f"disk{number}" for number in range(3)]
        self.clock = ManualClock()
        self.configure()
        self.paths, self.key = paths_of(self.settings), root / "kept.key"
        cluster = self.initialise().cluster
        shutil.copy(self.paths.identity / "sealing.key", self.key)
        self.devices: list[Any] = [
            SimpleNamespace(id=format_device(FILES, disk, cluster, RNG).device, path=disk, state=DeviceState.OPEN)
            for disk in self.disks
        ]

    def configure(self, mode: str = "always") -> None:
        text = f'[node]\nname = "n1"\ndata_dir = "{self.root}/meta/data"\nidentity_dir = "{self.root}/meta/identity"\n'
        text += f'[blocks]\nmetadata_copy = "{mode}"\nreserve_percent = 0\n'
        (self.root / "dwd.toml").write_text(text + "".join(f'[[device]]\npath = "{disk}"\n' for disk in self.disks))
        self.settings = load(self.root / "dwd.toml", {})

    def initialise(self) -> Any:
        return initialise(self.settings, cluster_name="c", operator_dir=self.root / "operator", clock=CLOCK, rng=RNG)

    @asynccontextmanager
    async def run(self) -> AsyncIterator[None]:
        self.failures = failures = list[BaseException]()
        require_nothing_to_restore(self.settings, FILES)
        context = load_context(self.settings, Ports(), failures.append)
        self.id, self.epochs = context.identity.node_id, context.epochs
        async with AsyncExitStack() as stack:
            stack.callback(context.claim.release)
            stack.callback(discard_copies_if_fenced, context)
            options = RaftLogOptions(segment_bytes=16 << 20, batch_bytes=1 << 20, cache_bytes=0)
            log = await RaftLog.open(
                files=FILES, directory=self.paths.log, rng=RNG, on_fatal=failures.append, options=options
            )
            stack.push_async_callback(log.close)
            now_ms = 0 if all(disk.exists() for disk in self.disks) else CLOCK.unix_ms()
            require_not_behind(self.settings, FILES, self.id, log.recovered(), lacks_disks_at_ms=now_ms)
            await self._start_groups(stack, context, log)
            context = replace(context, clock=self.clock, started=0.0)
            copy = MetadataCopy.open(context, self.host, log, self.meta.view, lambda: self.devices)
            self.copy = await stack.enter_async_context(copy)
            stack.callback(self.clock.advance, 0.001)
            yield
        assert not failures

    async def _start_groups(self, stack: AsyncExitStack, context: Any, log: RaftLog) -> None:
        identity, lanes = context.identity, ThreadLanes(threads=1, name="test")
        self.databases = Databases(self.paths.groups, cluster=identity.cluster_id, files=FILES)
        shared: dict[str, Any] = {"node": self.id, "clock": CLOCK, "rng": RNG}
        self.host = Host(
            log=log,
            transport=MemoryTransport(MemoryNetwork(), self.id),
            machines=self.databases.open,
            discard_machine=self.databases.discard,
            snapshots=self.paths.snapshots,
            lanes=lanes,
            options=HostOptions(tick_ms=10),
            on_fatal=context.on_fatal,
            **shared,
        )
        self.meta = MetaClient(host=self.host, databases=self.databases, peers=DirectPeers({}), **shared)
        stack.callback(self.databases.close)
        stack.push_async_callback(lanes.close)
        stack.push_async_callback(self.host.stop, hand_over=False)
        stack.callback(self.meta.close)
        await self.host.start()
        if (first := load_bootstrap(self.paths, identity)) is not None:
            await create_initial_groups(self.host, identity, first, RNG)
            place = {"addresses": NodeAddresses(grpc="", s3="", admin=""), "domain": context.domain}
            await propose_cluster(self.meta, identity, first, clock=CLOCK, paths=self.paths, **place)
        await until(lambda: all(map(self.host.leads, self.host.groups())))
        for group in self.host.groups():
            await self.host.read_index(group, deadline=soon())
        await until(self.meta.view.topology_or_none)

    async def work_until(self, condition: Callable[[], object]) -> None:
        async with asyncio.timeout(PATIENCE_SECONDS):
            while not condition():
                self.clock.advance(0.01)
                await self.copy.work()
                await asyncio.sleep(0.002)

    async def catch_up(self, copies: int = 2) -> None:
        await self.work_until(lambda: len(self.list_current()) >= copies and self.copy.status.has_copy)

    async def add_user(self, name: str) -> None:
        await self.meta.control(CreateUser(name=name), deadline=soon())
        self.clock.advance(0.001)

    def kill(self) -> None:
        """Keeps the copy from getting anything more, even at the end of `run`."""
        self.copy._is_closed = True
        for target in self.copy._targets:
            target.detach()

    def read_manifests(self) -> dict[Path, Manifest]:
        return {disk: manifest for disk in self.disks if (manifest := read_manifest(FILES, disk))}

    def list_current(self) -> list[Path]:
        applied = {(group, self.host.applied(group)) for group in self.host.groups()}
        manifests = self.read_manifests().items()
        return [disk for disk, manifest in manifests if applied <= {(c.group, c.index) for c in manifest.groups}]

    def list_snapshots(self) -> set[bytes]:
        copies = [copy for manifest in self.read_manifests().values() for copy in manifest.groups]
        return {copy.snapshot.segment.journal for copy in copies if copy.snapshot and copy.group == CONTROL_GROUP}

    def hash_groups(self) -> dict[GroupId, str]:
        groups = list_stored_groups(FILES, self.paths.groups)
        return {group: content_hash(next(self.paths.groups.glob(f"group-{group:016x}/*/state.db"))) for group in groups}

    def lose_metadata_disk(self) -> dict[GroupId, str]:
        """Returns the hashes of the databases that were on it."""
        hashes = self.hash_groups()
        shutil.rmtree(self.root / "meta")
        return hashes

    async def restore(self, *, force: bool = False, files: Files = FILES) -> Restored:
        return await asyncio.to_thread(
            restore_metadata, self.settings, self.key, files=files, clock=CLOCK, rng=RNG, force=force
        )


async def assert_restores(node: CopiedNode) -> None:
    hashes = node.lose_metadata_disk()
    await node.restore()
    assert node.hash_groups() == hashes


async def prepare_resharding(node: CopiedNode, monkeypatch: pytest.MonkeyPatch) -> Resharder:
    meta = node.meta
    for group in node.host.groups():
        for version in range(meta.version(group) + 1, NEWEST + 1):
            await meta.set_version(group, version, deadline=soon(), by=BY_FOUNDING)
    monkeypatch.setattr(meta.freshness, "require", lambda: None)
    return Resharder(
        node=node.id, host=node.host, databases=node.databases, meta=meta, clock=CLOCK, before_end=node.copy.flush
    )


async def reshard(node: CopiedNode, resharder: Resharder, job: int, parents: tuple[GroupId, ...]) -> None:
    """Splits one shard, or merges two."""
    meta = node.meta
    for child in parents if len(parents) > 1 else ():
        while (await meta.shard(child, TrimShard(limit=100), deadline=soon())).more:
            pass
    begin = BeginResharding(job=JobId(job), parents=parents, cut=b"m", voters=(node.id,))
    receipt = await meta.control(begin, deadline=soon())
    await meta.shard(parents[0], CloseShard(resharding=receipt.count), deadline=soon())
    deadline = soon()
    while parents[0] in node.host.groups():
        assert CLOCK.monotonic() < deadline
        node.clock.advance(0.001)
        await resharder.work()
        await asyncio.sleep(0)

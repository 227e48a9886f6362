"""A cluster on the loop of virtual time whose work is counted: the real gateway, objects, blocks, devices and metadata.

Threads and wires take no time, so a request is over before any tick or heartbeat is due. The gateway's node leads five
voters and has no device: wherever a block is placed, all of its fragments cross a wire.
"""

import asyncio
import os
from collections import Counter
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import AsyncExitStack
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import apsw
import pytest

from dwd.api.s3.options import GatewayOptions
from dwd.api.s3.server import S3Server
from dwd.base.ids import CONTROL_GROUP, LayoutEpoch, NodeId
from dwd.base.units import KIB, MIB
from dwd.blocks.devices.device import Device
from dwd.blocks.devices.device_facts import DeviceOptions
from dwd.blocks.devices.fragments import FragmentRouter
from dwd.blocks.devices.marker import format_device
from dwd.blocks.devices.service import LocalFragments
from dwd.blocks.placement.core.placement import plan_layout
from dwd.blocks.placement.topology import DeviceHealth, DeviceView, layout_devices
from dwd.blocks.rpc.client import RemoteFragments
from dwd.blocks.rpc.server import FragmentServer
from dwd.blocks.store import ErasureBlockStore
from dwd.meta.client import MetaClient
from dwd.meta.core.control.commands import CreateUser, InitialiseCluster
from dwd.meta.core.control.presplit import initial_shards
from dwd.meta.core.versions import NEWEST, OLDEST
from dwd.meta.store.databases import Databases
from dwd.net.keys.keyring import new_keyring
from dwd.node.config.settings import Settings
from dwd.node.objects import open_objects
from dwd.objects.service import ObjectService
from dwd.raft.host.host import Host
from dwd.raft.log.store import RaftLog
from dwd.raft.options import HostOptions
from dwd.runtime.clock import SystemClock
from dwd.runtime.journal.writer import GroupCommitWriter
from dwd.runtime.os_files import OsFiles
from tests.sim.work import SimLanes, SimMailboxes
from tests.support.fakes.carriers import MemoryEnd, MemoryWire
from tests.support.fakes.gateway import ALICE, Gateway, credentials
from tests.support.fakes.memory_transport import MemoryNetwork, MemoryTransport
from tests.support.fakes.meta_group import CLUSTER, SHARD
from tests.support.fakes.meta_nodes import DirectPeers, add_node, configuration
from tests.support.fakes.virtual_connection import VirtualConnection
from tests.support.fakes.virtual_time import SeededRng, VirtualClock

VOTERS, DEVICES = 5, 6
HERE = NodeId(1)
CLOCK = VirtualClock()
DEADLINE = 600.0
AFTERMATH_SECONDS = 0.005
"""What happens so soon after an answer belongs to its request. Work that is put off for longer is not counted."""


class SigningClock(VirtualClock):
    """Tells the real time of day, by which the client signs."""

    def unix_ms(self) -> int:
        return SystemClock().unix_ms()


class CountedCluster:
    """Lives until `stack` is closed."""

    def __init__(self, root: Path, stack: AsyncExitStack, patch: pytest.MonkeyPatch) -> None:
        self._root, self._stack, self._patch = root, stack, patch
        self._counts: Counter[str] = Counter()
        self._connection = VirtualConnection(patch)
        self._foreign = set(apsw.connections())

    async def start(self) -> None:
        self._instrument()
        meta = await self._metadata()
        basics: Any = SimpleNamespace(keyring=new_keyring(), clock=CLOCK, rng=SeededRng(), settings=Settings())
        context = await self._stack.enter_async_context(open_objects(basics, meta, await self._blocks()))
        objects = ObjectService(context)
        server = S3Server(objects, credentials(), SigningClock(), GatewayOptions(port=0))
        self._gateway = Gateway(port=await server.start(), server=server, objects=objects)
        self._stack.push_async_callback(server.stop, 0.0)
        await self._connection.open()
        self._stack.callback(self._connection.close)

    async def call(self, method: str, target: str, body: bytes = b"") -> tuple[bytes, Counter[str]]:
        """Return the body of the answer, which must be a success, and what all nodes did for it."""
        self._counts.clear()
        statements = self._statements()
        head, answer = await self._connection.ask(self._gateway.signed(method, target, body), body)
        assert head.startswith(b"HTTP/1.1 200"), answer
        self._counts["timers"] -= 1  # that of the next line
        await asyncio.sleep(AFTERMATH_SECONDS)
        self._counts["statements"] = self._statements() - statements
        return answer, self._counts.copy()

    def _instrument(self) -> None:
        loop, patch = asyncio.get_running_loop(), self._patch
        patch.setattr(loop, "create_task", self._counting("tasks", loop.create_task))
        patch.setattr(loop, "call_at", self._counting("timers", loop.call_at))
        patch.setattr(loop, "work_seconds", self._hand_over)
        patch.setattr(MemoryTransport, "send", self._counting("raft-sends", MemoryTransport.send))
        write = self._counting("fragment-KiB", MemoryEnd.write, lambda _end, message: len(bytes(message)) // KIB)
        patch.setattr(MemoryEnd, "write", self._counting("fragment-messages", write))
        for sync in ("fsync", "fdatasync"):
            patch.setattr(os, sync, self._counting("fsyncs", lambda _descriptor: None))
        patch.setattr("dwd.runtime.portable._RWF_NOWAIT", 0)  # all is found in the page cache, on any file system
        writer = partial(GroupCommitWriter, start_worker=SimMailboxes(self._hand_over))
        patch.setattr("dwd.blocks.devices.volumes.volumes.GroupCommitWriter", writer)

    def _counting(self, what: str, call: Callable[..., Any], weight: Callable[..., int] = lambda *_: 1) -> Any:
        def counted(*arguments: Any, **options: Any) -> Any:
            self._counts[what] += weight(*arguments)
            return call(*arguments, **options)

        return counted

    def _hand_over(self) -> float:
        """Count work for a thread in place of the timer that simulates it, and return that it takes no time."""
        self._counts.update({"hand-overs": 1, "timers": -1})
        return 0.0

    def _statements(self) -> int:
        caches = [connection.cache_stats() for connection in apsw.connections() if connection not in self._foreign]
        return sum(cache["hits"] + cache["misses"] for cache in caches)

    async def _metadata(self) -> MetaClient:
        network = MemoryNetwork()
        voters = [await self._voter(NodeId(number), network) for number in range(1, VOTERS + 1)]
        host, databases = voters[0]
        meta = MetaClient(
            node=HERE, host=host, databases=databases, peers=DirectPeers({}), clock=CLOCK, rng=SeededRng()
        )
        self._stack.callback(meta.close)
        founding = InitialiseCluster(
            cluster=CLUSTER,
            name="c",
            authority_certificate=b"",
            sealed_authority_key=b"",
            keyring_version=1,
            shards=initial_shards(1),
        )
        await meta.control(founding, deadline=DEADLINE)
        for number in range(1, VOTERS + 1):
            await meta.control(add_node(number), deadline=DEADLINE)
        await meta.control(CreateUser(name=ALICE.user), deadline=DEADLINE)
        for group in (CONTROL_GROUP, SHARD):
            for version in range(OLDEST + 1, NEWEST + 1):
                await meta.set_version(group, version, deadline=DEADLINE)
        return meta

    async def _voter(self, node: NodeId, network: MemoryNetwork) -> tuple[Host, Databases]:
        """Start a voter of both groups. All but the first are too patient to stand before it."""
        folder, files, rng = self._root / f"node-{node}", OsFiles(), SeededRng(node)
        files.make_directory(folder / "log")
        threads = SimMailboxes(self._hand_over)
        log = await RaftLog.open(files=files, directory=folder / "log", rng=rng, on_fatal=_fail, start_worker=threads)
        self._stack.push_async_callback(log.close)
        databases = Databases(folder / "groups", cluster=CLUSTER, files=files)
        self._stack.callback(databases.close)
        lanes = SimLanes(self._hand_over)
        self._stack.push_async_callback(lanes.close)
        host = Host(
            node=node,
            log=log,
            transport=MemoryTransport(network, node),
            machines=databases.open,
            discard_machine=databases.discard,
            snapshots=folder / "snapshots",
            lanes=lanes,
            clock=CLOCK,
            rng=rng,
            options=HostOptions(election_ticks=10 if node == HERE else 50),
            on_fatal=_fail,
        )
        await host.start()
        self._stack.push_async_callback(host.stop, hand_over=False)
        for group in (CONTROL_GROUP, SHARD):
            await host.bootstrap(group, configuration(VOTERS))
        return host, databases

    async def _blocks(self) -> ErasureBlockStore:
        views, wires = {}, {}
        for node in map(NodeId, range(HERE + 1, HERE + 1 + DEVICES)):
            view, wires[node] = await self._holder(node)
            views[view.device] = view
        layout = plan_layout(layout_devices(list(views.values())), epoch=LayoutEpoch(1), partitions=16)
        topology: Any = SimpleNamespace(
            local_node=HERE, devices=lambda: views, layout=lambda: layout, layout_of=lambda _epoch: layout
        )
        channels: Any = SimpleNamespace(to=lambda _node, _lane: None, moved=lambda *_: False)
        dialer: Any = SimpleNamespace(
            open=lambda node, **_: wires[node].open(), close=lambda: asyncio.sleep(0), has_parts=set()
        )
        remote = RemoteFragments(channels, CLOCK, dialer)
        self._stack.push_async_callback(remote.close)
        router = FragmentRouter(topology, LocalFragments(CLOCK), remote)
        store = ErasureBlockStore(topology=topology, fragments=router, clock=CLOCK, rng=SeededRng())
        self._stack.push_async_callback(store.close)
        return store

    async def _holder(self, node: NodeId) -> tuple[DeviceView, MemoryWire]:
        """Start a node with one device, and return the wire that leads to it."""
        folder = self._root / f"disk-{node}"
        marker = format_device(OsFiles(), folder, CLUSTER, SeededRng(node))
        device = Device(
            files=OsFiles(),
            path=folder,
            marker=marker,
            pool=ThreadPoolExecutor(1),
            clock=CLOCK,
            on_failed=_fail,
            options=DeviceOptions(volume_bytes=64 * MIB, allocate_bytes=4 * MIB, reserve_share=0.0),
        )
        await device.open()
        local = LocalFragments(CLOCK)
        local.add(device)
        self._stack.push_async_callback(local.close)
        wire = MemoryWire(FragmentServer(local, CLOCK).serve)
        self._stack.push_async_callback(wire.close)
        return DeviceView(device=marker.device, node=node, zone="", rack="", weight=1, health=DeviceHealth.UP), wire


def _fail(*why: object) -> None:
    raise AssertionError(why)

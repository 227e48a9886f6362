"""Forwards requests for erasure-coded fragments from the daemon to the process that runs each device.

These are the daemon's own requests, and those that other nodes sent to it over gRPC.
"""

import asyncio
import socket
from collections.abc import Awaitable, Mapping, Sequence
from contextlib import ExitStack
from functools import partial

from dwd.base.blocks import Owner
from dwd.base.clock import Clock
from dwd.base.errors import DwError, Unavailable
from dwd.base.ids import BlockId, DeviceId, LayoutEpoch, NodeId, Stamp, hex_id
from dwd.blocks.devices.device_facts import DeviceState, DeviceStats
from dwd.blocks.devices.fragments import CopyKey, Fetched, HeldFragment, Purpose, PutFragment, WantedFragment
from dwd.blocks.devices.pacing import Pacing
from dwd.blocks.devices.volumes.fragment import FragmentKey
from dwd.blocks.rpc.client import FragmentClient, Stream
from dwd.net.rpc.bulk.dialer import LazyStream
from dwd.net.rpc.bulk.local import open_local_stream
from dwd.net.rpc.exchange.carrier import Opened
from dwd.node.device_processes.device import DeviceProcess
from dwd.node.device_processes.messages import NewStream
from dwd.node.device_processes.server import DeviceServer
from dwd.runtime.files import Buffer
from dwd.runtime.tasks import Tasks


class ProcessFragments:
    """A `DeviceService` that forwards each call to the process of the device concerned."""

    def __init__(self, node: NodeId, clock: Clock, tasks: Tasks) -> None:
        self.pacing = Pacing(clock)
        self.processes: dict[DeviceId, DeviceProcess] = {}
        self._node, self._client = node, _Client(self.processes, clock, tasks)

    def put(self, fragment: PutFragment, *, deadline: float) -> Awaitable[None]:
        return self._client.put(self._node, fragment, deadline=deadline)

    async def put_many(self, fragments: Sequence[PutFragment], *, deadline: float) -> list[DwError | None]:
        async def try_put(fragment: PutFragment) -> DwError | None:
            try:
                await self.put(fragment, deadline=deadline)
            except DwError as error:
                return error
            return None

        return await asyncio.gather(*map(try_put, fragments))

    def get(
        self,
        device: DeviceId,
        key: FragmentKey,
        *,
        offset: int,
        length: int,
        deadline: float,
        purpose: Purpose = Purpose.CLIENT,
    ) -> Awaitable[Fetched]:
        node = self._node
        return self._client.get(node, device, key, offset=offset, length=length, deadline=deadline, purpose=purpose)

    async def get_many(
        self, device: DeviceId, wanted: Sequence[WantedFragment], *, deadline: float, purpose: Purpose
    ) -> list[Fetched | None]:
        return await self._client.get_many(self._node, device, wanted, deadline=deadline, purpose=purpose)

    async def list_absent(self, device: DeviceId, keys: bytes, *, deadline: float) -> Sequence[FragmentKey]:
        return await self._client.list_absent(self._node, device, keys, deadline=deadline)

    def cached(self, *_: object) -> None:
        """Always returns None, since only the device's process knows what is cached."""

    async def delete(self, device: DeviceId, keys: Sequence[FragmentKey], *, deadline: float) -> None:
        await self._client.delete(self._node, device, keys, deadline=deadline)

    async def delete_copies(self, device: DeviceId, copies: Sequence[CopyKey], *, deadline: float) -> None:
        await self._client.delete_copies(self._node, device, copies, deadline=deadline)

    async def delete_leftovers(self, device: DeviceId, keys: Sequence[FragmentKey], *, deadline: float) -> None:
        await self._client.delete_leftovers(self._node, device, keys, deadline=deadline)

    async def held(
        self, device: DeviceId, blocks: Sequence[BlockId], *, verify: bool, deadline: float
    ) -> tuple[HeldFragment, ...]:
        """Returns the fragments of these blocks that the device stores."""
        return await self._client.held(self._node, device, blocks, verify=verify, deadline=deadline)

    async def purge(self, device: DeviceId, order: int, buckets: frozenset[str], *, deadline: float) -> int:
        return await self._client.purge(self._node, device, order, buckets, deadline=deadline)

    def remove(self, device: DeviceId) -> None:
        self.processes.pop(device, None)

    def writable(self) -> list[DeviceId]:
        """Returns the IDs of the devices that are open for writing."""
        return [process.id for process in self.processes.values() if process.state is DeviceState.OPEN]

    async def aged(
        self, device: DeviceId, after: FragmentKey, limit: int, before: Stamp
    ) -> list[tuple[CopyKey, Owner | None]]:
        """Lists up to `limit` fragments after the key `after`, each with the object that owns it.

        Only fragments of blocks that are older than the timestamp `before` are listed.
        """
        return await process_of(self.processes, device).call(DeviceServer.aged, after, limit, before)

    async def raise_fence(self, device: DeviceId, epoch: LayoutEpoch) -> None:
        """Makes the device reject writes that use a layout (placement table) older than version `epoch`."""
        await process_of(self.processes, device).call(DeviceServer.raise_fence, epoch)

    async def set_trash_bytes(self, device: DeviceId, size: int) -> None:
        await process_of(self.processes, device).call(DeviceServer.set_trash_bytes, size)

    async def stats(self, *, recount: bool = True) -> tuple[DeviceStats, ...]:
        results = await asyncio.gather(*(process.stats(recount=recount) for process in self.processes.values()))
        return tuple(filter(None, results))


def process_of(processes: Mapping[DeviceId, DeviceProcess], device: DeviceId) -> DeviceProcess:
    """Returns the device's process. Raises Unavailable if the device is not on this node."""
    if device not in processes:
        raise Unavailable("blocks.device_not_here", f"device {hex_id(device)} is not on this node")
    return processes[device]


class _Client(FragmentClient):
    def __init__(self, processes: Mapping[DeviceId, DeviceProcess], clock: Clock, tasks: Tasks) -> None:
        super().__init__(clock)
        self._processes, self._tasks = processes, tasks
        self._streams: dict[tuple[DeviceId, int], Stream] = {}

    def _stream(self, node: NodeId, device: DeviceId, number: int) -> Stream:
        """Returns the stream to the device's process, and opens one if needed. Raises Unavailable."""
        del node
        process = process_of(self._processes, device)
        if not process.serves:
            raise Unavailable("blocks.device_failed", f"device {hex_id(device)} is out of service: {process.reason}")
        stream = self._streams.get((device, number))
        if stream is None or stream.ended:
            stream = self._streams[device, number] = self._new_stream(partial(LazyStream, partial(_connect, process)))
            _ = self._tasks.spawn(stream.run(self._tasks), name="stream")
        return stream


async def _connect(process: DeviceProcess, ending: ExitStack) -> Opened[Buffer]:
    def send_to_process(far: socket.socket) -> None:
        _ = process.send_socket(far, NewStream())

    return await open_local_stream(send_to_process, ending)

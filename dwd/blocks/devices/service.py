"""The devices of this node, answering for their fragments."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Sequence
from contextlib import asynccontextmanager

from dwd.base.blocks import Owner
from dwd.base.clock import Clock
from dwd.base.errors import DeadlineExceeded, DwError, InvalidArgument, StorageFailed, Unavailable
from dwd.base.ids import BlockId, DeviceId, LayoutEpoch, Stamp, hex_id
from dwd.base.limits import BLOCK_BYTES
from dwd.base.units import KIB, MIB
from dwd.blocks.devices import telemetry
from dwd.blocks.devices.device import Device
from dwd.blocks.devices.device_facts import DeviceState, DeviceStats
from dwd.blocks.devices.fragments import BLOCKS_ASKED_MAX, CopyKey, Fetched, HeldFragment, Purpose, PutFragment
from dwd.blocks.devices.held_fragments import verified
from dwd.blocks.devices.pacing import Pacing
from dwd.blocks.devices.purges import Purges, owned_page
from dwd.blocks.devices.volumes.fragment import FragmentKey
from dwd.runtime.budget import ByteBudget
from dwd.runtime.observability import tracing

READ_BYTES_MAX = 128 * MIB
"""Fragments being read for clients at once; more wait."""
BACKGROUND_BYTES_MAX = 32 * MIB
"""Bytes of this node's devices in memory for background work: fragments read for repair, for verifying, for scrubbing,
and what compaction moves.
"""
CACHED_BYTES_MAX = 2 * MIB + 64 * KIB
"""A longer read goes to a thread even when it is cached, so that it does not hold up the event loop."""
DEVICE_SHARE = 2
"""One device may have half of either, so that one that hangs does not hold up the others."""
PIECE_SECONDS = 60.0
"""How long a worker's next piece waits for memory."""
HUNG_SECONDS = 2.0
"""The memory of a piece that takes longer is lent to the other devices."""


class LocalFragments:
    """`Fragments` of the devices here. Devices may be added while it serves."""

    def __init__(self, clock: Clock, pacing: Pacing | None = None) -> None:
        self._clock = clock
        self._devices: dict[DeviceId, Device] = {}
        self._reading = ByteBudget(
            clock, READ_BYTES_MAX, name="fragments being read", of_one_max=READ_BYTES_MAX // DEVICE_SHARE
        )
        self.background = ByteBudget(
            clock, BACKGROUND_BYTES_MAX, name="background work", of_one_max=BACKGROUND_BYTES_MAX // DEVICE_SHARE
        )
        self.pacing = pacing or Pacing(clock)
        self.purges = Purges(clock)

    def add(self, device: Device) -> None:
        self._devices[device.id] = device

    def remove(self, device: DeviceId) -> None:
        self._devices.pop(device, None)

    def devices(self) -> tuple[Device, ...]:
        return tuple(self._devices.values())

    def writable(self) -> list[DeviceId]:
        return [one.id for one in self._devices.values() if one.state is DeviceState.OPEN]

    async def aged(
        self, device: DeviceId, after: FragmentKey, limit: int, before: Stamp
    ) -> list[tuple[CopyKey, Owner | None]]:
        """Does as `owned_page`."""
        return await owned_page(self._device(device), after, limit, before)

    async def raise_fence(self, device: DeviceId, epoch: LayoutEpoch) -> None:
        """Has the device refuse writes of older layouts. Raises StorageFailed."""
        here = self._device(device)
        if epoch > here.fence.epoch:
            await here.run(lambda: here.fence.raise_to(epoch))

    async def put(self, fragment: PutFragment, *, deadline: float) -> None:
        device = self._device(fragment.device)
        async with (
            self._paced(device.id, fragment.purpose, len(fragment.content), deadline),
            self._until(deadline),
        ):
            await self._write(device, (fragment,))

    async def put_many(self, fragments: Sequence[PutFragment], *, deadline: float) -> list[DwError | None]:
        """Of one device and one purpose, in one append where that goes; what became of each. Raises Unavailable.

        What cannot be appended together is tried one by one: one that is refused (written for a layout that is over)
        does not fail its companions.
        """
        device, purpose = self._device(fragments[0].device), fragments[0].purpose
        size = sum(len(fragment.content) for fragment in fragments)
        async with self._paced(device.id, purpose, size, deadline):
            together = await self._append(device, fragments, deadline)
            if together is None or len(fragments) == 1 or isinstance(together, (StorageFailed, DeadlineExceeded)):
                return [together] * len(fragments)
            async with asyncio.TaskGroup() as tasks:
                alone = [tasks.create_task(self._append(device, (fragment,), deadline)) for fragment in fragments]
            return [task.result() for task in alone]

    async def _append(self, device: Device, fragments: Sequence[PutFragment], deadline: float) -> DwError | None:
        """What kept them from being durable; None: they are."""
        try:
            async with self._until(deadline):
                await self._write(device, fragments)
        except DwError as error:
            return error
        return None

    async def _write(self, device: Device, fragments: Sequence[PutFragment]) -> None:
        began = self._clock.monotonic()
        with tracing.span("device.write", device=hex_id(device.id)):
            await device.put(fragments)
        size = sum(len(fragment.content) for fragment in fragments)
        telemetry.transferred(device.id, "write", size, self._clock.monotonic() - began)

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
        if purpose is not Purpose.CLIENT or (cached := self.cached(device, key, offset, length)) is None:
            return self._from_disk(device, key, offset, length, deadline, purpose)
        done: asyncio.Future[Fetched] = asyncio.get_running_loop().create_future()
        done.set_result(cached)
        return done

    def cached(self, device: DeviceId, key: FragmentKey, offset: int, length: int) -> Fetched | None:
        """Read for a client from the page cache, or return None at once. Raises Unavailable, StorageFailed."""
        volumes, began = self._device(device).volumes, self._clock.monotonic()
        if length > CACHED_BYTES_MAX or (read := volumes.read_cached(key, offset, length)) is None:
            return None
        if span := tracing.begin("device.read", device=hex_id(device), cached=1):
            span.began = began
            span.end()
        telemetry.transferred(device, "read", len(read[1]), self._clock.monotonic() - began)
        self.pacing.of(device).client_waited(self.pacing.lag())  # the event loop is all that it waits for
        return Fetched(head=read[0], content=read[1])

    async def _from_disk(
        self, device: DeviceId, key: FragmentKey, offset: int, length: int, deadline: float, purpose: Purpose
    ) -> Fetched:
        here = self._device(device)
        size = min(length, BLOCK_BYTES)
        budget = self._reading if purpose is Purpose.CLIENT else self.background
        async with (
            self._paced(device, purpose, size, deadline),
            budget.holding(size, deadline=deadline, line=device),
            self._until(deadline),
        ):
            began = self._clock.monotonic()
            with tracing.span("device.read", device=hex_id(device)):
                fetched = await here.get(key, offset, length)
            telemetry.transferred(device, "read", len(fetched.content), self._clock.monotonic() - began)
            return fetched

    async def delete(self, device: DeviceId, keys: Sequence[FragmentKey], *, deadline: float) -> None:
        self._bounded(len(keys))
        here = self._device(device)
        async with self._until(deadline):
            await here.delete(keys)

    async def delete_copies(self, device: DeviceId, copies: Sequence[CopyKey], *, deadline: float) -> None:
        self._bounded(len(copies))
        here = self._device(device)
        async with self._until(deadline):
            await here.delete_copies(copies)

    async def delete_leftovers(self, device: DeviceId, keys: Sequence[FragmentKey], *, deadline: float) -> None:
        self._bounded(len(keys))
        here = self._device(device)
        async with self._until(deadline):
            await here.delete_leftovers(keys)

    async def held(
        self, device: DeviceId, blocks: Sequence[BlockId], *, verify: bool, deadline: float
    ) -> tuple[HeldFragment, ...]:
        self._bounded(len(blocks))
        here = self._device(device)
        async with self._until(deadline):
            found = await here.held(blocks, verify=False)
        return tuple([await self._verified(here, held, deadline) for held in found]) if verify else found

    async def purge(self, device: DeviceId, order: int, buckets: frozenset[str], *, deadline: float) -> int:
        """Implements `dwd.blocks.devices.purges.Purging`."""
        async with self._until(deadline):
            return self.purges.order(self._device(device), order, buckets)

    async def _verified(self, device: Device, held: HeldFragment, deadline: float) -> HeldFragment:
        size = min(held.length, BLOCK_BYTES)
        async with self.background.holding(size, deadline=deadline, line=device.id), self._until(deadline):
            return await verified(held, device.get)

    @asynccontextmanager
    async def piece(self, device: DeviceId, size: int) -> AsyncIterator[None]:
        """Reserves memory for the next piece that a worker reads from a device. Raises Busy."""
        deadline = self.background.soon(PIECE_SECONDS)
        async with self.background.holding(size, deadline=deadline, line=device, lend_after=HUNG_SECONDS):
            yield

    async def stats(self, *, recount: bool = True) -> tuple[DeviceStats, ...]:
        return tuple(await asyncio.gather(*(device.stats(recount=recount) for device in self._devices.values())))

    async def close(self) -> None:
        _ = await asyncio.gather(*(device.close() for device in self._devices.values()))

    def _device(self, device: DeviceId) -> Device:
        found = self._devices.get(device)
        if found is None:
            raise _unavailable(device)
        return found

    def _bounded(self, count: int) -> None:
        if count > BLOCKS_ASKED_MAX:
            raise InvalidArgument("blocks.too_many", f"{count} blocks in one request; the limit is {BLOCKS_ASKED_MAX}")

    @asynccontextmanager
    async def _paced(self, device: DeviceId, purpose: Purpose, size: int, deadline: float) -> AsyncIterator[None]:
        """Repair waits for its turn; what clients wait tells how fast repair may go."""
        pacer = self.pacing.of(device)
        if purpose is not Purpose.CLIENT:
            async with self._until(deadline):
                await pacer.admit(size, urgent=purpose is Purpose.URGENT)
            yield
            return
        began = self._clock.monotonic()
        try:
            yield
        finally:
            pacer.client_waited(self._clock.monotonic() - began)

    @asynccontextmanager
    async def _until(self, deadline: float) -> AsyncIterator[None]:
        left = deadline - self._clock.monotonic()
        if left <= 0:
            raise DeadlineExceeded("blocks.deadline", "deadline exceeded before the device was contacted")
        try:
            async with asyncio.timeout(left):
                yield
        except TimeoutError as error:
            raise DeadlineExceeded("blocks.deadline", "the device did not respond in time") from error


def _unavailable(device: DeviceId) -> Unavailable:
    return Unavailable("blocks.device_not_here", f"device {hex_id(device)} is not on this node")

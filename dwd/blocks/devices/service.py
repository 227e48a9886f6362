"""Serves fragment operations for this node's devices.

Repair and verification bypass the page cache for large fragments. That saves a copy, and evicts no client data.
"""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Sequence
from contextlib import asynccontextmanager, nullcontext
from functools import partial

from dwd.base.blocks import Owner
from dwd.base.clock import Clock
from dwd.base.errors import DeadlineExceeded, DwError, InvalidArgument, StorageFailed, Unavailable
from dwd.base.ids import BlockId, DeviceId, LayoutEpoch, Stamp, hex_id
from dwd.base.limits import BLOCK_BYTES, PACKED_BLOCK_BYTES_MAX
from dwd.base.units import MIB
from dwd.blocks.devices import telemetry
from dwd.blocks.devices.batches import split_into_requests
from dwd.blocks.devices.device import Device
from dwd.blocks.devices.device_facts import DeviceState, DeviceStats
from dwd.blocks.devices.fragments import (
    BATCH_FRAGMENTS_MAX,
    BLOCKS_ASKED_MAX,
    CopyKey,
    Fetched,
    HeldFragment,
    Purpose,
    PutFragment,
    WantedFragment,
)
from dwd.blocks.devices.held_fragments import verify_fragment
from dwd.blocks.devices.pacing import Pacing
from dwd.blocks.devices.purges import Purges, list_with_owners
from dwd.blocks.devices.volumes.fragment import KEY_BYTES, FragmentKey
from dwd.runtime.budget import ByteBudget
from dwd.runtime.observability import tracing

READ_BYTES_MAX = 128 * MIB
"""The memory limit for concurrent client reads. Further reads wait."""
BACKGROUND_BYTES_MAX = 32 * MIB
"""The memory limit for background work on all devices: repair, verification, scrubbing and compaction."""
CACHED_BYTES_MAX = PACKED_BLOCK_BYTES_MAX
"""The largest cached read that is served on the event loop. Copying a block takes about as long as sending it."""
DEVICE_SHARE = 2
"""One device may use 1/DEVICE_SHARE of each memory limit above.

A hung device thus cannot take all the memory and block the others.
"""
PIECE_SECONDS = 60.0
"""How long a background worker's next read may wait for memory."""
HUNG_SECONDS = 2.0
"""How long a background read may take before its memory budget is lent to the other devices."""


class LocalFragments:
    """Reads, writes and deletes fragments on this node's devices. Devices may be added at any time."""

    def __init__(self, clock: Clock, pacing: Pacing | None = None) -> None:
        self.clock = clock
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
        """Returns the IDs of the local devices that are open for writing."""
        return [device.id for device in self._devices.values() if device.state is DeviceState.OPEN]

    async def aged(
        self, device: DeviceId, after: FragmentKey, limit: int, before: Stamp
    ) -> list[tuple[CopyKey, Owner | None]]:
        """Lists a page of fragments whose blocks are older than `before`, with their owners (`list_with_owners`)."""
        return await list_with_owners(self._get_device(device), after, limit, before)

    async def raise_fence(self, device: DeviceId, epoch: LayoutEpoch) -> None:
        """Makes the device reject writes whose placement table is older than `epoch`. Raises StorageFailed."""
        target = self._get_device(device)
        if epoch > target.fence.epoch:
            await target.run(lambda: target.fence.raise_to(epoch))

    async def put(self, fragment: PutFragment, *, deadline: float) -> None:
        device = self._get_device(fragment.device)
        async with (
            self._throttle(device.id, fragment.purpose, len(fragment.content), deadline, is_write=True),
            self._enforce_deadline(deadline),
        ):
            await self._write(device, (fragment,))

    async def put_many(self, fragments: Sequence[PutFragment], *, deadline: float) -> list[DwError | None]:
        """Writes fragments that share a device and purpose. Returns an error or None for each fragment.

        If the combined write is refused, each fragment is retried alone. So a fragment that is refused, for example
        because its placement is outdated, does not fail the others. Raises Unavailable.
        """
        device, purpose = self._get_device(fragments[0].device), fragments[0].purpose
        size = sum(len(fragment.content) for fragment in fragments)
        async with self._throttle(device.id, purpose, size, deadline, is_write=True):
            error = await self._try_write(device, fragments, deadline)
            if error is None or len(fragments) == 1 or isinstance(error, (StorageFailed, DeadlineExceeded)):
                return [error] * len(fragments)
            async with asyncio.TaskGroup() as tasks:
                retries = [tasks.create_task(self._try_write(device, (fragment,), deadline)) for fragment in fragments]
            return [task.result() for task in retries]

    async def _try_write(self, device: Device, fragments: Sequence[PutFragment], deadline: float) -> DwError | None:
        """Writes the fragments durably. Returns the error instead of raising it, or None on success."""
        try:
            async with self._enforce_deadline(deadline):
                await self._write(device, fragments)
        except DwError as error:
            return error
        return None

    async def _write(self, device: Device, fragments: Sequence[PutFragment]) -> None:
        began = self.clock.monotonic()
        with tracing.span("device.write", device=hex_id(device.id)):
            await device.put(fragments)
        size = sum(len(fragment.content) for fragment in fragments)
        telemetry.record_transfer(device.id, "write", size, self.clock.monotonic() - began)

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
            return self._read_from_disk(device, key, offset, length, deadline, purpose)
        done: asyncio.Future[Fetched] = asyncio.get_running_loop().create_future()
        done.set_result(cached)
        return done

    def cached(self, device: DeviceId, key: FragmentKey, offset: int, length: int) -> Fetched | None:
        """Serves a client read from the page cache, or returns None. Raises Unavailable or StorageFailed."""
        volumes, began = self._get_device(device).volumes, self.clock.monotonic()
        if length > CACHED_BYTES_MAX or (read := volumes.read_cached(key, offset, length)) is None:
            return None
        if span := tracing.begin_span("device.read", device=hex_id(device), cached=1):
            span.began = began
            span.end()
        telemetry.record_transfer(device, "read", len(read[1]), self.clock.monotonic() - began)
        self.pacing.get_pacer(device).record_cached_read()
        return Fetched(head=read[0], content=read[1])

    async def _read_from_disk(
        self, device: DeviceId, key: FragmentKey, offset: int, length: int, deadline: float, purpose: Purpose
    ) -> Fetched:
        target = self._get_device(device)
        size = min(length, BLOCK_BYTES)
        budget = self._reading if purpose is Purpose.CLIENT else self.background
        async with (
            self._throttle(device, purpose, size, deadline),
            budget.hold(size, deadline=deadline, line=device),
            self._enforce_deadline(deadline),
        ):
            began = self.clock.monotonic()
            with tracing.span("device.read", device=hex_id(device)):
                fetched = await target.get(key, offset, length, cache=purpose is Purpose.CLIENT)
            telemetry.record_transfer(device, "read", len(fetched.content), self.clock.monotonic() - began)
            return fetched

    async def get_many(
        self, device: DeviceId, wanted: Sequence[WantedFragment], *, deadline: float, purpose: Purpose
    ) -> list[Fetched | None]:
        """Reads whole fragments in disk order. See `Fragments.get_many`."""
        target, size = self._get_device(device), sum(length for _, length in wanted)
        if len(wanted) > BATCH_FRAGMENTS_MAX or size > PACKED_BLOCK_BYTES_MAX:
            raise InvalidArgument("blocks.too_many", f"{len(wanted)} fragments of {size} bytes in one request")
        is_paced = purpose is not Purpose.CLIENT  # the duration of a batch is not a latency that clients see
        async with (
            self._throttle(device, purpose, size, deadline) if is_paced else nullcontext(),
            (self.background if is_paced else self._reading).hold(size, deadline=deadline, line=device),
            self._enforce_deadline(deadline),
        ):
            began = self.clock.monotonic()
            results = await target.get_many(wanted)
            read_bytes = sum(len(fetched.content) for fetched in results if fetched is not None)
            telemetry.record_transfer(device, "read", read_bytes, self.clock.monotonic() - began)
            return results

    async def list_absent(self, device: DeviceId, keys: bytes, *, deadline: float) -> list[FragmentKey]:
        """Returns those of the encoded keys that the device's index lacks."""
        self._enforce_blocks_per_request_limit(len(keys) // KEY_BYTES)
        target = self._get_device(device)
        async with self._enforce_deadline(deadline):
            return await target.volumes.list_absent(keys)

    async def delete(self, device: DeviceId, keys: Sequence[FragmentKey], *, deadline: float) -> None:
        self._enforce_blocks_per_request_limit(len(keys))
        target = self._get_device(device)
        async with self._enforce_deadline(deadline):
            await target.delete(keys)

    async def delete_copies(self, device: DeviceId, copies: Sequence[CopyKey], *, deadline: float) -> None:
        self._enforce_blocks_per_request_limit(len(copies))
        target = self._get_device(device)
        async with self._enforce_deadline(deadline):
            await target.delete_copies(copies)

    async def delete_leftovers(self, device: DeviceId, keys: Sequence[FragmentKey], *, deadline: float) -> None:
        self._enforce_blocks_per_request_limit(len(keys))
        target = self._get_device(device)
        async with self._enforce_deadline(deadline):
            await target.delete_leftovers(keys)

    async def held(
        self, device: DeviceId, blocks: Sequence[BlockId], *, verify: bool, deadline: float
    ) -> tuple[HeldFragment, ...]:
        """Lists the device's fragments of the given blocks. With `verify`, every page is read and checked."""
        self._enforce_blocks_per_request_limit(len(blocks))
        target = self._get_device(device)
        async with self._enforce_deadline(deadline):
            fragments = await target.held(blocks, verify=False)
        if not verify:
            return fragments
        verified: dict[FragmentKey, HeldFragment] = {}
        for request in split_into_requests(sorted(fragments, key=lambda held: held.copy), lambda held: held.length):
            verified.update((held.key, held) for held in await self._verify_fragments(target, request, deadline))
        return tuple(verified[held.key] for held in fragments)

    async def purge(self, device: DeviceId, order: int, buckets: frozenset[str], *, deadline: float) -> int:
        """Starts or polls the erasure of the buckets' deleted fragments, and returns how many volumes are left.

        Implements `dwd.blocks.devices.purges.Purging`.
        """
        async with self._enforce_deadline(deadline):
            return self.purges.start_or_poll(self._get_device(device), order, buckets)

    async def _verify_fragments(
        self, device: Device, fragments: Sequence[HeldFragment], deadline: float
    ) -> list[HeldFragment]:
        size, pacer = sum(held.length for held in fragments), self.pacing.get_pacer(device.id)
        async with (
            pacer.limit_queue(size, urgent=pacer.has_urgent_repairs, deadline=deadline),
            self.background.hold(size, deadline=deadline, line=device.id),
            self._enforce_deadline(deadline),
        ):
            wanted = [(held.key, held.length) for held in fragments]
            results = await device.get_many(wanted) if len(wanted) > 1 else [None]
            return [
                await verify_fragment(held, partial(device.get, cache=False))
                if fetched is None
                else HeldFragment(key=held.key, length=held.length, sound=True, copy=held.copy)
                for held, fetched in zip(fragments, results, strict=True)
            ]

    @asynccontextmanager
    async def reserve_memory(self, device: DeviceId, size: int) -> AsyncIterator[None]:
        """Reserves `size` bytes of memory for a background worker's next read from a device. Raises Busy."""
        deadline = self.background.deadline_after(PIECE_SECONDS)
        async with self.background.hold(size, deadline=deadline, line=device, lend_after=HUNG_SECONDS):
            yield

    async def set_trash_bytes(self, device: DeviceId, size: int) -> None:
        """Tells the device how much of its data only the trash keeps, which its figures then count as free."""
        self._get_device(device).space.trash = size

    async def stats(self, *, recount: bool = True) -> tuple[DeviceStats, ...]:
        return tuple(await asyncio.gather(*(device.stats(recount=recount) for device in self._devices.values())))

    async def close(self) -> None:
        _ = await asyncio.gather(*(device.close() for device in self._devices.values()))

    def _get_device(self, device: DeviceId) -> Device:
        target = self._devices.get(device)
        if target is None:
            raise _make_not_here_error(device)
        return target

    def _enforce_blocks_per_request_limit(self, count: int) -> None:
        if count > BLOCKS_ASKED_MAX:
            raise InvalidArgument("blocks.too_many", f"{count} blocks in one request; the limit is {BLOCKS_ASKED_MAX}")

    @asynccontextmanager
    async def _throttle(
        self, device: DeviceId, purpose: Purpose, size: int, deadline: float, *, is_write: bool = False
    ) -> AsyncIterator[None]:
        """Throttles a repair operation, or records a client operation's latency as feedback for the throttle."""
        pacer = self.pacing.get_pacer(device)
        if purpose is not Purpose.CLIENT:
            async with self._enforce_deadline(deadline):
                await pacer.admit(size, urgent=purpose is Purpose.URGENT)
            async with pacer.limit_queue(size, urgent=purpose is Purpose.URGENT, deadline=deadline):
                yield
            return
        began = self.clock.monotonic()
        if is_write:
            pacer.begin_client_write()
        try:
            yield
        finally:
            record = pacer.record_client_write if is_write else pacer.record_client_latency
            record(self.clock.monotonic() - began)

    @asynccontextmanager
    async def _enforce_deadline(self, deadline: float) -> AsyncIterator[None]:
        left = deadline - self.clock.monotonic()
        if left <= 0:
            raise DeadlineExceeded("blocks.deadline", "deadline exceeded before the device was contacted")
        try:
            async with asyncio.timeout(left):
                yield
        except TimeoutError as error:
            raise DeadlineExceeded("blocks.deadline", "the device did not respond in time") from error


def _make_not_here_error(device: DeviceId) -> Unavailable:
    return Unavailable("blocks.device_not_here", f"device {hex_id(device)} is not on this node")

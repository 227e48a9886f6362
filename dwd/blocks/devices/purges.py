"""Erases the deleted fragments of given buckets from a device, by compacting the volumes (files) that contain them.

This operation is called a purge. It starts when a caller first asks for its progress, and the "blocks.compaction"
worker runs it. Its position is saved on the device, so the scan of a large device resumes after a restart.

A purge also detects orphans in those buckets, but does not delete them. An orphan is a fragment whose block has no row
in any metadata shard. An interrupted rewrite or change of erasure-coding profile can leave orphans. During an ordinary
write or delete, a block also briefly has no row. A fragment therefore counts as an orphan only if its row stays absent
for SETTLE_SECONDS. An orphan whose header is unreadable counts for every bucket.
"""

import hashlib
from collections import deque
from collections.abc import Callable, Container, Sequence
from contextlib import suppress
from itertools import islice
from math import inf
from typing import Protocol

from dwd.base.blocks import UNKNOWN_OWNER, Owner
from dwd.base.clock import Clock
from dwd.base.errors import Busy, Conflict, Corrupt, DwError, NotFound, StorageFailed, Unavailable
from dwd.base.frozen import frozen
from dwd.base.ids import BlockId, DeviceId, NodeId, Stamp, hex_id, stamp_from_unix_ms
from dwd.base.json_form import from_json, to_json
from dwd.base.limits import CALL_SECONDS
from dwd.blocks.devices.device import Device
from dwd.blocks.devices.device_facts import DeviceState
from dwd.blocks.devices.fragments import CopyKey
from dwd.blocks.devices.volumes.fragment import FragmentKey
from dwd.blocks.devices.volumes.search import VolumeSearch
from dwd.blocks.placement.topology import Topology
from dwd.runtime.passes import PassDirectory, Passes

CLOCK_MARGIN_MS = 60_000
"""The search for orphans covers blocks whose creation time is up to this long after the purge's start.

A block ID contains its writer's time, and the writer's clock may be ahead of this node's.
"""
ORDERS_MAX = 64
"""How many purges a device remembers. The oldest finished purge is forgotten first."""
PAGE = 256
SUSPECTS_MAX = 10_000
SETTLE_SECONDS = 120.0


class Purging(Protocol):
    async def purge(self, device: DeviceId, order: int, buckets: frozenset[str], *, deadline: float) -> int:
        """Starts the purge with the ID `order`, if it is new. Returns how many volumes are left, or 0 when done.

        Raises StorageFailed for a device that takes no writes, Unavailable, Busy and DeadlineExceeded.
        Raises Conflict blocks.orphans_left if the purge is done, but unreferenced fragments of the buckets remain.
        """
        ...


class NodePurging(Protocol):
    """Like `Purging`, but each call names the node that has the device."""

    async def purge(
        self, node: NodeId, device: DeviceId, order: int, buckets: frozenset[str], *, deadline: float
    ) -> int: ...


@frozen
class _Position:
    """The position at which a purge resumes.

    A purge first searches for orphans, and `block` is the next block to check. After that search, `block` is None, and
    `segment` is the next volume to scan.
    """

    block: BlockId | None
    has_orphans: bool
    segment: int


class Purge:
    """Erases the given buckets' deleted fragments from one device.

    It first searches for orphans, and then scans the volumes for deleted fragments. In this order, the scan also finds
    the fragments that were deleted during the search.
    """

    def __init__(self, device: Device, buckets: frozenset[str], clock: Clock, order: int) -> None:
        """Prepares the purge with the ID `order`."""
        directory = PassDirectory(files=device.files, path=device.path / "passes", run=device.run)
        self._passes = Passes(clock, directory)
        self._name = f"purge-{order}-{hashlib.sha256(repr(sorted(buckets)).encode()).hexdigest()[:16]}"
        self._may_resume = not device.lost_places  # a rebuilt index can bring deleted fragments back
        self.volumes, self._buckets = device.volumes, buckets
        self.orphans = OrphanSearch(device, buckets, stamp_from_unix_ms(clock.unix_ms() + CLOCK_MARGIN_MS), clock)
        self.waits = False
        """Whether the last step made no progress."""
        self._search: VolumeSearch | None = None

    @property
    def volumes_left(self) -> int:
        return 1 if self._search is None else self._search.volumes_left

    async def step(self, shards: BlockRows) -> int | None:
        """Advances the purge and saves its position. Returns the number of a volume to compact, or None."""
        saved, segment = await self._passes.resume(self._name), None
        if self._may_resume and saved and saved.cursor:
            with suppress(Corrupt):
                self._resume(from_json(_Position, saved.cursor))
        self._may_resume = False
        if not self.orphans.done:
            self.waits = not await self.orphans.step(shards)
        else:
            self._search = self._search or VolumeSearch(self.volumes, self._buckets)
            self.waits, segment = False, await self._search.step()
        first = self._search.first if self._search else 0
        position = _Position(block=self.orphans.next_block, has_orphans=self.orphans.found, segment=first)
        await self._passes.advance(self._name, to_json(position))
        return segment

    def _resume(self, position: _Position) -> None:
        self.orphans.skip_to(position.block)
        self.orphans.found = position.has_orphans
        if self.orphans.done:
            self._search = VolumeSearch(self.volumes, self._buckets, position.segment)


class Purges:
    """The purges of this node's devices. The callback `on_order` is called whenever a new purge is requested."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self.shards: BlockRows | None = None
        """Looks up which blocks have a metadata row. No purge runs until this is set."""
        self.on_order: Callable[[], None] = lambda: None
        self._orders: dict[DeviceId, dict[int, Purge]] = {}

    def start_or_poll(self, device: Device, order: int, buckets: frozenset[str]) -> int:
        """Starts the purge if it is new, and returns the number of volumes left. See `Purging.purge`."""
        orders = self._get_purges(device)
        if device.state is DeviceState.READ_ONLY:
            raise StorageFailed("blocks.device_read_only", f"device {hex_id(device.id)} is read-only")
        if order not in orders:
            if len(orders) >= ORDERS_MAX:
                if (
                    done := next((order_id for order_id, search in orders.items() if not search.volumes_left), None)
                ) is None:
                    raise Busy("blocks.too_many", f"device {hex_id(device.id)} already has {ORDERS_MAX} pending purges")
                del orders[done]
            orders[order] = Purge(device, buckets, self._clock, order)
            self.on_order()
        if orders[order].orphans.found and not orders[order].volumes_left:
            raise Conflict("blocks.orphans_left", f"device {hex_id(device.id)} has orphaned fragments")
        return orders[order].volumes_left

    def find_pending(self, device: Device) -> Purge | None:
        """Returns the oldest purge of the device that is not done."""
        return next((search for search in self._get_purges(device).values() if search.volumes_left), None)

    def _get_purges(self, device: Device) -> dict[int, Purge]:
        """Returns the device's purges by ID. They are cleared if the device was reopened."""
        volumes, orders = device.volumes, self._orders.setdefault(device.id, {})
        if any(search.volumes is not volumes for search in orders.values()):
            orders.clear()
        return orders


class PurgeRouter:
    """Routes a purge request to a local device directly, or to another node over RPC."""

    def __init__(self, topology: Topology, local: Purging, remote: NodePurging) -> None:
        self._topology, self._local, self._remote = topology, local, remote

    async def purge(self, device: DeviceId, order: int, buckets: frozenset[str], *, deadline: float) -> int:
        if (view := self._topology.devices().get(device)) is None:
            raise Unavailable("blocks.unknown_device", f"device {hex_id(device)} is not a member")
        if view.node == self._topology.local_node:
            return await self._local.purge(device, order, buckets, deadline=deadline)
        return await self._remote.purge(view.node, device, order, buckets, deadline=deadline)


class BlockRows(Protocol):
    async def rows(self, blocks: Sequence[tuple[BlockId, Owner]], *, deadline: float) -> Container[BlockId]:
        """Returns the blocks that have a row in a shard. Raises DwError if that cannot be determined."""
        ...


async def list_with_owners(
    device: Device, after: FragmentKey, limit: int, before: Stamp
) -> list[tuple[CopyKey, Owner | None]]:
    """Lists up to `limit` fragments whose blocks were created before the timestamp `before`.

    The listing starts after the key `after`. Each fragment comes with its block's owner, which is UNKNOWN_OWNER if the
    header is unreadable, and None if the fragment has just been deleted.
    """
    volumes = device.volumes
    await volumes.flush()
    page = await volumes.run(lambda: volumes.index.page(after, limit, before.to_bytes(8)))
    fragments: list[tuple[CopyKey, Owner | None]] = []
    for key, place in page:
        try:
            owner: Owner | None = (await device.get(key, 0, 0)).head.owner
        except Corrupt:
            owner = UNKNOWN_OWNER
        except NotFound:
            owner = None
        fragments.append((CopyKey(key, place.copy_id), owner))
    return fragments


class OrphanSearch:
    """Searches for an orphan among the blocks created before `before`, and stops at the first one."""

    def __init__(self, device: Device, buckets: frozenset[str], before: Stamp, clock: Clock) -> None:
        self._device, self._buckets, self._before, self._clock = device, buckets, before, clock
        self._after: FragmentKey | None = FragmentKey(BlockId(b""), 0)
        self._suspects: deque[tuple[BlockId, Owner, float]] = deque()
        """Possible orphans, each with the time at which it was first seen without a row."""
        self.found = False

    @property
    def done(self) -> bool:
        return self.found or (self._after is None and not self._suspects)

    @property
    def next_block(self) -> BlockId | None:
        """The first block that may still be an orphan, or None."""
        unread = [self._after.block] if self._after else []
        return min([*unread, *(block for block, _, _ in self._suspects)], default=None)

    def skip_to(self, block: BlockId | None) -> None:
        self._after = None if block is None else FragmentKey(block, -1)

    async def step(self, shards: BlockRows) -> bool:
        """Checks one page of fragments for orphans.

        Returns False if the search must wait for a shard, or for blocks that have no metadata row yet.
        """
        now = self._clock.monotonic()
        if self._after is not None and len(self._suspects) < SUSPECTS_MAX:
            page = await list_with_owners(self._device, self._after, PAGE, self._before)
            self._after = page[-1][0].key if len(page) == PAGE else None
            self._suspects += (
                (fragment.key.block, owner, inf)
                for fragment, owner in page
                if owner and (owner.bucket in self._buckets or owner == UNKNOWN_OWNER)
            )
            return True
        batch = list(islice(self._suspects, PAGE))
        try:
            rows = await shards.rows([(block, owner) for block, owner, _ in batch], deadline=now + CALL_SECONDS)
        except DwError:
            return False
        unreferenced = [block for block, _, _ in batch if block not in rows]
        held = {fragment.key.block for fragment in await self._device.held(unreferenced, verify=False)}
        for _ in batch:
            self._suspects.popleft()
        remaining = [(block, owner, min(since, now)) for block, owner, since in batch if block in held]
        self._suspects += remaining
        self.found = any(now - since >= SETTLE_SECONDS for _, _, since in remaining)
        return self.found or len(remaining) < len(batch)

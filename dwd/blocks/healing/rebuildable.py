"""Decides whether all data on a set of devices can be rebuilt from the other devices.

The placement tables (layouts) and the redundancy profiles in use are usually enough to prove this. Individual blocks
are examined only if a layout shows that some of them could be lost.
"""

from collections.abc import Collection, Set
from dataclasses import replace

from dwd.base import backoff
from dwd.base.blocks import StoredBlock
from dwd.base.clock import Clock
from dwd.base.errors import Unavailable
from dwd.base.frozen import frozen
from dwd.base.ids import BLOCK_ID_BYTES, BlockId, DeviceId, GroupId, LayoutEpoch
from dwd.blocks.expected_fragments import locate_fragments
from dwd.blocks.healing.core.needs import is_dead
from dwd.blocks.healing.drain_progress import NOWHERE, PAGE, Shards
from dwd.blocks.healing.recount import Recount
from dwd.blocks.placement.core.profiles import parse_scheme
from dwd.blocks.placement.core.remote_tiers import is_remote_tier
from dwd.blocks.placement.topology import Topology
from dwd.meta.core.shard.queries import EVERY_BUCKET, FROM_THE_START, CountPlaced, GetHoldings, RepairPage

PROBE_SECONDS = 3.0
CHECK_SECONDS = 120.0
RETRY_SECONDS_MIN = 2.0
RETRY_SECONDS_MAX = 3_600.0
_NO_BLOCK = BlockId(bytes(BLOCK_ID_BYTES))


class RebuildChecker:
    """Checks whether the data on absent devices can be rebuilt from the devices that respond.

    After a negative result, the same check returns False without running until a backoff delay has passed. Any change
    to a device resets the backoff.
    """

    def __init__(self, *, shards: Shards, topology: Topology, recount: Recount, clock: Clock) -> None:
        self._shards, self._topology, self._recount, self._clock = shards, topology, recount, clock
        self._devices: object = None
        self._failed: dict[frozenset[DeviceId], tuple[float, float]] = {}
        """For each set of absent devices, the time of the last negative result and the seconds to wait after it."""
        self._needless: dict[DeviceId, set[DeviceId]] = {}
        """For each retired device that was found to be of no use, the devices that were gone at that time."""

    async def can_do_without(self, device: DeviceId, dead_after_ms: int) -> bool:
        """Returns whether a retired device is of no use: neither its own loss nor any other has cost a block.

        Rows stop naming a device once its fragments are rebuilt. If the rebuilt fragments are lost too, the device may
        still have the last ones. Raises what `can_rebuild` raises.
        """
        views, now_ms = self._topology.devices(), self._clock.unix_ms()
        gone = {device, *(view.device for view in views.values() if is_dead(view, now_ms, dead_after_ms))}
        epochs = map(LayoutEpoch, range(1, self._topology.layout().epoch + 1))  # the stored ones can have gaps
        for layout in filter(None, map(self._topology.layout_of, epochs)):  # for the devices of removed nodes
            gone.update(placed.device for placed in layout.devices if placed.device not in views)
        if self._needless.get(device) != gone:  # the answer changes only with the devices that are gone
            if not await self.can_rebuild(gone):
                return False
            self._needless[device] = gone
        return True

    async def can_rebuild(self, absent: Set[DeviceId]) -> bool:
        """Returns whether the data on the `absent` devices can be rebuilt.

        Raises what `RebuildCheck.can_rebuild_all` raises.
        """
        devices, now = dict(self._topology.devices()), self._clock.monotonic()
        if devices != self._devices:
            self._devices, self._failed = devices, {}
        failed_at, pause = self._failed.get(frozenset(absent), (now, 0.0))
        if now < failed_at + pause:
            return False
        probes = {device: [_NO_BLOCK] for device in devices if device not in absent}
        answers = await self._recount.ask(probes, verify=False, deadline=now + PROBE_SECONDS)
        usable = {device for device, answer in answers.items() if answer is not None}
        check = RebuildCheck(
            shards=self._shards, topology=self._topology, absent=absent, usable=usable, deadline=now + CHECK_SECONDS
        )
        if await check.can_rebuild_all():
            return True
        pause = backoff.double_pause(pause, RETRY_SECONDS_MIN, RETRY_SECONDS_MAX)
        self._failed[frozenset(absent)] = (self._clock.monotonic(), pause)
        return False


@frozen
class RebuildCheck:
    """Checks whether the data on the `absent` devices can be rebuilt from the `usable` devices alone."""

    shards: Shards
    topology: Topology
    absent: Set[DeviceId]
    usable: Set[DeviceId]
    deadline: float

    async def can_rebuild_all(self) -> bool:
        """Returns whether every block can be rebuilt. Raises Unavailable or DeadlineExceeded if a shard cannot tell."""
        for group in self.shards.shards():
            counts = await self.shards.counts(group, deadline=self.deadline)
            answer = await self.shards.read_group(group, GetHoldings(bucket=EVERY_BUCKET), deadline=self.deadline)
            if not answer.counted:
                raise Unavailable("blocks.starting", f"shard {group} has not counted its blocks yet")
            profiles = {holding.profile for holding in answer.holdings if not is_remote_tier(holding.profile)}
            for epoch in (use.epoch for use in counts.epochs if use.blocks):
                for profile in sorted(profiles):
                    if await self._would_lose_placed_block(group, epoch, profile):
                        return False
            if counts.not_fully_redundant and await self._would_lose_degraded_block(group):
                return False
        return True

    async def _would_lose_placed_block(self, group: GroupId, epoch: LayoutEpoch, profile: str) -> bool:
        """Returns whether a block would be lost, among the blocks whose fragments are all on their assigned devices."""
        layout = self.topology.layout_of(epoch)
        if layout is None:
            raise Unavailable("blocks.layout_unknown", f"this node does not have layout {epoch}")
        slots = [index % layout.width for index in range(parse_scheme(profile).fragments)]
        at_risk = bytes(
            0 if self._is_lost(profile, [devices[slot] for slot in slots]) else NOWHERE
            for devices in map(layout.device_list, range(layout.partitions))
        )
        if 0 not in at_risk:
            return False
        query = CountPlaced(epoch=epoch, partitions=layout.partitions, slots=(at_risk,))
        answer = await self.shards.read_group(group, query, deadline=self.deadline)
        return any(count.profile == profile for count in answer.counts)

    async def _would_lose_degraded_block(self, group: GroupId) -> bool:
        """Returns whether any block with missing fragments, or with fragments on substitute devices, would be lost."""
        after = FROM_THE_START
        while True:
            page = await self.shards.read_group(group, RepairPage(after=after, limit=PAGE), deadline=self.deadline)
            rows = [owned.stored for owned in page.blocks]
            if any(map(self._is_row_lost, rows)):
                return True
            if not page.more or not rows:
                return False
            after = rows[-1].block

    def _is_row_lost(self, row: StoredBlock) -> bool:
        """Returns whether the block would be lost.

        A fragment that is marked as missing cannot be used to rebuild. But if its device is absent, the fragment may
        still be there. The block then counts as having data on the absent devices.
        """
        homes = locate_fragments(self.topology, replace(row, missing=()))
        maybe_held = [homes[index] for index in row.missing if homes.get(index) in self.absent]
        return self._is_lost(row.profile, [*locate_fragments(self.topology, row).values(), *maybe_held])

    def _is_lost(self, profile: str, places: Collection[DeviceId]) -> bool:
        if self.absent.isdisjoint(places):
            return False
        return sum(device in self.usable for device in places) < parse_scheme(profile).data

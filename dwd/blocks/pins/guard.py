"""Decides, on a metadata shard's leader, which deleted blocks to keep for running reads, and for how long.

A running read *pins* the blocks that it needs, which makes garbage collection keep them.
"""

from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress

import structlog

from dwd.base.blocks import StoredBlock
from dwd.base.clock import Clock
from dwd.base.errors import DwError
from dwd.base.ids import BlockId, DeviceId, GroupId, stamp_ms
from dwd.base.limits import ORPHAN_GRACE_SECONDS
from dwd.blocks.pins.messages import AskPins, PinQuery
from dwd.blocks.pins.registry import SHARE_SECONDS
from dwd.meta.core.shard.rows import GcRow

PIN_SECONDS_MAX = ORPHAN_GRACE_SECONDS / 2 + SHARE_SECONDS
"""The longest time that a pin keeps a deleted block. It lets every read run for 12 hours.

The sweep for orphaned fragments ignores pins. But it deletes nothing until most of its grace period has passed, and
this limit is only about half of that period.
"""
DRAIN_WAIT_SECONDS_MAX = 300.0
SPACE_SECONDS = 5.0
"""How long the list of nearly full devices is reused."""

_log = structlog.get_logger("dwd.blocks")


class PinGuard:
    def __init__(self, ask: AskPins, clock: Clock) -> None:
        self._ask, self._clock = ask, clock
        self._full_devices: set[DeviceId] = set()
        self._space_due = clock.monotonic()
        self._drain_waits: dict[GroupId, tuple[float, float]] = {}
        """When each shard first and last had to postpone removing the block lists of deleted objects."""

    async def find_blocks_to_keep(
        self, rows: Sequence[GcRow], devices_of: Callable[[StoredBlock], Iterable[DeviceId]]
    ) -> set[BlockId]:
        """Returns the blocks that must not be deleted yet. If the pins cannot be queried, every block counts as pinned.

        A pin is ignored after PIN_SECONDS_MAX, or if the block is on a nearly full device.
        """
        blocks = tuple(row.stored.block for row in rows)
        try:
            pinned = set((await self._ask(PinQuery(blocks=blocks))).pinned)
        except DwError:
            pinned = set(blocks)
        if not pinned:
            return pinned
        rows, full = [row for row in rows if row.stored.block in pinned], await self._find_full_devices()
        oldest_ms = self._clock.unix_ms() - 1000 * PIN_SECONDS_MAX
        overdue = {row.stored.block for row in rows if stamp_ms(row.since) < oldest_ms}
        on_full_devices = {row.stored.block for row in rows if full and not full.isdisjoint(devices_of(row.stored))}
        for reason, released in (("time limit", overdue), ("device nearly full", on_full_devices)):
            if released:
                _log.warning(
                    "deleting blocks that a download still reads",
                    reason=reason,
                    blocks=len(released),
                    hint="repeat a failed download",
                )
        return pinned - overdue - on_full_devices

    async def may_remove_block_lists(self, shard: GroupId) -> bool:
        """Returns whether the shard may remove the block lists of deleted objects.

        Running reads must first load the lists that they need into memory. The shard waits for that for at most
        DRAIN_WAIT_SECONDS_MAX.
        """
        try:
            must_wait = (await self._ask(PinQuery(draining_shards=(shard,)))).is_loading
        except DwError:
            if has_full_device := bool(await self._find_full_devices()):
                _log.warning(
                    "removing block lists despite a silent node",
                    reason="device nearly full",
                    shard=shard,
                    hint="see `dwctl node list`",
                )
            return has_full_device
        now, limit = self._clock.monotonic(), DRAIN_WAIT_SECONDS_MAX
        self._drain_waits = {group: wait for group, wait in self._drain_waits.items() if now - wait[1] < limit}
        first, last = self._drain_waits.pop(shard, (now, now))
        if not must_wait:
            return True
        self._drain_waits[shard] = first, now
        if last < first + limit <= now:
            _log.info("no longer waiting for downloads to load their block lists", shard=shard)
        return first + limit <= now

    async def _find_full_devices(self) -> set[DeviceId]:
        if self._clock.monotonic() >= self._space_due:
            with suppress(DwError):
                self._full_devices = set((await self._ask(PinQuery(checks_space=True))).full_devices)
            self._space_due = self._clock.monotonic() + SPACE_SECONDS
        return self._full_devices

"""Schedules the scans that check a large metadata shard's blocks for missing fragments.

The progress of each scan is saved, so it resumes after a restart. `dwd.blocks.healing.presence` does the checking.
"""

from __future__ import annotations

import math
from collections.abc import Collection

from dwd.base.clock import Clock
from dwd.base.ids import BLOCK_ID_BYTES, BlockId, DeviceId, GroupId
from dwd.base.units import DAY_SECONDS
from dwd.blocks.healing.presence import Presence
from dwd.blocks.healing.row_scanner import REST_SHARE, Walk
from dwd.blocks.placement.topology import DeviceHealth, Topology
from dwd.runtime.passes import Passes

_ID_ORDER = bytes(BLOCK_ID_BYTES)
"""The prefix of a saved cursor. One without it is in placement order, so its pass starts anew."""


class PresencePasses:
    """Tracks each shard's scan (pass) for missing fragments.

    A pass checks all devices that are up. A device that came up during a pass is checked again by the next pass.
    """

    def __init__(self, *, presence: Presence, passes: Passes, topology: Topology, clock: Clock) -> None:
        self._presence, self._passes, self._topology, self._clock = presence, passes, topology, clock
        self._rest_until: dict[GroupId, float] = {}

    def retain_groups(self, groups: Collection[GroupId]) -> None:
        """Drops the in-memory state of all shards except `groups`. Saved progress is kept."""
        self._rest_until = {group: until for group, until in self._rest_until.items() if group in groups}

    async def resume(self, walk: Walk) -> Walk | None:
        """Prepares the metadata scan `walk` to start or continue the shard's pass. Returns None if no pass is due.

        It sets the scan's cursor and the devices to check, and returns `walk`.
        """
        group, last = walk.group, await self._passes.read(_pass_name(walk))
        if group not in self._rest_until:
            self._rest_until[group] = 0.0
            age_seconds = (self._clock.unix_ms() - last.began_ms) / 1000
            if last.is_finished and age_seconds >= 0:
                self._presence.asked(group, self._list_devices_up_since(last.began_ms), age_seconds=age_seconds)
        if self._clock.monotonic() < self._rest_until[group] or not self._presence.due(group):
            return None
        current = await self._passes.resume(_pass_name(walk), period_seconds=0)
        if current is None:
            return None
        is_same_order = len(current.cursor) == len(_ID_ORDER) + BLOCK_ID_BYTES
        walk.after = BlockId(current.cursor[len(_ID_ORDER) :] if is_same_order else b"")
        walk.asking = self._list_devices_up_since(math.inf)
        return walk

    async def restart(self, walk: Walk) -> None:
        """Makes the shard's next pass begin at once and at the first row, whether or not one is running."""
        self._rest_until[walk.group] = 0.0
        if not (await self._passes.read(_pass_name(walk))).is_finished:
            await self._passes.advance(_pass_name(walk), b"")

    async def advance(self, walk: Walk) -> None:
        await self._passes.advance(_pass_name(walk), _ID_ORDER + walk.after)

    async def finish(self, walk: Walk) -> None:
        """Ends the pass and delays the next, so that a failing or flapping device cannot cause nonstop scans."""
        now = self._clock.monotonic()
        self._rest_until[walk.group] = now + min(DAY_SECONDS, REST_SHARE * (now - walk.began))
        up_throughout = self._list_devices_up_since((await self._passes.read(_pass_name(walk))).began_ms)
        self._presence.asked(walk.group, dict(walk.asking.items() & up_throughout.items()))
        await self._passes.finish(_pass_name(walk))

    def _list_devices_up_since(self, since_ms: float) -> dict[DeviceId, int]:
        up = (view for view in self._topology.devices().values() if view.health is DeviceHealth.UP)
        return {view.device: view.changed_ms for view in up if view.changed_ms <= since_ms}


def _pass_name(walk: Walk) -> str:
    return f"presence-{walk.group}"

"""Asks devices that came back whether they hold what the rows say, and names what is missing in the rows.

A device may return with less than it left with: an older copy of its disk, volumes that were damaged or lost. Nobody
might read those blocks for long, so the leader of each shard asks, once after any device or its node came, once after
it began to lead, and once a day, in the course of its walk over the rows (`dwd.blocks.healing.walker`). Repair does the
rest. Large shards remember their passes across restarts (`dwd.blocks.healing.presence_passes`).

Only presence is asked, from the devices' indexes: a walk reads fragments only to salvage an unreadable block.
"""

from __future__ import annotations

import math
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import replace

import structlog

from dwd.base.blocks import StoredBlock
from dwd.base.clock import Clock
from dwd.base.errors import Conflict, NotFound, Unavailable
from dwd.base.ids import BlockId, DeviceId, GroupId, hex_id
from dwd.base.units import DAY_SECONDS
from dwd.blocks.healing.batch import update_rows
from dwd.blocks.healing.recount import Recount
from dwd.blocks.healing.salvage import Salvager
from dwd.blocks.placement.topology import DeviceHealth, Topology
from dwd.blocks.reader import locations
from dwd.meta.catalogue import BlockCatalogue
from dwd.meta.core.shard.commands import UpdateBlock
from dwd.meta.core.shard.rows import OwnedBlock

ASK_SECONDS = 10.0
AGAIN_SECONDS = 30.0
"""A device that did not answer is asked again after this."""

_log = structlog.get_logger("dwd.blocks")


class Presence:
    def __init__(
        self,
        *,
        recount: Recount,
        catalogue: BlockCatalogue,
        topology: Topology,
        clock: Clock,
        salvager: Salvager | None = None,
    ) -> None:
        self._salvager = salvager
        self._recount, self._catalogue, self._topology, self._clock = recount, catalogue, topology, clock
        self._asked: dict[GroupId, dict[DeviceId, tuple[int, float]]] = {}
        """Of each device: when it had come, and when it was asked last (monotonic seconds)."""
        self._again_at: dict[DeviceId, float] = {}

    def keep(self, groups: Iterable[GroupId]) -> None:
        self._asked = {group: self._asked.get(group, {}) for group in groups}

    def due(self, group: GroupId) -> dict[DeviceId, int]:
        """The devices to be asked now, and when they came."""
        asked, now = self._asked.get(group, {}), self._clock.monotonic()

        def known(device: DeviceId, changed_ms: int) -> bool:
            before = asked.get(device)
            return before is not None and before[0] == changed_ms and now - before[1] < DAY_SECONDS

        return {
            view.device: view.changed_ms
            for view in self._topology.devices().values()
            if view.health is DeviceHealth.UP
            and not known(view.device, view.changed_ms)
            and self._again_at.get(view.device, now) <= now
        }

    def seconds_to_retry(self) -> float:
        """Returns how long it is until a device that did not answer is asked again."""
        now = self._clock.monotonic()
        if any(map(self.due, self._asked)):
            return 0.0
        return min((due_at - now for due_at in self._again_at.values() if due_at > now), default=math.inf)

    def asked(self, group: GroupId, devices: Mapping[DeviceId, int], *, age_seconds: float = 0.0) -> None:
        """Records that all rows of the group were checked with these devices, this long ago."""
        checked_at = self._clock.monotonic() - age_seconds
        self._asked.setdefault(group, {}).update({device: (came, checked_at) for device, came in devices.items()})

    async def check(self, group: GroupId, page: Sequence[OwnedBlock], devices: dict[DeviceId, int]) -> list[OwnedBlock]:
        """Ask `devices` for the blocks of a page; rows that say more now. Who does not answer is taken out."""
        changed = {owned.stored.block: owned for owned in await self._mark_missing(group, page, devices)}
        if self._salvager is not None:
            rows = [changed.get(owned.stored.block, owned) for owned in page]
            salvaged, retry = await self._salvager.salvage(group, rows)
            changed.update((owned.stored.block, owned) for owned in salvaged)
            for device in retry:
                self._ask_later(group, device, devices)
        return list(changed.values())

    def _ask_later(self, group: GroupId, device: DeviceId, asking: dict[DeviceId, int]) -> None:
        asking.pop(device, None)
        self._asked.get(group, {}).pop(device, None)
        self._again_at[device] = self._clock.monotonic() + AGAIN_SECONDS

    async def _mark_missing(
        self, group: GroupId, page: Sequence[OwnedBlock], devices: dict[DeviceId, int]
    ) -> list[OwnedBlock]:
        if not devices:
            return []
        places = [self._places(owned, devices) for owned in page]
        asked: dict[DeviceId, list[BlockId]] = {}
        for owned, where in zip(page, places, strict=True):
            for device in set(where.values()):
                asked.setdefault(device, []).append(owned.stored.block)
        held = await self._recount.ask(asked, verify=False, deadline=self._clock.monotonic() + ASK_SECONDS)
        for device, answer in held.items():
            if answer is None:
                self._ask_later(group, device, devices)
        short = []
        for owned, where in zip(page, places, strict=True):
            gone = [
                index
                for index, device in where.items()
                if (answer := held.get(device)) is not None and (owned.stored.block, index) not in answer
            ]
            if gone:
                names = sorted({hex_id(where[index]) for index in gone})
                _log.warning("fragments are missing from their devices", block=owned.stored.block.hex(), devices=names)
                short.append((owned, without(owned.stored, gone)))
        return await self._name_missing(group, short)

    def _places(self, owned: OwnedBlock, devices: Mapping[DeviceId, int]) -> dict[int, DeviceId]:
        """Which fragments of the block the devices asked should hold."""
        try:
            where = locations(self._topology, owned.stored)
        except Unavailable:
            return {}
        return {index: device for index, device in where.items() if device in devices}

    async def _name_missing(self, group: GroupId, short: Sequence[tuple[OwnedBlock, StoredBlock]]) -> list[OwnedBlock]:
        """Give each block its new row, and return those that did not change meanwhile."""
        updates = [UpdateBlock(old=owned.stored, new=new) for owned, new in short]
        errors = await update_rows(self._catalogue, group, updates, deadline=self._clock.monotonic() + ASK_SECONDS)
        for error in errors:
            if error is not None and not isinstance(error, (NotFound, Conflict)):
                raise error
        return [replace(owned, stored=new) for (owned, new), error in zip(short, errors, strict=True) if error is None]


def without(row: StoredBlock, gone: Collection[int]) -> StoredBlock:
    """Return the row with these fragments named missing."""
    return replace(
        row,
        missing=tuple(sorted({*row.missing, *gone})),
        handoffs=tuple(handoff for handoff in row.handoffs if handoff.index not in gone),
    )

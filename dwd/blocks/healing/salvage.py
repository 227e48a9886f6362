"""Recovers unreadable blocks from fragments that still exist on a device, but that the metadata no longer lists.

A disk that comes back after an outage has such fragments, if they were marked missing or rebuilt elsewhere meanwhile.

Invariant: a block's metadata row changes only if the block was unreadable. The whole block must first be read and
verified from the new locations.

Ordinary repair never reuses an unlisted copy, because the periodic sweep for unreferenced fragments may be about to
delete it. This module is the only exception. If the sweep does delete the copy, the block is unreadable again, which is
no worse than before.
"""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import replace

import structlog

from dwd.base.blocks import Handoff, Owner, StoredBlock
from dwd.base.clock import Clock
from dwd.base.errors import Corrupt, Unavailable
from dwd.base.ids import BlockId, DeviceId, GroupId
from dwd.blocks.expected_fragments import locate_fragments
from dwd.blocks.healing.recount import Recount
from dwd.blocks.placement.core.profiles import parse_scheme
from dwd.blocks.placement.core.remote_tiers import is_remote_tier
from dwd.blocks.placement.topology import DeviceHealth, Topology
from dwd.blocks.reader import BlockReader
from dwd.meta.catalogue import BlockCatalogue
from dwd.meta.core.shard.rows import OwnedBlock
from dwd.runtime.concurrency import fan_out

STEP_SECONDS = 30.0
BLOCKS_AT_ONCE = 4
SEARCHED_MAX = 100_000
"""The maximum number of failed searches to remember. A block that is not remembered is searched for at every scan."""

_log = structlog.get_logger("dwd.blocks")


class Salvager:
    """Searches all devices for the fragments of unreadable blocks."""

    def __init__(
        self, *, recount: Recount, reader: BlockReader, catalogue: BlockCatalogue, topology: Topology, clock: Clock
    ) -> None:
        self._recount, self._reader, self._catalogue = recount, reader, catalogue
        self._topology, self._clock = topology, clock
        self._up: dict[DeviceId, int] = {}
        """The devices that are up, and since when."""
        self._searched: set[BlockId] = set()
        """The blocks for which a search of the devices in `_up` found too few fragments."""

    async def salvage(self, group: GroupId, page: Sequence[OwnedBlock]) -> tuple[list[OwnedBlock], set[DeviceId]]:
        """Searches for the fragments of the page's unreadable blocks, and updates the rows of the recovered blocks.

        Returns the changed rows, and the devices that must be queried again because a call failed.
        """
        views = self._topology.devices().values()
        up = {view.device: view.changed_ms for view in views if view.health is DeviceHealth.UP}
        if up != self._up:
            self._up, self._searched = up, set()
        wanted = {owned.stored.block: owned for owned in page if self._needs_search(owned.stored)}
        if not wanted:
            return [], set()
        held = await self._recount.ask(dict.fromkeys(up, tuple(wanted)), verify=False, deadline=self._new_deadline())
        holders: dict[BlockId, list[tuple[int, DeviceId]]] = {block: [] for block in wanted}
        for device, fragments in held.items():
            for block, index in fragments or ():
                holders[block].append((index, device))
        outcomes = await fan_out(
            wanted, lambda block: self._salvage_block(group, wanted[block], holders[block]), at_once=BLOCKS_AT_ONCE
        )
        retry = {device for device, fragments in held.items() if fragments is None}
        if not retry and len(self._searched) < SEARCHED_MAX:
            self._searched.update(block for block, salvaged in outcomes.items() if salvaged is None)
        retry.update(device for block in wanted.keys() - outcomes.keys() for _, device in holders[block])
        return [salvaged for salvaged in outcomes.values() if salvaged is not None], retry

    def _needs_search(self, row: StoredBlock) -> bool:
        if row.block not in self._searched and not is_remote_tier(row.profile):
            with suppress(Unavailable):
                reachable = sum(device in self._up for device in locate_fragments(self._topology, row).values())
                return reachable < parse_scheme(row.profile).data
        return False

    async def _salvage_block(
        self, group: GroupId, owned: OwnedBlock, holders: Sequence[tuple[int, DeviceId]]
    ) -> OwnedBlock | None:
        """Points the block's row at the intact fragments among `holders`, and returns the new row.

        Returns None if too few fragments are intact. Raises DwError if a call fails.
        """
        row, needed = owned.stored, parse_scheme(owned.stored.profile).data
        if len(dict(holders)) < needed or len(intact := await self._find_intact_fragments(row, holders)) < needed:
            return None
        new_row = self._build_row(row, locate_fragments(self._topology, row) | intact)
        owner = Owner(bucket=owned.bucket, key=owned.key)
        try:
            _ = await self._reader.read(
                new_row, owner=owner, offset=0, length=row.length, deadline=self._new_deadline()
            )
        except Corrupt:
            return None
        await self._catalogue.update_block(group, row, new_row, deadline=self._new_deadline())
        _log.info("found the fragments of an unreadable block", block=row.block.hex())
        return replace(owned, stored=new_row)

    async def _find_intact_fragments(
        self, row: StoredBlock, holders: Sequence[tuple[int, DeviceId]]
    ) -> dict[int, DeviceId]:
        """Returns a device for each intact fragment, preferring the device that the row names. Raises Unavailable."""
        queries = {device: [row.block] for _, device in holders}
        recorded, intact = locate_fragments(self._topology, row), dict[int, DeviceId]()
        for device, fragments in (await self._recount.ask(queries, verify=True, deadline=self._new_deadline())).items():
            if fragments is None:
                raise Unavailable("blocks.device_failed", f"device {device:016x} did not respond")
            for (_, index), fragment in fragments.items():
                if fragment.sound and (index not in intact or recorded.get(index) == device):
                    intact[index] = device
        return intact

    def _build_row(self, row: StoredBlock, places: Mapping[int, DeviceId]) -> StoredBlock:
        """Returns the row updated with these fragment locations."""
        homes = locate_fragments(self._topology, replace(row, handoffs=(), missing=()))
        moved = [index for index, home in homes.items() if places.get(index, home) != home]
        return replace(
            row,
            handoffs=tuple(Handoff(index=index, device=places[index]) for index in moved),
            missing=tuple(index for index in homes if index not in places),
        )

    def _new_deadline(self) -> float:
        return self._clock.monotonic() + STEP_SECONDS

"""Looks on a device for fragments of some buckets whose blocks no shard has. It deletes none.

A rewrite or a new profile copies bytes into a block that has no row yet, and leaves it there if it is interrupted.
Blocks of ordinary writes and deletions have no row for a moment too, so a fragment counts only if it stays that way.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Container, Sequence
from itertools import islice
from math import inf
from typing import Protocol

from dwd.base.blocks import Owner
from dwd.base.clock import Clock
from dwd.base.errors import Corrupt, DwError, NotFound
from dwd.base.ids import BlockId, Stamp
from dwd.base.limits import CALL_SECONDS
from dwd.blocks.devices.device import Device
from dwd.blocks.devices.fragments import CopyKey
from dwd.blocks.devices.volumes.fragment import FragmentKey

PAGE = 256
SUSPECTS_MAX = 10_000
SETTLE_SECONDS = 120.0


class BlockRows(Protocol):
    async def rows(self, blocks: Sequence[tuple[BlockId, Owner]], *, deadline: float) -> Container[BlockId]:
        """Returns those of the blocks that the shards have. Raises where that is not certain."""
        ...


async def owned_page(
    device: Device, after: FragmentKey, limit: int, before: Stamp
) -> list[tuple[CopyKey, Owner | None]]:
    """Returns fragments behind `after` whose blocks were made before `before`, and their owners where readable."""
    volumes = device.volumes
    await volumes.flush()
    page = await volumes.run(lambda: volumes.index.page(after, limit, before.to_bytes(8)))
    found: list[tuple[CopyKey, Owner | None]] = []
    for key, place in page:
        try:
            owner: Owner | None = (await device.get(key, 0, 0)).head.owner
        except (NotFound, Corrupt):
            owner = None
        found.append((CopyKey(key, place.copy), owner))
    return found


class OrphanSearch:
    """Covers the blocks that were made before `before`. It ends at its first find."""

    def __init__(self, device: Device, buckets: frozenset[str], before: Stamp, clock: Clock) -> None:
        self._device, self._buckets, self._before, self._clock = device, buckets, before, clock
        self._after: FragmentKey | None = FragmentKey(BlockId(b""), 0)
        self._suspects: deque[tuple[BlockId, Owner, float]] = deque()
        """Each has the time at which it was first seen without a row."""
        self.found = False

    @property
    def done(self) -> bool:
        return self.found or (self._after is None and not self._suspects)

    async def step(self, shards: BlockRows) -> bool:
        """Looks at one page. Returns False where it has to wait, for a shard or for blocks without a row."""
        now = self._clock.monotonic()
        if self._after is not None and len(self._suspects) < SUSPECTS_MAX:
            page = await owned_page(self._device, self._after, PAGE, self._before)
            self._after = page[-1][0].key if len(page) == PAGE else None
            self._suspects += ((one.key.block, by, inf) for one, by in page if by and by.bucket in self._buckets)
            return True
        asked = list(islice(self._suspects, PAGE))
        try:
            rows = await shards.rows([(block, by) for block, by, _ in asked], deadline=now + CALL_SECONDS)
        except DwError:
            return False
        unnamed = [block for block, _, _ in asked if block not in rows]
        held = {one.key.block for one in await self._device.held(unnamed, verify=False)}
        for _ in asked:
            self._suspects.popleft()
        left = [(block, by, min(since, now)) for block, by, since in asked if block in held]
        self._suspects += left
        self.found = any(now - since >= SETTLE_SECONDS for _, _, since in left)
        return self.found or len(left) < len(asked)

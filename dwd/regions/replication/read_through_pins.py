"""Pins the object versions that other regions are reading, so that their downloads outlast an overwrite or a delete.

A pin keeps a version's blocks from being deleted. Other regions ask block by block, and do not say when a download
ends. So a pin expires after an idle period.

Hazard: once a version is deleted, only its pins still list its blocks, and pins are kept only in memory. The download
therefore fails if every node that pinned the version restarts.
"""

from __future__ import annotations

import asyncio
from collections.abc import Hashable
from contextlib import ExitStack

import structlog

from dwd.base.errors import Busy
from dwd.base.ids import RegionId
from dwd.blocks.pins.registry import SHARE_SECONDS, Pin
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.core.shard.queries import GetBlocks, ObjectAnswer
from dwd.meta.core.shard.rows import ObjectRow, PlacedBlock
from dwd.objects.context import Context
from dwd.objects.moved_blocks import find_moved_block

IDLE_SECONDS = 1_800.0
"""How long an unused pin lasts. It is enough for a client to read a block at 20 kbit/s."""
VERSIONS_MAX = 1_024
BLOCKS_MAX = 50_000

_log = structlog.get_logger("dwd.federation")


class _PinnedVersion:
    def __init__(self, context: Context, row: ObjectRow, answer: ObjectAnswer) -> None:
        self.row, self.blocks, self.created = row, answer.blocks, context.clock.monotonic()
        self.is_replaced = False
        self.readers: dict[RegionId, BucketRow] = {}
        """The regions that were allowed to read the version, each with the bucket's row at that time."""
        self.pin = Pin(context.pins, row.bucket, answer.blocks)
        if answer.more:
            offset = answer.blocks[-1].end
            query = GetBlocks(
                bucket=row.bucket,
                key=row.key,
                manifest=row.manifest,
                offset=offset,
                length=row.size - offset,
                limit=len(answer.blocks),
                even_deleted=True,
            )
            self.pin.rest = context.pins.open_list(query, context.meta, context.clock, context.tasks)
        self.stack = ExitStack()
        self.stack.enter_context(self.pin)


class ReadThroughPins:
    """Keeps the versions that other regions read from this node pinned, so that their blocks are not deleted.

    Above VERSIONS_MAX or BLOCKS_MAX, the least recently used pins are released.
    """

    def __init__(self, context: Context) -> None:
        self._context = context
        self._versions: dict[Hashable, _PinnedVersion] = {}
        self._timers: dict[Hashable, asyncio.TimerHandle] = {}
        """The expiry timers, least recently used first."""

    def renew(self, name: Hashable) -> bool:
        """Extends the version's pin. Returns whether the pin exists and was created less than SHARE_SECONDS ago."""
        if (version := self._versions.get(name)) is None:
            return False
        if timer := self._timers.pop(name, None):
            timer.cancel()
        self._timers[name] = asyncio.get_running_loop().call_later(IDLE_SECONDS, self._release, name)
        return self._context.clock.monotonic() - version.created < SHARE_SECONDS

    def add_reader(self, name: Hashable, region: RegionId, bucket: BucketRow) -> None:
        if version := self._versions.get(name):
            version.readers[region] = bucket

    def find_bucket(self, name: Hashable, region: RegionId) -> BucketRow | None:
        """Returns the bucket's metadata as of the region's last read of the pinned version, or None without a read."""
        version = self._versions.get(name)
        return version.readers.get(region) if version else None

    async def add(self, name: Hashable, row: ObjectRow, answer: ObjectAnswer) -> None:
        """Pins a version, given its first blocks in `answer`.

        If there is no room for the new pin, keeps the version's existing pin, or raises Busy if there is none.
        """
        try:
            with ExitStack() as stack:
                version = _PinnedVersion(self._context, row, answer)
                stack.enter_context(version.stack)
                if version.pin.rest:
                    await self._context.pins.load_before_merge(version.pin.rest)
                _ = stack.pop_all()
        except Busy:
            if name in self._versions:
                return
            raise
        if name in self._versions:
            version.readers = self._versions[name].readers
            self._release(name)
        self._versions[name] = version
        _ = self.renew(name)
        while len(self._versions) > VERSIONS_MAX or self._count_blocks() > BLOCKS_MAX:
            oldest = next(iter(self._timers))
            if self._versions[oldest].is_replaced:
                _log.warning(
                    "too many downloads by other regions: one of a deleted object may be cut",
                    hint="repeat a failed download",
                )
            self._release(oldest)

    async def find_block(self, name: Hashable, offset: int, deadline: float) -> PlacedBlock | None:
        """Returns the block at byte `offset` of an overwritten or deleted version, or None if no pin here lists it."""
        if (version := self._versions.get(name)) is None or offset >= version.row.size:
            return None
        _ = self.renew(name)
        version.is_replaced, blocks = True, version.blocks
        if version.pin.rest and offset >= version.pin.rest.start:
            blocks = (await version.pin.rest.read_page(offset)).blocks
        placed = next((placed for placed in blocks if offset < placed.end), None)
        return placed and (await find_moved_block(self._context.meta, version.row, placed, deadline) or placed)

    def _count_blocks(self) -> int:
        return sum(len(version.blocks) for version in self._versions.values())

    def _release(self, name: Hashable) -> None:
        self._timers.pop(name).cancel()
        self._versions.pop(name).stack.close()

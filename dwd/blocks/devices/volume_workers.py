"""Upkeep of this node's devices: the index flushed, sparse volumes compacted, sooner and more of them when space is
short.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial

import structlog

from dwd.base.blocks import Owner
from dwd.base.errors import NoSpace
from dwd.base.ids import DeviceId, Stamp, hex_id
from dwd.blocks.devices.device import Device
from dwd.blocks.devices.device_facts import DeviceState
from dwd.blocks.devices.fragments import CopyKey
from dwd.blocks.devices.ports import DeviceService
from dwd.blocks.devices.service import LocalFragments
from dwd.blocks.devices.volumes.compaction import COPY_BYTES, Compaction, sparse_volume
from dwd.blocks.devices.volumes.fragment import FragmentKey
from dwd.blocks.devices.volumes.sizes import LIVE_SHARE
from dwd.blocks.devices.volumes.volumes import OVERLAY_FLUSH_ROWS, Volumes
from dwd.runtime.observability import metrics
from dwd.runtime.observability.metrics import Audience
from dwd.runtime.worker import Progress

IDLE_SECONDS = 60.0
SHORT_SECONDS = 2.0

_log = structlog.get_logger("dwd.blocks")
_COMPACTED = metrics.counter(
    "dwd.blocks.compacted", "Bytes of sparse volumes scanned by compaction", "By", needed_by=Audience.PLANNERS
)


class IndexWorker:
    """Worker "blocks.index": moves what memory knows of new fragments into the index."""

    name = "blocks.index"
    idle_seconds = 5.0

    def __init__(self, local: LocalFragments) -> None:
        self._local = local

    async def work(self) -> Progress:
        busy = False
        for volumes in open_volumes(self._local):
            if volumes.overlay_rows:
                await volumes.flush()
                busy |= volumes.overlay_rows >= OVERLAY_FLUSH_ROWS
        return Progress.BUSY if busy else Progress.IDLE


class CompactionWorker:
    """Worker "blocks.compaction": a few megabytes of one volume at a time, which is sparse or which a purge has
    found. `on_bad` is told of fragments that proved unreadable on the way.
    """

    name = "blocks.compaction"

    def __init__(self, local: LocalFragments, on_bad: Callable[[DeviceId, FragmentKey, str], None]) -> None:
        self._local, self._on_bad = local, on_bad
        self._under_way: dict[DeviceId, tuple[Volumes, Compaction]] = {}
        self._short = False
        """A device nears its reserve, had no space for what was to be moved, or has a purge that waits."""

    @property
    def idle_seconds(self) -> float:
        """Shorter while space is short somewhere: writers wait for what was deleted."""
        return SHORT_SECONDS if self._short else IDLE_SECONDS

    async def work(self) -> Progress:
        busy = self._short = False
        for device in self._local.devices():
            if device.state is not DeviceState.OPEN:
                continue
            try:
                busy |= await self._step(device)
            except NoSpace as error:  # the others are not to wait for it; nothing is lost, and it is tried again
                self._short = True
                _log.warning("not enough free space to compact a volume", device=hex_id(device.id), error=str(error))
        return Progress.BUSY if busy else Progress.IDLE

    async def _step(self, device: Device) -> bool:
        volumes = device.volumes
        opened, compaction = self._under_way.pop(device.id, (None, None))
        if compaction is None or opened is not volumes:
            if compaction is not None:
                compaction.close()
            share = await device.sparse_below()
            self._short |= share > LIVE_SHARE
            purge, shards, segment = self._local.purges.due(device), self._local.purges.shards, None
            if purge is None or purge.waits or share > LIVE_SHARE:  # a purge needs space too
                segment = await sparse_volume(volumes, live_share_min=share)
            if segment is None:
                if purge is None or shards is None:
                    return False
                async with self._local.piece(device.id, COPY_BYTES):
                    segment = await purge.step(shards)
                self._short |= purge.waits
                if segment is None:
                    return not purge.waits
            compaction = Compaction(volumes, segment, partial(self._on_bad, device.id))
        try:
            async with self._local.piece(device.id, COPY_BYTES):
                moved = await compaction.step()
        except BaseException:
            compaction.close()
            raise
        if moved is not None:
            self._under_way[device.id] = volumes, compaction
            _COMPACTED.add(moved)
        return True


class SweptHere:
    """The devices of this node, as the orphan sweep sees them."""

    def __init__(self, local: DeviceService) -> None:
        self._local = local

    def devices(self) -> list[SweptVolumes]:
        return [SweptVolumes(self._local, device) for device in self._local.writable()]


class SweptVolumes:
    """Implements `dwd.blocks.healing.orphans.SweptDevice`."""

    def __init__(self, local: DeviceService, device: DeviceId) -> None:
        self._local, self.id = local, device

    async def aged(self, after: FragmentKey, limit: int, before: Stamp) -> list[tuple[CopyKey, Owner | None]]:
        return await self._local.aged(self.id, after, limit, before)

    async def delete_copies(self, copies: Sequence[CopyKey], *, deadline: float) -> None:
        await self._local.delete_copies(self.id, copies, deadline=deadline)


def open_volumes(local: LocalFragments) -> list[Volumes]:
    return [device.volumes for device in local.devices() if device.state is DeviceState.OPEN]

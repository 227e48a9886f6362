"""Makes the trash give way before one of this node's disks is full, and tells the disks how much of them it holds.

Hazard: a device's part of the trash is an estimate. It assumes that the trash has the same redundancy and placement as
all other data. Each round measures the disks again, so a wrong estimate does not keep them full.
"""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Mapping, Sequence
from contextlib import suppress

from dwd.api.admin.context import DeviceReport
from dwd.base.errors import DwError
from dwd.base.ids import CONTROL_GROUP, hex_id
from dwd.base.units import GIB, MIB
from dwd.blocks.devices.volume_workers import CompactionWorker
from dwd.blocks.healing.gc import GcWorker
from dwd.features.context import FeatureContext
from dwd.features.trash import signals
from dwd.features.trash.core.headroom import DEVICE_SHARE, METADATA_SHARE, DiskSpace, Headroom, RecentPeak
from dwd.features.trash.disks import LocalDisks
from dwd.features.trash.eviction import Evictor
from dwd.features.trash.survey import compute_reach_seconds, get_survey
from dwd.meta.disk.reclaiming import KIND, Reclaimable
from dwd.meta.disk.vacuum_worker import VacuumWorker
from dwd.meta.records import Records
from dwd.meta.workers.upkeep import UpkeepWorker
from dwd.runtime.observability.metrics import Reading
from dwd.runtime.worker import UNTIL_CHANGE, Progress

TIGHT_BYTES = 8 * GIB
"""The free space below which a disk is measured every second."""
TIGHT_SECONDS, ROOMY_SECONDS = 1.0, 5.0
QUIET_SECONDS = 15.0
"""How often an idle node with a trash checks whether another program fills its disks."""
REMOTE_SECONDS = 600.0
"""How often a node with enough space reads the shards of which it has no replica. That wakes them."""
SETTLE_SECONDS = 20.0
"""How long dropped entries count as still being on the disks, so that their space is not freed twice."""
RECLAIM_SECONDS_MAX = 60.0
"""How long after the trash was emptied writers still wait for garbage collection and compaction."""
REPORTED_BYTES_MIN = MIB


class TrashSpaceWorker:
    name = "trash.space"

    def __init__(self, context: FeatureContext) -> None:
        self._context, self._clock, self._disks = context, context.clock, context.get(LocalDisks)
        self._survey, self.evictor = get_survey(context), Evictor(context)
        self._reports = Records(KIND, Reclaimable, meta=context.meta, clock=context.clock)
        self._headrooms: defaultdict[int, Headroom] = defaultdict(lambda: Headroom(DEVICE_SHARE))
        self._metadata_headroom = Headroom(METADATA_SHARE)
        self._block_bytes, self._meta_bytes = RecentPeak(SETTLE_SECONDS), RecentPeak(SETTLE_SECONDS)
        self._is_tight = self._is_short = self._is_reclaiming = self._was_collecting = False
        self._held_at = -math.inf

    @property
    def idle_seconds(self) -> float:
        return TIGHT_SECONDS if self._is_tight else ROOMY_SECONDS

    @property
    def quiet_seconds(self) -> float:
        return QUIET_SECONDS if self._is_reclaiming else UNTIL_CHANGE

    async def work(self) -> Progress:
        """Measures the disks, and drops some of the oldest entries if one is short of space."""
        await self._survey.refresh(remote_seconds=ROOMY_SECONDS if self._is_short else REMOTE_SECONDS)
        shards, totals, now = self._survey.shards.values(), self._survey.list_totals(), self._clock.monotonic()
        block_bytes = sum(total.block_bytes for total in totals)
        stored_bytes = max(1, block_bytes, sum(usage.stored for shard in shards for usage in shard.usage))
        is_collecting = any(shard.is_collecting for shard in shards)
        if block_bytes + sum(total.meta_bytes for total in totals) >= REPORTED_BYTES_MIN:
            self._held_at = now
        if not is_collecting and not self._was_collecting:  # a device counts its deletions a moment later
            self._block_bytes.clear()
        self._was_collecting = is_collecting
        devices = await self._measure_devices(block_bytes / stored_bytes, recount=bool(totals) or self._is_reclaiming)
        metadata = self._measure_metadata(devices)
        spaces = [*devices.values(), *filter(None, [metadata])]
        self._is_tight = any(space.free < TIGHT_BYTES for space in spaces)
        block_bytes = sum(total.block_bytes for total in self._survey.list_totals())  # deletions may have gone on
        has_more = await self._relieve_devices(devices, block_bytes, max(stored_bytes, block_bytes))
        if (metadata := self._measure_metadata(devices)) is not None:
            has_more |= await self._relieve_metadata(metadata)
        is_freeing = is_collecting or any(space.dead > space.uncompactable for space in spaces)
        self._is_reclaiming = now < self._held_at + (RECLAIM_SECONDS_MAX if is_freeing else ROOMY_SECONDS)
        if devices and all(space.is_filled_by_others for space in devices.values()):
            self._is_reclaiming = False  # writers would wait in vain
        if now < self.evictor.evicted_at + SETTLE_SECONDS:
            for worker in (UpkeepWorker, GcWorker, CompactionWorker):
                self._context.workers.wake(worker.name)
        self._was_collecting |= self.evictor.evicted_at >= now
        await self._publish_report()
        return Progress.BUSY if has_more else Progress.IDLE

    async def _measure_devices(self, trash_share: float, *, recount: bool) -> dict[int, DiskSpace]:
        """Returns the space of each file system that has writable devices."""
        views = self._context.topology.devices()
        by_file_system: defaultdict[int, list[DeviceReport]] = defaultdict(list)
        if recount:  # its free space may be a second old, and lack a volume that compaction has just removed
            await self._context.blocks.devices(recount=True)
        for report in await self._context.blocks.devices(recount=False):
            if report.failed or report.hung or report.rebuilding or not report.total:
                continue
            if (trash := int(report.used * trash_share)) != report.trash:
                with suppress(DwError):  # the device's process is restarting
                    await self._disks.devices.set_trash_bytes(report.device, trash)
            if not report.read_only and report.device in views and views[report.device].is_placeable:
                by_file_system[report.file_system_id or report.device].append(report)
        spaces = {key: self._sum_devices(reports, trash_share) for key, reports in by_file_system.items()}
        self._disks.trash_by_path = {
            report.path: spaces[key].trash for key, reports in by_file_system.items() for report in reports
        }
        return spaces

    def _sum_devices(self, reports: Sequence[DeviceReport], trash_share: float) -> DiskSpace:
        first, used = reports[0], sum(report.used for report in reports)
        holds_metadata = first.file_system_id == self._disks.metadata_file_system
        reserve = max(first.reserve, self._disks.metadata.low_bytes if holds_metadata else 0)
        dead = sum(report.dead for report in reports)
        return DiskSpace(free=first.free - reserve, used=used, trash=int(used * trash_share), dead=dead)

    def _measure_metadata(self, devices: Mapping[int, DiskSpace]) -> DiskSpace | None:
        """Returns the space of the metadata disk. What devices on the same disk will give back counts as free."""
        disk = self._disks.metadata
        shared = devices.get(self._disks.metadata_file_system, DiskSpace(free=0, used=0, trash=0))
        rows = sum(
            total.meta_bytes for shard in self._survey.shards.values() if shard.position for total in shard.trash
        )
        disk.trash = rows + shared.trash
        free = disk.free + disk.reusable + shared.trash + shared.dead - disk.low_bytes
        return DiskSpace(free=free, used=rows, trash=rows) if disk.total else None

    async def _relieve_devices(self, devices: Mapping[int, DiskSpace], block_bytes: int, stored_bytes: int) -> bool:
        """Frees the share of all blocks that the neediest file system must lose. Returns whether more must go."""
        on_devices = self._block_bytes.add(block_bytes, self._clock.monotonic())
        deficits = [(self._headrooms[key].compute_deficit(space), space) for key, space in devices.items()]
        short = [
            (deficit / space.used, space)
            for deficit, space in deficits
            if deficit and space.used and not space.is_filled_by_others
        ]
        self._is_short = bool(short)
        if not short:
            return False
        share, neediest = max(short, key=lambda pair: pair[0])
        kept = max(0.0, on_devices - share * (stored_bytes + on_devices - block_bytes))
        if not kept and neediest.is_full:  # entries that once shared their blocks are counted as holding none
            return await self.evictor.shrink(list(self._survey.shards), meta_bytes=0)
        return await self.evictor.shrink(list(self._survey.shards), block_bytes=kept)

    async def _relieve_metadata(self, space: DiskSpace) -> bool:
        on_disk = self._meta_bytes.add(space.trash, self._clock.monotonic())
        if not (deficit := self._metadata_headroom.compute_deficit(space)) or not space.trash:
            return False
        local = [group for group, shard in self._survey.shards.items() if shard.position]
        has_more = await self.evictor.shrink(local, meta_bytes=max(0, on_disk - deficit))
        self._context.workers.wake(VacuumWorker.name)  # it counts the free pages
        return has_more

    async def _publish_report(self) -> None:
        """Publishes or withdraws this node's report, and deletes those of removed nodes."""
        view, name = self._context.meta.view, hex_id(self._context.node)
        reported = {record.name for record in self._reports.read_local(view)}
        if self._is_reclaiming != (name in reported):
            await (self._reports.put(name, Reclaimable()) if self._is_reclaiming else self._reports.remove(name))
        for removed in reported - {hex_id(row.node) for row in view.topology().nodes}:
            await self._reports.remove(removed)


def build_workers(context: FeatureContext) -> tuple[TrashSpaceWorker]:
    """Builds the worker, and exports the gauges of the trash."""
    worker, totals = TrashSpaceWorker(context), get_survey(context).list_totals

    def if_leading(value: float) -> Reading:
        return [(value, {})] if context.meta.leads(CONTROL_GROUP) else []

    for stop in (
        signals.SIZE.watch(lambda: if_leading(sum(total.size for total in totals()))),
        signals.REACH.watch(lambda: if_leading(compute_reach_seconds(totals(), context.clock.unix_ms()))),
        signals.REACH_LOST.watch(worker.evictor.get_reach_lost),
    ):
        context.stack.callback(stop)
    return (worker,)

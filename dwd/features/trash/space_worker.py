"""Makes the trash give way before one of this node's disks is full, and tells the disks how much of them it holds.

Hazard: a device's part of the trash assumes that the trash has the same redundancy and placement as all other data.
Eviction does not rely on that, because it measures what each step gains.
"""

import math
from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace

from dwd.api.admin.context import DeviceReport
from dwd.base.errors import DwError
from dwd.base.ids import CONTROL_GROUP, GroupId, hex_id
from dwd.base.limits import BUNDLED_BYTES_MAX, disk_reserve_bytes
from dwd.base.units import GIB
from dwd.blocks.devices.volume_workers import CompactionWorker
from dwd.blocks.healing.gc import GcWorker
from dwd.features.context import FeatureContext
from dwd.features.trash import signals
from dwd.features.trash.bundle_sweep import BundleSweep
from dwd.features.trash.core.headroom import SPARE_BYTES_MIN, DiskSpace, Headroom
from dwd.features.trash.disks import LocalDisks
from dwd.features.trash.eviction import Evictor
from dwd.features.trash.losses import LossReporter
from dwd.features.trash.survey import Place, compute_reach_seconds, get_survey
from dwd.meta.core.shard.queries import QUERY_PAGE_MAX
from dwd.meta.disk.reclaiming import KIND, Reclaimable
from dwd.meta.disk.vacuum_worker import VacuumWorker
from dwd.meta.records import Records
from dwd.meta.store.databases import Databases
from dwd.meta.store.vacuum import measure_used_bytes
from dwd.meta.trash.buckets import exists
from dwd.meta.workers.upkeep import UpkeepWorker
from dwd.runtime.observability.metrics import Reading
from dwd.runtime.worker import UNTIL_CHANGE, Progress

DEAD_SHARE = 0.15
"""A device wants this share as room, and its reserve once more. With less, compaction copies fuller volumes."""
TIGHT_BYTES = 8 * GIB
"""The room below which a disk is measured more often."""
TIGHT_SECONDS, ROOMY_SECONDS = 1.0, 5.0
SECONDS_PER_BUCKET, SHORT_SECONDS_PER_BUCKET = 0.002, 0.0002
"""Each bucket with a trash lengthens the pause, because a pass reads it. Less so while a disk is short of space.

A folded bucket only delays the next reading of its shard, so the disks are still measured as often.
"""
QUIET_SECONDS = 15.0
"""How often an idle node with a trash checks whether another program fills its disks."""
REMOTE_SECONDS = 600.0
"""How often a node with enough space reads the shards of which it has no replica. That wakes them."""
RECLAIM_SECONDS_MAX = 60.0
"""How long after the trash was emptied writers still wait for garbage collection and compaction."""
METADATA = -1
"""The key of the metadata disk among the IDs of the devices' file systems."""


class TrashSpaceWorker:
    name = "trash.space"

    def __init__(self, context: FeatureContext) -> None:
        self._context, self._clock, self._disks = context, context.clock, context.get(LocalDisks)
        self.losses = LossReporter(context.meta, context.clock)
        self._survey, self.evictor = get_survey(context), Evictor(context, self.losses)
        self._sweep = BundleSweep(context)
        self._reports = Records(KIND, Reclaimable, meta=context.meta, clock=context.clock)
        self._headrooms: defaultdict[int, Headroom] = defaultdict(Headroom)
        self._is_short = self._is_reclaiming = self._has_dead_bytes = False
        self._held_at, self._released_row_bytes = -math.inf, 0
        self._used_bytes: dict[GroupId, int] = {}
        self._stepped: Mapping[int, DiskSpace] = {}
        """The devices for which the last step was taken, as they were before it."""
        self.idle_seconds = ROOMY_SECONDS

    @property
    def quiet_seconds(self) -> float:
        return QUIET_SECONDS if self._is_reclaiming or self.losses.unrecorded else UNTIL_CHANGE

    async def work(self) -> Progress:
        """Measures the disks, and takes the next step for one that is short of space."""
        self.losses.report_from_shards(self._context.get(Databases).meter.pop_losses())
        remote_seconds = ROOMY_SECONDS if self._is_short else REMOTE_SECONDS
        await self._survey.refresh(
            remote_seconds=remote_seconds, seconds_per_page=QUERY_PAGE_MAX * self._get_seconds_per_bucket()
        )
        self._follow_blocks(await self.evictor.report_late_drops())
        devices = await self._measure_devices()
        unhelped = self._find_unhelped(devices)
        if unhelped:
            guess = sum(self._survey.guess_blocks().values())
            devices |= {key: replace(devices[key], weight=guess) for key in unhelped}
        if self._headrooms[METADATA].is_waiting:
            self._count_released_pages()
        spaces, now = devices | self._measure_metadata(devices), self._clock.monotonic()
        self._is_short = any(space.room < space.wanted and space.weight for space in devices.values())
        excesses = {key: self._headrooms[key].plan_step(space, now) for key, space in spaces.items()}
        is_stalled = any(self._headrooms[key].is_waiting and space.is_settled for key, space in devices.items())
        if any(excesses.values()) and self._survey.count_unnamed() >= QUERY_PAGE_MAX:
            await self._survey.refresh(remote_seconds=remote_seconds)  # old figures may lack whoever churns now
        if excess := excesses.pop(METADATA, 0):
            await self._evict_rows(spaces[METADATA], excess)
        if any(excesses.values()) and not self._sweep.is_busy:
            await self._evict_blocks(devices, excesses, unhelped)
        is_full = any(space.is_full and space.size > 0 for space in devices.values())
        has_more = await self._sweep.advance(is_needy=is_full or is_stalled)
        if self._is_reclaiming and (is_full or any(self._headrooms[key].is_waiting for key in devices)):
            for worker in (UpkeepWorker, GcWorker, CompactionWorker):
                self._context.workers.wake(worker.name)
        await self._publish_report(spaces, devices)
        await self.losses.record_events()
        is_tight = self._is_short or any(space.room < TIGHT_BYTES for space in spaces.values())
        pause = TIGHT_SECONDS if is_tight else ROOMY_SECONDS
        self.idle_seconds = pause + self._get_seconds_per_bucket() * len(self._survey.list_totals())
        return Progress.BUSY if has_more else Progress.IDLE

    def _get_seconds_per_bucket(self) -> float:
        is_urgent = self._is_short or self._headrooms[METADATA].is_waiting
        return SHORT_SECONDS_PER_BUCKET if is_urgent else SECONDS_PER_BUCKET

    async def _evict_rows(self, space: DiskSpace, excess: int) -> None:
        headroom, weigh = self._headrooms[METADATA], self._survey.weigh_local_rows
        self._used_bytes = {}
        self._count_released_pages()
        spared = headroom.list_spared(space, self._clock.monotonic())
        if lost := await self.evictor.evict(weigh, excess, spared, of_blocks=False, is_full=space.is_full):
            headroom.begin_step(space, lost.total(), self._clock.monotonic(), {place.bucket_id for place in lost})
            self._count_released_pages()  # before writers fill them again
            self._context.workers.wake(VacuumWorker.name)  # it counts them as room

    def _count_released_pages(self) -> None:
        databases = self._context.get(Databases)
        for group in filter(self._context.meta.position, (CONTROL_GROUP, *self._survey.shards)):
            with suppress(DwError):  # the replica has left this node
                used = databases.readers(group).run_in_transaction(measure_used_bytes)
                self._released_row_bytes += max(0, self._used_bytes.get(group, used) - used)
                self._used_bytes[group] = used

    def _find_unhelped(self, devices: Mapping[int, DiskSpace]) -> set[int]:
        """Returns the full disks that the weighed trash cannot free. They try the entries that weigh nothing."""
        full = {key: space for key, space in devices.items() if space.is_full}
        weights, unhelped = self._survey.weigh_blocks() if full else {}, set[int]()
        for key, space in full.items():
            spared = self._headrooms[key].list_spared(space, self._clock.monotonic())
            weight = sum(weight for place, weight in weights.items() if place.bucket_id not in spared)
            if space.room + weight * space.scale < SPARE_BYTES_MIN or not weight:
                unhelped.add(key)
        return unhelped

    async def _evict_blocks(
        self, devices: Mapping[int, DiskSpace], excesses: Mapping[int, int], unhelped: Collection[int]
    ) -> None:
        """Takes a step for the disk that needs the largest, or for the next if no bucket can help that one."""
        self._stepped = {key: devices[key] for key in excesses if excesses[key]}
        for key in sorted(self._stepped, key=lambda key: -excesses[key]):
            space, weigh = devices[key], self._survey.guess_blocks if key in unhelped else self._survey.weigh_blocks
            spared = self._headrooms[key].list_spared(space, self._clock.monotonic())
            if any(weight and place.bucket_id not in spared for place, weight in weigh().items()):
                lost = await self.evictor.evict(weigh, excesses[key], spared, of_blocks=True, is_full=space.is_full)
                self._follow_blocks(lost)
                return

    def _follow_blocks(self, lost: Mapping[Place, int]) -> None:
        """Awaits the space of a step. A deleted bucket's bundles are not rewritten, and go with their last entry."""
        if not lost:
            return
        self._sweep.add(lost)
        view, totals = self._context.meta.view, self._survey.map_totals().items()
        small = {place for place, total in totals if total.size <= total.entries * BUNDLED_BYTES_MAX}
        bundled = {place for place in small.intersection(lost) if not exists(view, *place.bucket_id)}
        buckets, deferred = {place.bucket_id for place in lost.keys() - bundled}, sum(lost[place] for place in bundled)
        for key, space in self._stepped.items():
            self._headrooms[key].begin_step(space, sum(lost.values()), self._clock.monotonic(), buckets, deferred)

    async def _measure_devices(self) -> dict[int, DiskSpace]:
        """Returns the space of each file system that has writable devices."""
        views, weight = self._context.topology.devices(), sum(self._survey.weigh_blocks().values())
        stored = max(1, weight, self._survey.sum_stored())
        by_file_system: defaultdict[int, list[DeviceReport]] = defaultdict(list)
        if weight or self._is_reclaiming:  # its free space may be a second old, and lack a volume that has just gone
            await self._context.blocks.devices(recount=True)
        reports = await self._context.blocks.devices(recount=False)
        for report in reports:
            if report.failed or report.hung or report.rebuilding or not report.total:
                continue
            if (trash := report.used * weight // stored) != report.trash:
                with suppress(DwError):  # the device's process is restarting
                    await self._disks.devices.set_trash_bytes(report.device, trash)
            if not report.read_only and report.device in views and views[report.device].is_placeable:
                by_file_system[report.file_system_id or report.device].append(report)
        spaces = {key: self._sum_devices(sharers, weight, stored) for key, sharers in by_file_system.items()}
        self._disks.trash_by_path = {
            report.path: spaces[key].trash for key, sharers in by_file_system.items() for report in sharers
        }
        self._has_dead_bytes = any(report.dead for report in reports)
        return spaces

    def _sum_devices(self, reports: Sequence[DeviceReport], weight: int, stored: int) -> DiskSpace:
        first, used = reports[0], sum(report.used for report in reports)
        holds_metadata = first.file_system_id == self._disks.metadata_file_system
        reserve = max(first.reserve, disk_reserve_bytes(first.total) if holds_metadata else 0)
        room = first.free + sum(report.dead for report in reports) - reserve
        return DiskSpace(
            room=room,
            used=used,
            wanted=reserve + DEAD_SHARE * (room + used),
            weight=weight,
            scale=used / stored,
            released=sum(report.released for report in reports),
            dropped=self._survey.dropped_bytes,
            is_settled=not any(shard.is_collecting for shard in self._survey.shards.values()),
        )

    def _measure_metadata(self, devices: Mapping[int, DiskSpace]) -> dict[int, DiskSpace]:
        """Returns the space of the metadata disk. What devices on the same disk will give back counts as room.

        It wants all the room that it can get, because repairing or splitting a shard copies its trash too.
        """
        disk, rows = self._disks.metadata, sum(self._survey.weigh_local_rows().values())
        room, disk.trash = disk.free - disk_reserve_bytes(disk.total), rows
        if shared := devices.get(self._disks.metadata_file_system):
            room, disk.trash = max(room, shared.spare), rows + shared.trash
        room += disk.reusable
        space = DiskSpace(room=room, used=rows, wanted=math.inf, weight=rows, released=self._released_row_bytes)
        return {METADATA: space} if disk.total else {}

    async def _publish_report(self, spaces: Mapping[int, DiskSpace], devices: Mapping[int, DiskSpace]) -> None:
        """Tells writers whether waiting for space is worthwhile, and deletes the reports of removed nodes."""
        view, name, now = self._context.meta.view, hex_id(self._context.node), self._clock.monotonic()
        self._held_at = max(self._held_at, self._sweep.rewritten_at)
        if any(self._headrooms[key].can_help(space) for key, space in spaces.items()):
            self._held_at = now
        is_freeing = self._has_dead_bytes or not all(space.is_settled for space in devices.values())
        is_filled_by_others = bool(devices) and all(space.size < 0 for space in devices.values())
        until = self._held_at + (RECLAIM_SECONDS_MAX if is_freeing else ROOMY_SECONDS)
        self._is_reclaiming = now < until and not is_filled_by_others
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
        signals.REACH_LOST.watch(worker.losses.read_lost),
    ):
        context.stack.callback(stop)
    return (worker,)

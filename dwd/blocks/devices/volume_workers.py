"""Background workers that flush each device's fragment index and compact its volumes.

A volume is an append-only file of fragments. It is sparse if much of its data has been deleted. Compaction copies the
live fragments out of a sparse volume, and is more aggressive when space is low.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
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
from dwd.blocks.devices.volumes.compaction import COPY_BYTES, Compaction, choose_sparse_volume
from dwd.blocks.devices.volumes.fragment import FragmentKey
from dwd.blocks.devices.volumes.sizes import LIVE_SHARE
from dwd.blocks.devices.volumes.volumes import OVERLAY_FLUSH_ROWS, Volumes
from dwd.runtime.isolated_steps import IsolatedSteps
from dwd.runtime.journal.appender import Tail
from dwd.runtime.observability import metrics
from dwd.runtime.observability.metrics import Audience
from dwd.runtime.tasks import Tasks
from dwd.runtime.worker import Progress

IDLE_SECONDS = 10.0
SHORT_SECONDS = 2.0
KEPT_SECONDS = 600.0
"""The delay before compaction tries again to read the fragments that it had to leave in a volume."""

_log = structlog.get_logger("dwd.blocks")
_COMPACTED = metrics.counter(
    "dwd.blocks.compacted", "Bytes of sparse volumes scanned by compaction", "By", needed_by=Audience.PLANNERS
)


class IndexWorker:
    """Flushes the in-memory records of new fragments to each device's index."""

    name = "blocks.index"
    idle_seconds = 5.0

    def __init__(self, local: LocalFragments, tasks: Tasks | None = None) -> None:
        self._local, self._steps = local, IsolatedSteps[Volumes](tasks)

    async def work(self) -> Progress:
        """Flushes each device's pending index changes to its database."""
        changed = [volumes for volumes in list_open_volumes(self._local) if volumes.unflushed_count]
        return await self._steps.run(changed, self._flush)

    async def _flush(self, volumes: Volumes) -> bool:
        await volumes.flush()
        return volumes.unflushed_count >= OVERLAY_FLUSH_ROWS


@dataclass(slots=True)
class _DeviceCompaction:
    """A device's compaction state since it was last opened."""

    device: Device
    under_way: Compaction | None = None
    idle_at: Tail | None = None
    """The write position at the last search that found nothing to compact.

    The device counts as idle until its write position changes.
    """
    settled_share: float = 0.0
    """A lower bound on the share of live data in each volume. It is valid while the device stays idle."""
    is_urgent: bool = False
    """Whether the device needs frequent polling.

    It does if it is low on free space, if compaction ran out of space, or if a purge is waiting.
    """
    kept: dict[int, float] = field(default_factory=dict)
    """The volumes in which compaction left fragments that it could not read, and when to try each again."""


class CompactionWorker:
    """Compacts volumes a few megabytes at a time, and reports unreadable fragments to `on_bad`.

    It compacts sparse volumes, and volumes selected by a purge, which erases the deleted data of given buckets.
    """

    name = "blocks.compaction"

    def __init__(
        self, local: LocalFragments, on_bad: Callable[[DeviceId, FragmentKey, str], None], tasks: Tasks | None = None
    ) -> None:
        self._local, self._on_bad, self._steps = local, on_bad, IsolatedSteps[Volumes](tasks)
        self._states: dict[Volumes, _DeviceCompaction] = {}

    @property
    def idle_seconds(self) -> float:
        """The polling interval. It is shorter while any device is low on space, because writers are waiting."""
        return SHORT_SECONDS if any(state.is_urgent for state in self._states.values()) else IDLE_SECONDS

    async def work(self) -> Progress:
        """Runs one step of compaction or purging on each writable device."""
        previous = self._states
        self._states = states = {
            device.volumes: previous.get(device.volumes) or _DeviceCompaction(device)
            for device in self._local.devices()
            if device.state is DeviceState.OPEN
        }
        for closed in previous.keys() - states.keys():
            if compaction := previous[closed].under_way:
                compaction.close()
        return await self._steps.run(states, lambda volumes: self._advance_compaction(volumes, states[volumes]))

    async def _advance_compaction(self, volumes: Volumes, state: _DeviceCompaction) -> bool:
        try:
            if state.under_way is None and not await self._start_compaction_or_purge(volumes, state):
                return False
            await self._run_compaction_step(volumes, state)
        except NoSpace as error:  # nothing is lost, and it is tried again
            state.is_urgent = True
            _log.warning(
                "not enough free space to compact a volume",
                device=hex_id(state.device.id),
                error=str(error),
                hint="add a device",
            )
            return False
        return True

    async def _start_compaction_or_purge(self, volumes: Volumes, state: _DeviceCompaction) -> bool:
        """Begins a compaction or advances a purge. Returns False if there is nothing to do."""
        device = state.device
        await _release_kept_volumes(volumes, state, self._local.clock.monotonic())
        share = await device.get_compaction_threshold()
        state.is_urgent = share > LIVE_SHARE
        purge, shards, segment = self._local.purges.find_pending(device), self._local.purges.shards, None
        if purge is None or purge.waits or share > LIVE_SHARE:  # a purge needs space too
            segment = await _find_sparse_volume(volumes, state, share)
        if segment is None:
            if purge is None or shards is None:
                return False
            async with self._local.reserve_memory(device.id, COPY_BYTES):
                segment = await purge.step(shards)
            if segment in state.kept:
                purge.waits, segment = True, None
            state.is_urgent |= purge.waits
            if segment is None:
                return not purge.waits
        state.under_way = Compaction(volumes, segment, partial(self._on_bad, device.id))
        return True

    async def _run_compaction_step(self, volumes: Volumes, state: _DeviceCompaction) -> None:
        compaction, state.under_way = state.under_way, None
        if compaction is None:
            return
        try:
            async with self._local.reserve_memory(state.device.id, COPY_BYTES):
                moved = await compaction.step()
            _COMPACTED.add(moved or 0)
            if moved is not None and self._states.get(volumes) is state:
                state.under_way = compaction
            elif compaction.keeps_volume:
                state.kept[compaction.segment] = self._local.clock.monotonic() + KEPT_SECONDS
        finally:
            if state.under_way is None:
                compaction.close()


async def _release_kept_volumes(volumes: Volumes, state: _DeviceCompaction, now: float) -> None:
    """Lets compaction choose the kept volumes that are due, and those whose fragments have all been replaced."""
    if state.kept:
        in_use = await volumes.run(volumes.index.get_usage)
        kept = {segment: due for segment, due in state.kept.items() if segment in in_use and now < due}
        if kept != state.kept:
            state.kept, state.idle_at = kept, None


async def _find_sparse_volume(volumes: Volumes, state: _DeviceCompaction, share: float) -> int | None:
    """Returns the number of the volume to compact next, or None.

    A volume is sparse if its share of live data is below `share`. The search is skipped if an earlier one found nothing
    and the device has not changed since.
    """
    tail = volumes.tail
    is_quiet = tail == state.idle_at
    if is_quiet and share <= state.settled_share:
        return None
    segment = await choose_sparse_volume(volumes, live_share_min=share, is_quiet=is_quiet, skipped=state.kept)
    if segment is None:
        if is_quiet:
            await volumes.run(volumes.index.shrink)
        state.idle_at, state.settled_share = tail, share if is_quiet else 0.0
    return segment


class SweptHere:
    """Lists this node's writable devices for the sweep that deletes orphaned fragments."""

    def __init__(self, local: DeviceService) -> None:
        self._local = local

    def devices(self) -> list[SweptVolumes]:
        return [SweptVolumes(self._local, device) for device in self._local.writable()]


class SweptVolumes:
    """Lets the orphan sweep list and delete one device's fragments (`dwd.blocks.healing.orphans.SweptDevice`)."""

    def __init__(self, local: DeviceService, device: DeviceId) -> None:
        self._local, self.id = local, device

    async def aged(self, after: FragmentKey, limit: int, before: Stamp) -> list[tuple[CopyKey, Owner | None]]:
        """Lists a page of fragments whose blocks are older than `before`, with their owners."""
        return await self._local.aged(self.id, after, limit, before)

    async def delete_copies(self, copies: Sequence[CopyKey], *, deadline: float) -> None:
        await self._local.delete_copies(self.id, copies, deadline=deadline)


def list_open_volumes(local: LocalFragments) -> list[Volumes]:
    return [device.volumes for device in local.devices() if device.state is DeviceState.OPEN]

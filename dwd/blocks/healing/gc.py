"""Garbage-collects the fragments of unreferenced blocks and of failed writes.

Blocks in remote tiers (other S3 servers) are collected too. Such a block keeps its metadata row until the remote server
confirms the deletion.
"""

import asyncio
from collections import defaultdict, deque
from collections.abc import Mapping, Sequence

import structlog

from dwd.base import backoff
from dwd.base.blocks import Handoff, StoredBlock
from dwd.base.clock import Clock
from dwd.base.errors import DwError
from dwd.base.frozen import frozen
from dwd.base.ids import BlockId, DeviceId, GroupId, LogIndex, Stamp, stamp_from_unix_ms
from dwd.base.limits import CALL_SECONDS
from dwd.blocks.devices.fragments import BLOCKS_ASKED_MAX, Fragments
from dwd.blocks.devices.volumes.fragment import FragmentKey
from dwd.blocks.leftovers import Leftovers
from dwd.blocks.pins.guard import PinGuard
from dwd.blocks.placement.core.profiles import parse_scheme
from dwd.blocks.placement.core.remote_tiers import is_remote_tier
from dwd.blocks.placement.topology import DeviceHealth, Topology
from dwd.blocks.remote_tiers import TierStore
from dwd.meta.catalogue import BlockCatalogue
from dwd.meta.core.shard.queries import FROM_THE_START, QUERY_PAGE_MAX
from dwd.meta.core.shard.rows import GcRow
from dwd.meta.idle_groups import IdleGroups
from dwd.runtime.isolated_steps import IsolatedSteps
from dwd.runtime.observability import metrics
from dwd.runtime.observability.metrics import Audience
from dwd.runtime.pacing import TokenBucket
from dwd.runtime.tasks import Tasks
from dwd.runtime.worker import UNTIL_CHANGE, Progress

WAITING_MAX = 100_000
"""The maximum number of partly deleted blocks for which the worker remembers which devices have not confirmed.

For any further block, the deletion is sent to all its devices again, which is harmless.
"""
PAGE_MIN = 256
"""The page size under a low rate limit, which a larger page would exceed in bursts."""
IDLE_SECONDS_MAX = 60.0
DELAY_MARGIN_SECONDS = 2.0
"""The time added to the deletion delay to allow for clock skew between leaders."""
LATE_PUT_SECONDS = 5.0
"""The delay before a fragment of a failed write is deleted a second time.

The abandoned write may still complete after the first deletion. If it does so within this time, the second deletion
removes the fragment. Otherwise the much slower sweep for orphaned fragments does.
"""
ROUNDS_REMEMBERED_MAX = 64
PLACEMENTS_REMEMBERED_MAX = 8_192

_COLLECTED = metrics.counter(
    "dwd.blocks.collected", "Blocks whose fragments were deleted", "{block}", needed_by=Audience.PLANNERS
)
_log = structlog.get_logger("dwd.blocks")


@frozen
class GcOptions:
    delay_seconds: float = 10.0
    """How long an unreferenced block is kept, so that running reads have time to pin it against deletion."""
    page: int = QUERY_PAGE_MAX
    """How many blocks are deleted together, with one write and one sync on each device."""
    blocks_per_second: int = 2_000
    idle_seconds: float = 5.0


class GcWorker:
    """Deletes the fragments, and then the metadata rows, of unreferenced blocks in the shards that this node leads.

    A row is kept until every device that may hold one of its fragments has confirmed the deletion or is declared lost.
    Devices that have confirmed are not asked again.
    """

    name = "blocks.gc"

    def __init__(
        self,
        *,
        catalogue: BlockCatalogue,
        topology: Topology,
        fragments: Fragments,
        clock: Clock,
        options: GcOptions | None = None,
        depots: TierStore | None = None,
        tasks: Tasks | None = None,
        pins: PinGuard | None = None,
    ) -> None:
        """Creates the worker. Garbage in remote tiers is deleted only if `depots`, the tier store, is given."""
        self._catalogue, self._topology, self._fragments, self._clock = catalogue, topology, fragments, clock
        self._tiers, self._pins = depots, pins
        self._options = options or GcOptions()
        self._after: dict[GroupId, BlockId] = {}
        self._rests_until: dict[GroupId, float] = {}
        """The earliest monotonic time for each shard's next pass. It applies only while another shard has more work."""
        self._idle_groups = IdleGroups()
        self._seen: dict[GroupId, tuple[LogIndex, float]] = {}
        """Each shard's Raft log position, and when this worker first saw that position."""
        self._waiting: dict[BlockId, set[DeviceId]] = {}
        self._holders: dict[tuple[int, int, str, tuple[Handoff, ...]], dict[DeviceId, tuple[int, ...]]] = {}
        """The results of `_find_holders`, by layout, partition, profile and substitute devices."""
        self._deletes = IsolatedSteps[DeviceId](tasks)
        self._failing_until: dict[DeviceId, float] = {}
        self._passes: dict[GroupId, tuple[Stamp, Stamp]] = {}
        """The cutoff times of each shard's previous and current pass. A pass covers blocks unreferenced by then."""
        rate = self._options.blocks_per_second
        self._page = min(self._options.page, max(rate, PAGE_MIN))
        self._rows = TokenBucket(clock, rate=rate, burst=max(rate, self._page))
        self._idle_seconds = self._options.idle_seconds

    @property
    def idle_seconds(self) -> float:
        """The pause between idle rounds. It grows while all remaining deletions wait for unavailable devices."""
        return self._idle_seconds

    @property
    def quiet_seconds(self) -> float:
        """How long this worker may sleep while the cluster is idle."""
        return self._idle_groups.seconds_until_recheck(
            self._catalogue.groups(), self._catalogue.position, self._clock.monotonic()
        )

    async def work(self) -> Progress:
        """Garbage-collects one page of deleted blocks in each shard that is due."""
        busy, now = False, self._clock.monotonic()
        groups = self._catalogue.groups()
        if self._after.keys() - set(groups):
            self._waiting.clear()  # another leader collects some of these rows, so nothing here would remove them
        self._after = {group: self._after.get(group, FROM_THE_START) for group in groups}
        self._idle_groups.retain_only(groups)
        self._seen = {group: seen for group, seen in self._seen.items() if group in self._after}
        self._passes = {group: stamps for group, stamps in self._passes.items() if group in self._after}
        for group in groups:
            if self._after[group] != FROM_THE_START or now >= self._rests_until.get(group, now):
                busy |= await self._collect_page(group)
        if not busy:
            self._rests_until.clear()
        return Progress.BUSY if busy else Progress.IDLE

    async def _collect_page(self, group: GroupId) -> bool:
        now, position = self._clock.monotonic(), self._catalogue.position(group)
        if self._idle_groups.is_idle(group, position, now):
            return False
        if self._seen.get(group, (None, now))[0] != position:
            self._seen[group] = (position, now)
        deadline = now + CALL_SECONDS
        before = stamp_from_unix_ms(self._clock.unix_ms() - int(self._options.delay_seconds * 1000))
        if self._after[group] == FROM_THE_START:
            self._passes[group] = self._passes.get(group, (Stamp(0), Stamp(0)))[1], before
        answer = await self._catalogue.gc_page(
            group, before=before, after=self._after[group], limit=self._page, deadline=deadline
        )
        if not answer.rows and self._after[group] == FROM_THE_START and self._is_past_deletion_delay(group, now):
            self._idle_groups.mark_idle(group, position)
        self._after[group] = answer.rows[-1].stored.block if answer.more and answer.rows else FROM_THE_START
        rows = [row for row in answer.rows if not self._waits_for_failing_device(group, row)]
        pinned = await self._find_pinned(rows)
        new_rows = sum(row.stored.block not in self._waiting for row in rows)
        rows = [row for row in rows if row.stored.block not in pinned]
        while pause := self._rows.take(new_rows):  # noqa: ASYNC110 - a rate limit, not a poll
            await asyncio.sleep(pause)
        local = [row.stored for row in rows if not is_remote_tier(row.stored.profile)]
        remote = [row.stored for row in rows if is_remote_tier(row.stored.profile)]
        deleted, has_deleted = await self._delete_fragments(local)
        if remote and self._tiers is not None:
            deleted = (*deleted, *await self._tiers.delete(remote))
        if deleted:
            _COLLECTED.add(
                await self._catalogue.ack_gc(group, deleted, deadline=self._clock.monotonic() + CALL_SECONDS)
            )
        if deleted or has_deleted or pinned:
            self._idle_seconds = self._options.idle_seconds
        elif answer.rows and not answer.more:
            initial_delay = self._options.idle_seconds
            self._idle_seconds = backoff.double_pause(
                self._idle_seconds, initial_delay, max(IDLE_SECONDS_MAX, initial_delay)
            )
        self._rests_until[group] = now + self._options.idle_seconds
        return answer.more

    async def _find_pinned(self, rows: Sequence[GcRow]) -> set[BlockId]:
        """Returns the blocks that running reads have pinned, except those whose deletion has already begun."""
        intact = [row for row in rows if row.stored.block not in self._waiting]
        if self._pins is None or not intact:
            return set()
        return await self._pins.find_blocks_to_keep(
            intact, lambda stored: () if is_remote_tier(stored.profile) else self._find_holders(stored) or ()
        )

    def _waits_for_failing_device(self, group: GroupId, row: GcRow) -> bool:
        """Returns whether to skip a block because a deletion recently failed on one of its devices.

        This applies only to a block that an earlier pass processed, but that the full `_waiting` map does not track.
        """
        if len(self._waiting) < WAITING_MAX or row.stored.block in self._waiting or row.since >= self._passes[group][0]:
            return False
        now, devices = (
            self._clock.monotonic(),
            None if is_remote_tier(row.stored.profile) else self._find_holders(row.stored),
        )
        return any(now < self._failing_until.get(device, now) for device in devices or ())

    def _is_past_deletion_delay(self, group: GroupId, now: float) -> bool:
        """Returns whether the shard has been unchanged for longer than the deletion delay.

        All of its unreferenced blocks are then old enough to delete.
        """
        return now - self._seen[group][1] > self._options.delay_seconds + DELAY_MARGIN_SECONDS

    async def _delete_fragments(self, rows: Sequence[StoredBlock]) -> tuple[tuple[BlockId, ...], bool]:
        """Deletes the rows' fragments. Returns the fully deleted blocks, and whether any deletion succeeded."""
        work: defaultdict[DeviceId, list[FragmentKey]] = defaultdict(list)
        pending_devices: dict[BlockId, set[DeviceId]] = {}
        for row in rows:
            devices, block = self._find_holders(row), row.block
            if devices is None:
                continue
            left = pending_devices[block] = self._waiting.pop(block) if block in self._waiting else set(devices)
            for device in left:
                keys = work[device]
                for index in devices.get(device, ()):
                    keys.append(FragmentKey(block, index))
        answered: set[DeviceId] = set()

        async def delete(device: DeviceId) -> None:
            """Deletes one device's fragments.

            A late response still counts, because `_waiting` shares its sets with `pending_devices`.
            """
            if not await self._delete(device, work[device]):
                self._failing_until[device] = self._clock.monotonic() + IDLE_SECONDS_MAX
                return
            answered.add(device)
            self._failing_until.pop(device, None)
            for key in work[device]:
                pending_devices[key.block].discard(device)

        _ = await self._deletes.run([device for device in work if not self._deletes.is_running(device)], delete)
        for block, left_over in pending_devices.items():
            if left_over and len(self._waiting) < WAITING_MAX:
                self._waiting[block] = left_over
        return tuple(block for block, left_over in pending_devices.items() if not left_over), bool(answered)

    def _find_holders(self, row: StoredBlock) -> Mapping[DeviceId, Sequence[int]] | None:
        """Returns the fragment indexes that each device may hold for the block, substitute devices included.

        Returns None if this node does not have the placement table (layout) that the block uses.
        """
        layout = self._topology.layout_of(row.layout_epoch)
        if layout is None:
            return None
        placement = (row.layout_epoch, layout.partition_of(row.block), row.profile, row.handoffs)
        if (indexes := self._holders.get(placement)) is None:
            assigned = enumerate(layout.assigned_devices(row.block, parse_scheme(row.profile).fragments))
            if len(self._holders) >= PLACEMENTS_REMEMBERED_MAX:
                self._holders.clear()
            indexes = self._holders[placement] = {}
            for index, device in dict.fromkeys([*assigned, *((lent.index, lent.device) for lent in row.handoffs)]):
                indexes[device] = (*indexes.get(device, ()), index)
        return indexes

    async def _delete(self, device: DeviceId, keys: Sequence[FragmentKey]) -> bool:
        """Deletes fragments from a device, and returns True only if they are certainly gone."""
        view = self._topology.devices().get(device)
        if view is None or view.health is DeviceHealth.LOST:
            return True
        if view.health is DeviceHealth.DOWN:
            return False
        return await delete_all(self._fragments, self._clock, device, keys)


class LeftoverWorker:
    """Deletes the fragments that this node's failed and hedged writes left on devices.

    Each fragment is deleted twice, LATE_PUT_SECONDS apart. A delete travels on a different network stream, so it can
    overtake the abandoned write. This is best effort: the sweep for orphaned fragments removes whatever remains.
    """

    name = "blocks.leftovers"
    idle_seconds = 2.0

    def __init__(self, *, leftovers: Leftovers, fragments: Fragments, clock: Clock, tasks: Tasks | None = None) -> None:
        self._deletes = IsolatedSteps[DeviceId](tasks)
        self._leftovers, self._fragments, self._clock = leftovers, fragments, clock
        self._again: deque[tuple[float, Mapping[DeviceId, Sequence[FragmentKey]]]] = deque(maxlen=ROUNDS_REMEMBERED_MAX)

    @property
    def quiet_seconds(self) -> float:
        """How long this worker may sleep while the cluster is idle."""
        return 0.0 if self._again else UNTIL_CHANGE

    async def work(self) -> Progress:
        """Deletes a batch of unused fragments, and repeats the deletion later in case a write arrives late."""
        while self._again and self._again[0][0] <= self._clock.monotonic():
            await self._delete(self._again.popleft()[1])
        work: dict[DeviceId, list[FragmentKey]] = {}
        for device, key in self._leftovers.take(BLOCKS_ASKED_MAX):
            work.setdefault(device, []).append(key)
        if work:
            await self._delete(work)
            self._again.append((self._clock.monotonic() + LATE_PUT_SECONDS, work))
        return Progress.BUSY if len(self._leftovers) else Progress.IDLE

    async def _delete(self, work: Mapping[DeviceId, Sequence[FragmentKey]]) -> None:
        async def delete(device: DeviceId) -> None:
            keys = work[device]
            try:
                deadline = self._clock.monotonic() + CALL_SECONDS
                await self._fragments.delete_leftovers(device, keys, deadline=deadline)
            except DwError:
                _log.info("fragments left behind until the orphan sweep", device=f"{device:016x}", count=len(keys))

        _ = await self._deletes.run([device for device in work if not self._deletes.is_running(device)], delete)


async def delete_all(fragments: Fragments, clock: Clock, device: DeviceId, keys: Sequence[FragmentKey]) -> bool:
    """Deletes fragments in batches. Returns False if any batch fails."""
    try:
        for start in range(0, len(keys), BLOCKS_ASKED_MAX):
            piece = keys[start : start + BLOCKS_ASKED_MAX]
            await fragments.delete(device, piece, deadline=clock.monotonic() + CALL_SECONDS)
    except DwError:
        return False
    return True

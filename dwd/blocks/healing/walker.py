"""Schedules the scans of block metadata rows in the shards that this node leads.

The scans count blocks by health and find those that need repair. A row is *marked for repair* if the row itself shows a
problem, such as a missing fragment. There are four kinds of scan (pass):
* count: runs when the cluster changes, and after a pause when rows change. It reads only the marked rows, except during
  an outage, a layout change or a conversion, when it reads all rows.
* marked: reads the marked rows. It runs during and between counts of all rows, so new damage need not wait for them.
* refill: reads the same rows as the count, to queue the repairs that did not fit in the queue. It advances only as fast
  as the queue drains. In a large shard the other scans leave their repairs to it, because it goes in the order of block
  IDs, which is nearly disk order. The refills of all shards advance together.
* presence: asks the devices whether they have the fragments of all rows, in ID order. It runs daily, and after a device
  returns. A small shard does this check as part of its count.

A count from before a loss never stands for the present (`dwd.blocks.healing.shard_scans`). Every change of the
cluster-wide state in the control Raft group wakes the worker.
"""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import replace

import structlog

from dwd.base.blocks import StoredBlock
from dwd.base.clock import Clock
from dwd.base.errors import DwError, InvariantViolation
from dwd.base.estimates import Work
from dwd.base.frozen import frozen
from dwd.base.ids import DeviceId, GroupId
from dwd.base.units import DAY_SECONDS
from dwd.blocks.healing.core.needs import BlockNeeds, ClusterState, cluster_state_of
from dwd.blocks.healing.counts import BUCKETS_MAX, HealthCounts, Protection, WalkCounts, sum_walk_counts
from dwd.blocks.healing.heal_queue import QUEUE_MAX, HealQueue
from dwd.blocks.healing.inventory import Inventory, ShardInventory
from dwd.blocks.healing.presence import Presence
from dwd.blocks.healing.returned_devices import ReturnedDevices, list_recent_returns
from dwd.blocks.healing.row_scanner import PAGE_SECONDS, REST_SHARE, RowScanner, Walk
from dwd.blocks.healing.shard_scans import PresencePasses, ShardScans
from dwd.blocks.placement.core.domains import compute_tolerance
from dwd.blocks.placement.core.profiles import parse_scheme
from dwd.blocks.placement.policies import layout_domains
from dwd.blocks.placement.topology import Topology
from dwd.meta.catalogue import BlockCatalogue
from dwd.meta.core.shard.rows import OwnedBlock, ShardCounts
from dwd.runtime.passes import Passes
from dwd.runtime.worker import Progress

PAGE = 512
SMALL_SHARD_ROWS = 2 * PAGE
"""The row count up to which a shard counts as small. Its scan takes at most two pages, so no progress is saved."""
REFILL_PAGE_MIN = 16
"""The smallest page of a refill. Pages shrink so that the queue has room for one of each refill."""
REFRESH_SECONDS = 60.0
"""The longest pause before a shard's blocks are counted again, once the repairs from the last count are done."""
RETRY_SECONDS_MIN, RETRY_FACTOR = 2.0, 4
"""How long a shard is skipped after an error: at least these seconds, and a multiple of the time that it wasted."""
QUEUE_LOW = QUEUE_MAX // 2
"""The queue length at which a refill scan pauses.

This length includes only the queued repairs that are at least as urgent as those that the scan adds.
"""
_log = structlog.get_logger("dwd.blocks")


@frozen
class Survival:
    """The number of failures that one bucket's blocks in one shard tolerate.

    If `rows_tell` is true, all devices of these blocks are up. The caller can then compute the tolerance from the
    shard's own block counters. Otherwise `counts` maps each number of tolerated device failures to a number of blocks,
    as of `age_seconds` ago. `counts` is None until the blocks have been counted.
    """

    group: GroupId
    rows_tell: bool = False
    counts: Mapping[int, int] | None = None
    age_seconds: float = 0.0


class Walker:
    """Scans the block rows of the shards that this node leads, and keeps the resulting counts."""

    name = "blocks.walk"
    idle_seconds = 1.0

    def __init__(
        self,
        *,
        catalogue: BlockCatalogue,
        topology: Topology,
        queue: HealQueue,
        presence: Presence,
        clock: Clock,
        dead_after_ms: int,
        inventory: Inventory | None = None,
        passes: Passes | None = None,
    ) -> None:
        self._catalogue, self._topology, self._queue, self._inventory = catalogue, topology, queue, inventory
        self._presence, self._clock, self._dead_after_ms = presence, clock, dead_after_ms
        profiles = None if inventory is None else inventory.profiles
        self._scanner = RowScanner(
            catalogue=catalogue, topology=topology, queue=queue, presence=presence, profiles=profiles, clock=clock
        )
        self._presence_passes = PresencePasses(
            presence=presence, passes=passes or Passes(clock), topology=topology, clock=clock
        )
        self._shards: dict[GroupId, ShardScans] = {}
        self._seen: tuple[frozenset[DeviceId], int] = (frozenset(), 0)
        self._has_unreadable = False
        self._known: set[DeviceId] = set()
        """Every device that has been seen, or that a layout in use names. Removing a node deletes its devices."""
        self._recent: dict[DeviceId, int] = {}
        """The devices that came up recently, as of the last reading of the cluster's state."""

    def get_health_counts(self) -> HealthCounts:
        """Returns the degraded and at-risk block totals of the shards that this node leads, as `sum_counts` does."""
        total = self.sum_counts()
        return HealthCounts(degraded=total.degraded, at_risk=total.at_risk)

    def sum_counts(self) -> WalkCounts:
        """Sums the latest counts of all shards that this node leads.

        The figures are lower bounds while `list_uncounted_shards` returns any. Single-copy blocks that await conversion
        count as at risk.
        """
        groups = self._catalogue.groups() if self._shards else ()  # a joining node has no shard map yet
        shards = [self._shards[group] for group in groups if group in self._shards]
        if not shards:
            return WalkCounts()
        world = self._read_cluster_state()
        return sum_walk_counts(self._compute_counts(shard, world) for shard in shards)

    def _compute_counts(self, shard: ShardScans, world: ClusterState) -> WalkCounts:
        counts, stored = shard.compute_counts(world), self._get_inventory(shard.group)
        counts.blocks = max(counts.blocks, stored.schemes.total())
        counts.at_risk += sum(blocks for (_, scheme, _), blocks in stored.underprotected.items() if scheme == "none")
        return counts

    def estimate_todo(self) -> Work | None:
        """Returns the pending repairs in blocks and bytes, extrapolated for the shards that are still being counted.

        The result is None before each count has read a page, and while a device may lack unknown fragments.
        """
        total, groups = Work(), self._catalogue.groups()
        if not groups or not self._shards.keys() >= set(groups):
            return None if groups else total
        world = self._read_cluster_state()
        for group in groups:
            if self._list_suspects(group) or (todo := self._shards[group].estimate_todo(world)) is None:
                return None
            total += todo
        return total

    def summarize_protection(self) -> Protection:
        """Returns the failure tolerance of the blocks in this node's shards, from cached counts."""
        total = Protection(is_recounting=bool(self._shards and self.list_uncounted_shards()))
        if not self._shards:
            return total
        world, domains = self._read_cluster_state(), layout_domains(self._topology.layout())
        for group in self._catalogue.groups():
            stored, walk = self._get_inventory(group), self._find_current_count(group, world)
            total.single_copy_blocks += stored.schemes[parse_scheme("none")]
            total.underprotected_blocks += stored.underprotected.total()
            total.unconverted_buckets |= stored.unconverted_buckets
            if walk is None:
                continue
            is_work_done = walk.met_unmarked_work and not any(todo.blocks for todo in walk.counting.todo.values())
            total.is_recounting |= not _is_settled(walk, world) or (
                is_work_done and walk.position != self._catalogue.position(group)
            )
            total.tolerances |= self._shards[group].compute_counts(world).tolerances
            for scheme in stored.schemes:  # the blocks that the count skipped, or that were written since
                nodes = (
                    scheme.parity
                    if walk.full
                    else compute_tolerance(domains, data=scheme.data, parity=scheme.parity).nodes
                )
                total.tolerances.add((scheme.parity, nodes))
        return total

    def get_failure_tolerance(self, bucket: str) -> list[Survival]:
        """Returns the failure tolerance of the bucket's blocks in each shard that this node leads."""
        world, now = self._read_cluster_state(), self._clock.monotonic()
        reports = []
        for group in self._catalogue.groups():
            walk = self._find_current_count(group, world)
            walk = walk if walk is not None and walk.world.down == world.down else None
            if self._list_suspects(group):
                reports.append(Survival(group=group))
            elif not world.down or (walk is not None and not walk.full and not walk.met_down_device):
                reports.append(Survival(group=group, rows_tell=True))
            elif walk is not None and walk.full:
                counts = walk.counting.survives
                bucket_counts = counts.get(bucket, Counter[int]()) if len(counts) < BUCKETS_MAX else counts.get(bucket)
                reports.append(Survival(group=group, counts=bucket_counts, age_seconds=now - walk.began))
            else:
                reports.append(Survival(group=group))
        return reports

    def list_uncounted_shards(self) -> tuple[GroupId, ...]:
        """Returns the shards that this node leads and that have no count since the last loss, return or election."""
        if not self._shards:
            return self._catalogue.groups()
        world = self._read_cluster_state()
        return tuple(group for group in self._catalogue.groups() if self._find_current_count(group, world) is None)

    def list_suspect_devices(self) -> set[DeviceId]:
        """Returns the devices that are up, but may lack an unknown number of fragments of the shards led here."""
        if not (groups := self._catalogue.groups()):
            return set()
        self._note_recent_returns()
        return {device for group in groups for device in self._list_suspects(group)}

    def _list_suspects(self, group: GroupId) -> set[DeviceId]:
        if (shard := self._shards.get(group)) is None:
            return set(self._recent)
        return shard.returned.list_suspects() | shard.returned.list_unchecked(self._recent)

    def _note_recent_returns(self) -> None:
        self._recent = list_recent_returns(self._topology.devices().values(), self._clock.unix_ms())

    def get_scan_progress(self) -> tuple[int, int]:
        """Returns the number of running passes over all rows, and the rows that they have seen."""
        walks = (walk for shard in self._shards.values() for walk in (shard.count, shard.refill, shard.presence))
        full = [walk for walk in walks if walk is not None and walk.full]
        return len(full), sum(walk.counting.blocks for walk in full)

    def record_repairs(self, repaired: Sequence[tuple[GroupId, OwnedBlock | StoredBlock]]) -> None:
        """Removes repaired blocks from the counts, without waiting for the next pass."""
        if not (led := [(self._shards[group], row) for group, row in repaired if group in self._shards]):
            return
        rows = [row.stored if isinstance(row, OwnedBlock) else row for _, row in led]
        for (shard, row), needs in zip(led, self._scanner.assess_many(rows, self._read_cluster_state()), strict=True):
            if needs is not None:
                self._subtract_repair(shard, row, needs)

    def _subtract_repair(self, shard: ShardScans, row: OwnedBlock | StoredBlock, needs: BlockNeeds) -> None:
        stored = row.stored if isinstance(row, OwnedBlock) else row
        if stored.lacks_target_redundancy:
            shard.marked_rows = max(0, shard.marked_rows - 1)
        for walk in shard.list_counting_walks():
            is_ahead = (walk is shard.count or walk is shard.marked) and not walk.has_passed(stored.block)
            if is_ahead or not (walk.full or stored.lacks_target_redundancy):
                continue
            counted = self._scanner.include_conversion(row, needs, walk) if isinstance(row, OwnedBlock) else needs
            walk.counting.record_repair(stored, counted)

    def assess(self, row: StoredBlock) -> BlockNeeds | None:
        """Returns the block's current repair needs, or None if this node does not know its layout."""
        return self._scanner.assess(row, self._read_cluster_state())

    @property
    def quiet_seconds(self) -> float:
        """How long this worker may sleep while the cluster is idle. It is 0 if any count is out of date."""
        for shard in self._shards.values():
            is_counted = shard.counted is not None and shard.counted.position == self._catalogue.position(shard.group)
            if shard.returned.list_suspects():
                return 0.0
            if not is_counted or (self._inventory is not None and not self._inventory.is_current(shard.group)):
                return 0.0
        return self._presence.seconds_to_retry()

    async def work(self) -> Progress:
        """Requeues the deferred repairs that are due, and advances the scans of each shard that this node leads."""
        world, groups = self._read_cluster_state(), self._catalogue.groups()
        self._retain_shards(groups)
        self._retry_deferred(world)
        self._retry_after_last_loss()
        _ = self._queue.requeue_due()
        with self._queue.filling():
            return Progress.BUSY if await self._advance_scans(world) else Progress.IDLE

    async def _advance_scans(self, world: ClusterState) -> bool:
        """Advances every shard. A shard's error does not stop the others, and is raised once they have no work."""
        busy, errors = False, list[DwError]()
        for shard in self._list_unblocked_shards():
            with self._collect_error(shard, errors):
                if self._inventory is not None:
                    await self._inventory.refresh(shard.group)
                if shard.counted is None and shard.count is None:
                    await self._learn_devices_in_use(shard)
                    world = self._read_cluster_state()
                await self._sample_returned_devices(shard, world)
                for step in (self._advance_count, self._advance_marked_scan, self._advance_presence_scan):
                    busy |= await step(shard, world)
                shard.marked_rows = (await self._read_counts(shard)).not_fully_redundant
        busy |= await self._advance_refills(world, errors)
        if errors and not busy:
            for shard in self._shards.values():
                shard.retry_at = 0.0  # the worker backs off as a whole
            raise errors[0]
        if errors:
            _log.warning(
                "cannot scan the blocks of a shard",
                code=errors[0].code,
                error=errors[0].message,
                hint="see `dwctl raft status`",
            )
        return busy

    def _list_unblocked_shards(self) -> list[ShardScans]:
        now = self._clock.monotonic()
        return [shard for shard in self._shards.values() if shard.retry_at <= now]

    @contextmanager
    def _collect_error(self, shard: ShardScans, errors: list[DwError]) -> Iterator[None]:
        """Adds an error to `errors`, and leaves the shard alone for a while, so that its timeouts delay no other."""
        began = self._clock.monotonic()
        try:
            yield
        except InvariantViolation:
            raise
        except DwError as error:
            errors.append(error)
            now = self._clock.monotonic()
            shard.retry_at = now + max(RETRY_SECONDS_MIN, RETRY_FACTOR * (now - began))

    async def _sample_returned_devices(self, shard: ShardScans, world: ClusterState) -> None:
        """Checks a sample on the devices that came up. If one lacks fragments, the check of all rows starts again."""
        due = self._presence.due(shard.group)
        if not due or await self._is_small(shard):
            return
        uses = sorted((await self._read_counts(shard)).epochs, key=lambda use: -use.blocks)
        if await shard.returned.sample(due, [use.epoch for use in uses]):
            await self._presence_passes.restart(self._create_walk(shard, world))
            shard.presence = None

    async def _advance_count(self, shard: ShardScans, world: ClusterState) -> bool:
        """Scans one page of the counting pass, if that pass is due.

        Like the methods for the other passes, it returns whether the worker should continue at once.
        """
        if shard.counted is not None:
            shard.counted.always_down &= world.down  # a device that is back gets fragments that the count has not seen
        if shard.count is not None and shard.count.world != world:
            await self._restart_or_continue_count(shard, shard.count, world)
        walk = shard.count = shard.count or await self._begin_count_if_due(shard, world)
        if walk is None:
            return False
        # A pass can rule out only what was a candidate for its whole duration.
        walk.candidates &= frozenset(self._get_inventory(shard.group).candidates)
        if await self._scanner.scan_page(walk, PAGE):
            return True
        shard.finish_count(walk, self._clock.monotonic())
        shard.returned.record_checked(walk.asking)
        self._presence.asked(shard.group, walk.asking)
        if walk.full and not walk.met_conversion:
            self._scanner.converting.discard(shard.group)
        if walk.full and self._inventory is not None:
            ruled_out = frozenset(candidate for candidate in walk.candidates if candidate[:2] not in walk.to_convert)
            await self._inventory.save_exemptions(shard.group, ruled_out)
        return False

    async def _restart_or_continue_count(self, shard: ShardScans, walk: Walk, world: ClusterState) -> None:
        """Restarts a count that the cluster has changed under, unless the same change has restarted it before.

        A flapping device could otherwise keep the shard from ever being counted.
        """
        is_needless = walk.full and not await self._needs_full_pass(shard, world)
        if shard.record_interruption(walk, world) or is_needless:
            # The outdated pass goes on as a refill, or a flapping node would keep repair from the last rows.
            walk.asking, shard.count = {}, None
            if not walk.postpones:  # otherwise a refill in ID order has begun, if the pass found any work
                shard.refill = shard.refill or walk
        else:
            walk.follow(world)

    async def _begin_count_if_due(self, shard: ShardScans, world: ClusterState) -> Walk | None:
        walk, last, due = self._create_walk(shard, world), shard.counted, self._presence.due(shard.group)
        walk.asking = due if due and await self._is_small(shard) else {}
        is_valid = last is not None and _is_settled(last, world) and walk.candidates <= last.candidates
        is_valid = is_valid and not walk.asking
        if last is not None and is_valid and walk.position == last.position and walk.devices is last.devices:
            return None
        walk.full = bool(walk.asking) or await self._needs_full_pass(shard, world)
        if last is not None and is_valid and walk.full == last.full and self._is_too_soon_to_recount(shard, last):
            return None
        walk.postpones = not await self._is_small(shard)
        return walk

    def _is_too_soon_to_recount(self, shard: ShardScans, last: Walk) -> bool:
        if not last.full and not last.after:
            return False  # a single page of marked rows
        is_work_done = last.met_unmarked_work and shard.refill is None and self._queue.is_idle()
        rest = min(REST_SHARE * (shard.counted_at - last.began), REFRESH_SECONDS if is_work_done else DAY_SECONDS)
        return self._clock.monotonic() < shard.counted_at + rest

    async def _needs_full_pass(self, shard: ShardScans, world: ClusterState) -> bool:
        """Returns whether rows that are not marked for repair may need work.

        They may if a device of the current layout (placement table) is down, if blocks await conversion, or if blocks
        still use an older layout. The last case also covers devices that have left the layout.
        """
        if world.down and any(placed.device in world.down for placed in self._topology.layout().devices):
            return True
        if self._get_inventory(shard.group).underprotected:
            return True
        return any(use.epoch < world.epoch and use.blocks for use in (await self._read_counts(shard)).epochs)

    async def _advance_marked_scan(self, shard: ShardScans, world: ClusterState) -> bool:
        count, position = shard.count or shard.counted, self._catalogue.position(shard.group)
        if shard.marked is None:
            if count is None or not count.full or position in {count.position, shard.marked_position}:
                return False
            if self._clock.monotonic() < shard.marked_rest_until:
                return False
            shard.marked = self._create_walk(shard, world, full=False)
            shard.marked.postpones = not await self._is_small(shard)
        walk = shard.marked
        walk.follow(world)
        if await self._scanner.scan_page(walk, PAGE):
            return True
        now = self._clock.monotonic()
        shard.marked, shard.last_marked, shard.marked_position = None, walk, walk.position
        shard.marked_rest_until = now + (REST_SHARE * (now - walk.began) if walk.after else 0.0)
        return False

    async def _advance_refills(self, world: ClusterState, errors: list[DwError]) -> bool:
        """Scans up to PAGE rows for each refill, always in the most urgent one with the lowest position."""
        for shard in self._list_unblocked_shards():
            with self._collect_error(shard, errors):
                await self._begin_refill_if_due(shard, world)
        refills = {shard.group: shard.refill for shard in self._list_unblocked_shards() if shard.refill is not None}
        limit, busy = min(PAGE, max(REFILL_PAGE_MIN, QUEUE_LOW // (2 * len(refills) or 1))), False
        for _ in range(len(refills) * PAGE // limit):
            walk = min(refills.values(), key=_rank_refill, default=None)
            if walk is None or self._is_paused(walk):
                break
            walk.world = world
            del refills[walk.group]  # after an error, it waits for the next call
            with self._collect_error(self._shards[walk.group], errors):
                if await self._scanner.scan_page(walk, limit):
                    refills[walk.group] = walk
                else:
                    self._shards[walk.group].refill = None
                busy = True
        return busy

    def _is_paused(self, refill: Walk) -> bool:
        return refill.urgency is not None and self._queue.count_with_min_urgency(refill.urgency) >= QUEUE_LOW

    async def _begin_refill_if_due(self, shard: ShardScans, world: ClusterState) -> None:
        """Begins a pass that queues the blocks that were postponed, or did not fit into the repair queue.

        Each pass handles one urgency, so a long rebuild reads each row only a few times.
        """
        walk, overflowed = shard.refill, self._queue.overflowed.setdefault(shard.group, set())
        if walk is not None and walk.urgency is not None and overflowed and min(overflowed) < walk.urgency:
            overflowed.add(walk.urgency)
            shard.refill = None
        if shard.refill is None and overflowed:
            shard.refill = await self._create_refill(shard, world)
            shard.refill.urgency = min(overflowed)
            overflowed.remove(shard.refill.urgency)

    async def _create_refill(self, shard: ShardScans, world: ClusterState) -> Walk:
        walk = self._create_walk(shard, world, full=await self._needs_full_pass(shard, world))
        walk.is_in_id_order = not await self._is_small(shard)
        return walk

    async def _advance_presence_scan(self, shard: ShardScans, world: ClusterState) -> bool:
        if shard.presence is None and self._presence.due(shard.group) and not await self._is_small(shard):
            first = self._create_walk(shard, world)
            first.is_in_id_order = first.postpones = True
            shard.presence = await self._presence_passes.resume(first)
        if (walk := shard.presence) is None:
            return False
        count = shard.count or shard.counted
        walk.seeks_unmarked_work = count is None or not count.full
        walk.world = world
        # A suspect device that missed some pages is asked again, or its flapping would keep it suspect for ever.
        if suspects := shard.returned.list_suspects():
            walk.asking.update(entry for entry in self._presence.due(shard.group).items() if entry[0] in suspects)
        has_more = await self._scanner.scan_page(walk, PAGE)
        shard.returned.record_misses(walk.misses)
        if has_more:
            await self._presence_passes.advance(walk)
            return True
        shard.presence = None
        await self._presence_passes.finish(walk)
        shard.returned.record_checked(walk.asking)
        if shard.returned.list_suspects():
            await self._presence_passes.restart(walk)
        return False

    def _create_walk(self, shard: ShardScans, world: ClusterState, *, full: bool = True) -> Walk:
        return Walk(
            group=shard.group,
            world=world,
            full=full,
            began=self._clock.monotonic(),
            position=self._catalogue.position(shard.group),
            devices=self._topology.devices(),
            exposed_before={} if shard.counted is None else shard.counted.counting.exposed,
            candidates=frozenset(self._get_inventory(shard.group).candidates),
        )

    async def _is_small(self, shard: ShardScans) -> bool:
        return (await self._read_counts(shard)).blocks <= SMALL_SHARD_ROWS

    async def _read_counts(self, shard: ShardScans) -> ShardCounts:
        return await self._catalogue.counts(shard.group, deadline=self._clock.monotonic() + PAGE_SECONDS)

    def _get_inventory(self, group: GroupId) -> ShardInventory:
        return ShardInventory() if self._inventory is None else self._inventory.get(group)

    def _find_current_count(self, group: GroupId, world: ClusterState) -> Walk | None:
        if group not in self._shards or self._list_suspects(group):
            return None
        return self._shards[group].find_current_count(world)

    def _read_cluster_state(self) -> ClusterState:
        """Returns the state of the cluster, in which the devices of removed nodes are down and dead."""
        devices = self._topology.devices()
        state = cluster_state_of(self._topology.layout().epoch, devices, self._clock.unix_ms(), self._dead_after_ms)
        self._known.update(devices)
        self._note_recent_returns()
        removed = self._known.difference(devices)
        return replace(state, down=state.down | removed, dead=state.dead | removed) if removed else state

    async def _learn_devices_in_use(self, shard: ShardScans) -> None:
        for use in (await self._read_counts(shard)).epochs:
            if use.blocks and (layout := self._topology.layout_of(use.epoch)) is not None:
                self._known.update(placed.device for placed in layout.devices)

    def _retain_shards(self, groups: Sequence[GroupId]) -> None:
        """Drops the state of all shards except `groups`. Other nodes lead the rest, so their state would go stale."""
        self._shards = {group: self._shards.get(group) or self._create_scans(group) for group in groups}
        self._presence.keep(groups)
        self._scanner.converting.intersection_update(groups)
        self._presence_passes.retain_groups(groups)
        self._queue.retain_groups(groups)
        if self._inventory is not None:
            self._inventory.retain_groups(groups)

    def _create_scans(self, group: GroupId) -> ShardScans:
        returned = ReturnedDevices(
            group, catalogue=self._catalogue, topology=self._topology, presence=self._presence, clock=self._clock
        )
        return ShardScans(group=group, returned=returned)

    def _retry_after_last_loss(self) -> None:
        """Retries the failed repairs once no block is unreadable, so that those of deleted blocks raise no alert."""
        had_unreadable, self._has_unreadable = (
            self._has_unreadable,
            bool(self._queue.parked and self.sum_counts().unreadable),
        )
        if had_unreadable and not self._has_unreadable:
            _ = self._queue.retry_deferred()

    def _retry_deferred(self, world: ClusterState) -> None:
        """Retries deferred repairs as soon as a device returns or the layout changes."""
        up = frozenset(self._topology.devices()) - world.down
        if up - self._seen[0] or world.epoch != self._seen[1]:
            _ = self._queue.retry_deferred()
        self._seen = (up, world.epoch)


def _rank_refill(walk: Walk) -> tuple[int, bytes]:
    return -1 if walk.urgency is None else walk.urgency, walk.after


def _is_settled(count: Walk, world: ClusterState) -> bool:
    """Returns whether the count judged every row by `world`, and the cluster has been in that state ever since."""
    return count.world == world and not count.is_mixed and count.always_down == world.down

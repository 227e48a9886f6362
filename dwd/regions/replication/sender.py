"""The worker that sends changes to the other regions, from the metadata shards that this node leads.

Its progress is stored in the shards, so a new shard leader continues where the old one stopped. Each combination of
bucket, region and queue (`send_queues.py`) has its own task, which sends in time slices called turns. An unreachable
region or a rejected bucket therefore delays nothing else.
"""

from __future__ import annotations

import asyncio
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from typing import NamedTuple

import structlog

from dwd.base import backoff
from dwd.base.errors import Busy, DwError, InvariantViolation, VersionRefused
from dwd.base.ids import GroupId, LogIndex, RegionId
from dwd.base.regions import Federation, Region
from dwd.base.units import MIB
from dwd.meta.core.control.commands import SetSetting
from dwd.meta.core.control.queries import GetBucket
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.core.shard.replication.commands import ShareBucket
from dwd.meta.core.shard.replication.entries import make_not_replicated_error
from dwd.meta.core.shard.replication.rows import Feed, Share
from dwd.objects.context import Context
from dwd.regions.membership.ports import Links
from dwd.regions.replication import send_queues, shard_config
from dwd.regions.replication.delegation import Delegates
from dwd.regions.replication.messages import Acknowledgement, SendBlock
from dwd.regions.replication.object_replicator import (
    HALTED,
    LOCAL_SECONDS,
    SENT_UNCOUNTED,
    ObjectReplicator,
    awaited_count,
)
from dwd.regions.replication.send_queues import SendQueue
from dwd.regions.replication.send_window import SendWindow
from dwd.regions.replication.throttle import Throttle
from dwd.runtime.budget import ByteBudget
from dwd.runtime.tasks import Tasks
from dwd.runtime.worker import Progress

LOOK_SECONDS = 0.1
"""The polling interval. Changes within one interval share a batch."""
QUIET_SECONDS = 60.0
"""The polling interval for unchanged shards, whose tombstones still have to be collected."""
ROOM_BYTES = 32 * MIB
"""The memory limit, per region, for batches of changes and for reads that the other region requests.

The blocks of replicated objects are limited separately, by `SendWindow`.
"""
DELEGATED_BYTES_MAX = 64 * MIB
"""The maximum number of bytes that this node has in flight on behalf of other nodes."""
TURN_SECONDS = 30.0
CONTENDED_TURN_SECONDS = {SendQueue.FEED: 0.0, SendQueue.SMALL: 1.0, SendQueue.LARGE: 5.0}
"""The time slice of a send task, per queue, while other buckets are waiting. Otherwise TURN_SECONDS applies.

A task starts new transfers only during its time slice.
"""
PAUSED_SECONDS = 2.0
"""Send tasks start no new transfers once `Sender.work` has not been called for this long.

If an operator has paused the worker, the tasks also stop sending the blocks of running transfers.
"""
TURNS_MAX = 4
"""The maximum number of buckets sent concurrently, per region and queue."""
BACKOFF_SECONDS_MIN, BACKOFF_SECONDS_MAX = 0.1, 5.0
QUIET_FAILURES = 5
"""The number of consecutive failures after which a warning is logged.

A few failures are normal until a new bucket has reached the other regions.
"""
COUNT_SECONDS = 30.0
"""How long a region may pause replication after it was forcibly failed over, to count its unreplicated changes."""

_log = structlog.get_logger("dwd.geo")


class Route(NamedTuple):
    """One queue of one bucket, from one shard to one region. It is the unit of scheduling."""

    group: GroupId
    bucket: str
    region: RegionId
    lane: SendQueue


@dataclass(slots=True, kw_only=True)
class _RouteState:
    """The backoff state and last error of a route with pending work."""

    not_before: float = 0.0
    failures: int = 0
    error: DwError | None = None


class Sender:
    """The `Worker` that sends changes to other regions. `wake` is a callback that schedules `work` to run soon."""

    name = "geo.send"
    idle_seconds = LOOK_SECONDS

    def __init__(
        self,
        *,
        context: Context,
        links: Links,
        throttle: Throttle,
        tasks: Tasks,
        wake: Callable[[], None],
        is_paused: Callable[[], bool] = lambda: False,
    ) -> None:
        self._context = context
        self._meta, self._clock = context.meta, context.clock
        self._links = links
        self._throttle = throttle
        self._tasks = tasks
        self._wake, self._is_paused = wake, is_paused
        self._wanted: dict[GroupId, dict[str, ShareBucket]] = {}
        self._wanted_stale = True
        self._shares: dict[GroupId, tuple[LogIndex, dict[str, Share]]] = {}
        self._running: dict[Route, asyncio.Task[None]] = {}
        self._turns: dict[Route, _RouteState] = {}
        self._budgets: dict[RegionId, ByteBudget] = {}
        self._windows: defaultdict[RegionId, SendWindow] = defaultdict(SendWindow)
        self.delegates: Delegates | None = None
        """Spreads block transfers over other nodes. If None, this node sends all blocks of its shards."""
        self._delegated = ByteBudget(self._clock, DELEGATED_BYTES_MAX)
        self._contended: set[tuple[RegionId, SendQueue]] = set()
        self._scheduled_at = 0.0
        self._idle_state: tuple[dict[GroupId, LogIndex], float] = ({}, 0.0)
        """The shards' log positions at the last idle run, and the time of the next unconditional check."""
        self._fence = ("", 0.0)

    def invalidate(self) -> None:
        """Makes the worker reload the buckets and regions."""
        self._wanted_stale = True
        self._wake()

    def make_replicator(self, region: Region, row: BucketRow) -> ObjectReplicator:
        """Returns a replicator that shares this node's memory budget for the region."""
        if region.number not in self._budgets:
            self._budgets[region.number] = ByteBudget(self._clock, ROOM_BYTES, name=f"bytes for region {region.name}")
        room, identity = self._budgets[region.number], self._meta.view.shared_bucket_id(row.name)
        return ObjectReplicator(
            context=self._context,
            links=self._links,
            room=room,
            throttle=self._throttle,
            region=region,
            row=row,
            identity=identity,
            window=self._windows[region.number],
            delegates=self.delegates,
            is_worker_paused=self._is_paused_by_operator,
        )

    async def send_for_leader(self, order: SendBlock) -> Acknowledgement:
        """Sends a block for another node. Raises DwError, after which that node sends the block itself.

        This call never waits for memory. Later blocks of the same version may hold the whole memory budget while they
        wait for this block.
        """
        view = self._meta.view
        row, federation = view.bucket(order.bucket), view.federation()
        if row is None or federation is None or view.shared_bucket_id(order.bucket) != order.identity:
            raise make_not_replicated_error(order.bucket)
        if (lease := self._delegated.try_take(order.placed.content.length)) is None:
            raise Busy("budget.queue_full", "this node is already sending as many blocks for others as it may")
        try:
            return await self.make_replicator(federation.charter.region_by_number(order.region), row).send_for_leader(
                order
            )
        finally:
            lease.release()

    def get_route_errors(self) -> dict[Route, DwError]:
        """Returns the error of each route whose last attempt to send failed."""
        return {route: turns.error for route, turns in self._turns.items() if turns.error is not None}

    async def work(self) -> Progress:
        """Reconciles the replication config of locally led shards, and starts the send tasks that are due."""
        federation = self._meta.view.federation()
        if federation is None:
            return Progress.IDLE
        led = {group: self._meta.position(group) for group in self._meta.shards() if self._meta.leads(group)}
        if not self._wanted_stale and led == self._idle_state[0] and self._clock.monotonic() < self._idle_state[1]:
            return Progress.IDLE
        # Do this before reading the shards, or a turn that ends meanwhile would restart from its old cursor.
        self._running = {route: task for route, task in self._running.items() if not task.done()}
        self._shares = {group: await self._read_shard_state(group) for group in led}
        await self._load_desired_config()
        changed = await self._reconcile_shards()
        waiting = dict(self._iter_pending_routes())
        self._turns = {route: self._turns.get(route, _RouteState()) for route in waiting}
        if federation.own.state not in HALTED and not await self._must_wait_for_unreplicated_count():
            self._start_send_tasks(federation, waiting)
        self._idle_state = (led, 0.0 if changed or waiting else self._clock.monotonic() + QUIET_SECONDS)
        return Progress.BUSY if changed else Progress.IDLE

    async def _must_wait_for_unreplicated_count(self) -> bool:
        if (fence := awaited_count(self._meta.view)) is None:
            return False
        if self._fence[0] != fence.name:
            self._fence = (fence.name, self._clock.monotonic() + COUNT_SECONDS)
        if self._clock.monotonic() >= self._fence[1]:
            await self._meta.control(SetSetting(name=SENT_UNCOUNTED, value=fence.name), deadline=self._new_deadline())
        return True

    async def _read_shard_state(self, group: GroupId) -> tuple[LogIndex, dict[str, Share]]:
        position, cached = self._meta.position(group), self._shares.get(group)
        if cached is not None and cached[0] == position:
            return cached
        return position, await shard_config.read_replication_states(self._meta, group, deadline=self._new_deadline())

    async def _load_desired_config(self) -> None:
        view, federation = self._meta.view, self._meta.view.federation()
        if not self._wanted_stale or federation is None:
            return
        self._wanted_stale = False
        wanted: dict[GroupId, dict[str, ShareBucket]] = {}
        try:
            for page in view.bucket_pages():
                for row in page:
                    try:
                        for group in self._meta.holders(row.name):
                            wanted.setdefault(group, {})[row.name] = shard_config.desired_replication(
                                view, federation, row
                            )
                    except VersionRefused as error:
                        _log.warning(
                            "bucket keeps its previous replication settings", bucket=row.name, error=str(error)
                        )
                    await asyncio.sleep(0)
        except DwError:
            self._wanted_stale = True
            raise
        self._wanted = wanted

    async def _reconcile_shards(self) -> bool:
        """Runs the next configuration step for each bucket that needs one. Returns whether any did."""
        changed, now = False, self._clock.unix_ms()
        for group, (_, shares) in self._shares.items():
            wanted = self._wanted.get(group, {})
            for bucket in sorted({*shares, *wanted}):
                step = shard_config.next_step(shares.get(bucket), wanted.get(bucket), now)
                if step is not None and not shard_config.is_step_postponed(self._meta.view, step, now):
                    with suppress(VersionRefused):  # `_load_desired_config` has named the bucket; the others go on
                        changed = await self._reconcile_bucket(group, bucket, shares.get(bucket)) or changed
        return changed

    async def _reconcile_bucket(self, group: GroupId, bucket: str, share: Share | None) -> bool:
        """Sends a shard the next command that sets up or maintains a bucket's replication. Returns whether it sent one.

        It reads the bucket from the control Raft group, not only from this node's cached view. A stale view could lack
        an existing bucket, and the shard would then be told to delete that bucket's replication state.
        """
        row = (await self._meta.read(GetBucket(name=bucket), deadline=self._new_deadline())).bucket
        view, federation = self._meta.view, self._meta.view.federation()
        if federation is None or view.bucket(bucket) != row:
            self._wanted_stale = True
            return False
        wanted = None if row is None else shard_config.desired_replication(view, federation, row)
        command = shard_config.next_step(share, wanted, self._clock.unix_ms())
        if command is not None:
            await self._meta.shard(group, command, deadline=self._new_deadline())
        return command is not None

    def _iter_pending_routes(self) -> Iterator[tuple[Route, tuple[Feed, int]]]:
        """Yields each pending route with its cursor state (`Feed`) and its due time in Unix milliseconds."""
        for group, (_, shares) in self._shares.items():
            for bucket, share in shares.items():
                for feed in share.feeds:
                    feed_due = 0 if feed.cursor < share.head else None
                    dues = {
                        SendQueue.FEED: feed_due,
                        SendQueue.SMALL: feed.small_due_unix_ms,
                        SendQueue.LARGE: feed.large_due_unix_ms,
                    }
                    for lane, due in dues.items():
                        if due is not None:
                            yield Route(group, bucket, feed.region, lane), (feed, due)

    def _start_send_tasks(self, federation: Federation, waiting: dict[Route, tuple[Feed, int]]) -> None:
        """Starts a task that sends for one time slice on each route that is due, least recently served first."""
        regions = {region.number: region for region in federation.peers() if region.state not in HALTED}
        busy = Counter((route.region, route.lane) for route in self._running)
        now, now_unix_ms = self._clock.monotonic(), self._clock.unix_ms()
        self._contended, self._scheduled_at = set(), now
        for route, turns in sorted(self._turns.items(), key=lambda item: item[1].not_before):
            feed, due = waiting[route]
            if route in self._running or route.region not in regions or due > now_unix_ms or turns.not_before > now:
                continue
            if busy[route.region, route.lane] >= TURNS_MAX:
                self._contended.add((route.region, route.lane))
                continue
            row, share = self._meta.view.bucket(route.bucket), self._shares[route.group][1][route.bucket]
            if row is None or row.created != share.created:
                continue
            replicator = self.make_replicator(regions[route.region], row)
            if replicator.identity == share.identity:
                busy[route.region, route.lane] += 1
                self._running[route] = self._tasks.spawn(
                    self._send_time_slice(route, replicator, feed, turns), name=self.name
                )

    async def _send_time_slice(
        self, route: Route, replicator: ObjectReplicator, feed: Feed, turns: _RouteState
    ) -> None:
        began = self._clock.monotonic()
        replicator = replace(replicator, has_time=partial(self._has_time, route, replicator.row, turns, began))
        try:
            if route.lane is SendQueue.FEED:
                await send_queues.send_feed(replicator, route.group, feed.cursor)
            else:
                await send_queues.send_queued(replicator, route.group, large=route.lane is SendQueue.LARGE)
        except InvariantViolation:
            raise
        except DwError as error:
            pause = backoff.exponential(turns.failures, BACKOFF_SECONDS_MIN, BACKOFF_SECONDS_MAX)
            turns.not_before, turns.failures, turns.error = self._clock.monotonic() + pause, turns.failures + 1, error
            if turns.failures == QUIET_FAILURES:
                _log.warning(
                    "replication is delayed", region=replicator.region.name, bucket=route.bucket, error=str(error)
                )
        else:
            turns.not_before, turns.failures, turns.error = began + LOOK_SECONDS, 0, None
            if turns.not_before <= self._clock.monotonic():
                self._wake()

    def _has_time(self, route: Route, row: BucketRow, turns: _RouteState, began: float) -> bool:
        """Returns whether the route's time slice allows more work.

        After a failure the slice is kept short, so that a success clears the route's error soon.
        """
        if turns.failures or route not in self._turns or self._meta.view.bucket(route.bucket) != row:
            return False
        seconds = CONTENDED_TURN_SECONDS[route.lane] if (route.region, route.lane) in self._contended else TURN_SECONDS
        return self._clock.monotonic() < min(began + seconds, self._scheduled_at + PAUSED_SECONDS)

    def _is_paused_by_operator(self) -> bool:
        """Returns whether an operator has paused the worker. A worker that is only slow keeps sending its blocks."""
        return self._clock.monotonic() >= self._scheduled_at + PAUSED_SECONDS and self._is_paused()

    def _new_deadline(self) -> float:
        return self._clock.monotonic() + LOCAL_SECONDS

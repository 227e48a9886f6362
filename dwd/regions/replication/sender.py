"""The worker that sends changes to the other regions, from the metadata shards that this node leads.

Its progress is stored in the shards, so a new shard leader continues where the old one stopped. Each combination of
bucket, region and queue (`send_queues.py`) has its own task, which sends in time slices called turns. An unreachable
region or a rejected bucket therefore delays nothing else.

The worker reads a bucket when it begins to lead the shard, and then only when the bucket changes (`ShareFollower`). It
remembers only the buckets that have work waiting.
"""

import asyncio
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import islice
from typing import NamedTuple

import structlog

from dwd.base import backoff
from dwd.base.errors import Busy, DwError, InvariantViolation, VersionRefused
from dwd.base.ids import GroupId, LogIndex, RegionId, Stamp
from dwd.base.regions import Federation, Region
from dwd.base.units import MIB
from dwd.meta.core.control.commands import SetSetting
from dwd.meta.core.control.queries import GetBucket
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.core.shard.replication.commands import ForgetBucket, ShareBucket, SharedCommand
from dwd.meta.core.shard.replication.entries import make_not_replicated_error
from dwd.meta.core.shard.replication.rows import Feed, Share
from dwd.meta.share_follower import ShareFollower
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
from dwd.runtime.concurrency import for_each_concurrent
from dwd.runtime.tasks import Tasks
from dwd.runtime.worker import Progress

LOOK_SECONDS = 0.1
"""The polling interval. Changes within one interval share a batch."""
QUIET_SECONDS = 60.0
"""How often the worker looks for tombstones that have become old enough to be collected."""
STEPS_MAX, STEPS_AT_ONCE = 64, 16
"""How many buckets of a shard get a configuration command in one run, and how many of them concurrently."""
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
    """A route with pending work: its state in the shard, its backoff and its last error."""

    share: Share
    feed: Feed
    due_unix_ms: int
    not_before: float = 0.0
    failures: int = 0
    error: DwError | None = None


@dataclass(slots=True, kw_only=True)
class _LedShard:
    """The work that waits in one shard, by bucket."""

    follower: ShareFollower
    position: LogIndex | None = None
    """The shard's log position before the follower last polled it."""
    routes: dict[str, dict[Route, _RouteState]] = field(default_factory=dict)
    steps: dict[str, Share | None] = field(default_factory=dict)
    """The buckets that need a configuration command."""
    stepped: list[str] = field(default_factory=list)
    """The buckets whose command was tried in the last run. They are read again, whatever came of it."""
    tombstones: dict[str, Stamp] = field(default_factory=dict)
    """The oldest tombstone that all regions have acknowledged."""

    @property
    def has_unread_or_steps(self) -> bool:
        return bool(self.steps) or not self.follower.is_current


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
        self._shards: dict[GroupId, _LedShard] = {}
        self._has_control_changed = True
        self._running: dict[Route, asyncio.Task[None]] = {}
        self._budgets: dict[RegionId, ByteBudget] = {}
        self._windows: defaultdict[RegionId, SendWindow] = defaultdict(SendWindow)
        self.delegates: Delegates | None = None
        """Spreads block transfers over other nodes. If None, this node sends all blocks of its shards."""
        self._delegated = ByteBudget(self._clock, DELEGATED_BYTES_MAX)
        self._contended: set[tuple[RegionId, SendQueue]] = set()
        self._scheduled_at = 0.0
        self._idle_at: dict[GroupId, LogIndex] | None = None
        """The shards' log positions at the last run, if that left nothing to do."""
        self._collect_at = 0.0
        self._fence = ("", 0.0)

    def invalidate(self) -> None:
        """Makes the worker read all buckets again."""
        for shard in self._shards.values():
            shard.follower.repeat_all()
        self.on_control_changed()

    def on_control_changed(self) -> None:
        """Makes the worker look for changed buckets, regions and shards."""
        self._idle_at, self._has_control_changed = None, True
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
        return {route: turns.error for route, turns in self._iter_routes() if turns.error is not None}

    async def work(self) -> Progress:
        """Reconciles the replication config of locally led shards, and starts the send tasks that are due."""
        federation = self._meta.view.federation()
        if federation is None:
            return Progress.IDLE
        led = {group: self._meta.position(group) for group in self._meta.shards() if self._meta.leads(group)}
        if led == self._idle_at and self._clock.monotonic() < self._collect_at:
            return Progress.IDLE
        self._idle_at, self._has_control_changed = None, False
        self._shards = {
            group: self._shards.get(group) or _LedShard(follower=ShareFollower(self._meta, group)) for group in led
        }
        self._forget_ended_tasks()
        self._repeat_buckets_with_old_tombstones()
        changed = False
        for group, shard in self._shards.items():
            await self._read_changes(group, shard, led[group])
            changed = await self._run_steps(group, shard) or changed
        if federation.own.state not in HALTED and not await self._must_wait_for_unreplicated_count():
            self._start_send_tasks(federation)
        if changed or any(shard.has_unread_or_steps for shard in self._shards.values()):
            return Progress.BUSY
        if not self._has_control_changed and not any(shard.routes or shard.stepped for shard in self._shards.values()):
            self._idle_at = led
        return Progress.IDLE

    async def _must_wait_for_unreplicated_count(self) -> bool:
        if (fence := awaited_count(self._meta.view)) is None:
            return False
        if self._fence[0] != fence.name:
            self._fence = (fence.name, self._clock.monotonic() + COUNT_SECONDS)
        if self._clock.monotonic() >= self._fence[1]:
            await self._meta.control(SetSetting(name=SENT_UNCOUNTED, value=fence.name), deadline=self._new_deadline())
        return True

    def _forget_ended_tasks(self) -> None:
        """Has the buckets of ended turns read again, or their next turns could start from an old cursor."""
        for route in [route for route, task in self._running.items() if task.done()]:
            del self._running[route]
            if shard := self._shards.get(route.group):
                shard.follower.repeat([route.bucket])

    def _repeat_buckets_with_old_tombstones(self) -> None:
        if self._clock.monotonic() >= self._collect_at:
            self._collect_at, now = self._clock.monotonic() + QUIET_SECONDS, self._clock.unix_ms()
            for shard in self._shards.values():
                shard.follower.repeat(
                    name for name, oldest in shard.tombstones.items() if shard_config.is_collection_due(oldest, now)
                )

    async def _read_changes(self, group: GroupId, shard: _LedShard, position: LogIndex) -> None:
        """Reads a bounded number of buckets. A scan waits until the buckets that it has found are set up."""
        follower, see = shard.follower, partial(self._note_work, group, shard)
        follower.repeat(shard.stepped)
        shard.stepped.clear()
        if position == shard.position:
            follower.poll_control()
        else:
            await follower.poll(deadline=self._new_deadline())
            shard.position = position
        await follower.show_changed(see, deadline=self._new_deadline())
        if len(shard.steps) < STEPS_MAX:
            await follower.continue_scan(see, deadline=self._new_deadline())

    def _note_work(self, group: GroupId, shard: _LedShard, bucket: str, share: Share | None) -> None:
        """Replaces what is noted about a bucket. Nothing is sent while the shard has outdated settings for it."""
        step = self._find_step(shard, bucket, share)
        earlier = shard.routes.pop(bucket, {})
        shard.tombstones.pop(bucket, None)
        if step is None:
            shard.steps.pop(bucket, None)
        else:
            shard.steps[bucket] = share
        if share is None or isinstance(step, ShareBucket | ForgetBucket):
            return
        if share.identity and share.collectable:
            shard.tombstones[bucket] = share.collectable
        for route, feed, due in _iter_pending_routes(group, share):
            turns = earlier.get(route) or _RouteState(share=share, feed=feed, due_unix_ms=due)
            turns.share, turns.feed, turns.due_unix_ms = share, feed, due
            shard.routes.setdefault(bucket, {})[route] = turns

    def _find_step(self, shard: _LedShard, bucket: str, share: Share | None) -> SharedCommand | None:
        view, federation, now = self._meta.view, self._meta.view.federation(), self._clock.unix_ms()
        if federation is None:
            return None
        row = view.bucket(bucket) if shard.follower.holds(bucket) else None
        try:
            wanted = None if row is None else shard_config.desired_replication(view, federation, row)
        except VersionRefused as error:
            _log.warning(
                "bucket keeps its previous replication settings",
                bucket=bucket,
                error=str(error),
                hint="see `dwctl geo status`",
            )
            return None
        step = shard_config.next_step(share, wanted, now)
        return None if step is None or shard_config.is_step_postponed(view, step, now) else step

    async def _run_steps(self, group: GroupId, shard: _LedShard) -> bool:
        """Runs the next configuration step for some of the buckets that need one. Returns whether any did."""
        shard.stepped = list(islice(shard.steps, STEPS_MAX))
        shares = {bucket: shard.steps.pop(bucket) for bucket in shard.stepped}
        results: list[bool] = []

        async def run_step(bucket: str) -> None:
            with suppress(VersionRefused):  # `_find_step` names the bucket; the others go on
                results.append(await self._reconcile_bucket(group, bucket, shares[bucket]))

        if shares:
            await for_each_concurrent(shares, run_step, at_once=min(len(shares), STEPS_AT_ONCE))
        return any(results)

    async def _reconcile_bucket(self, group: GroupId, bucket: str, share: Share | None) -> bool:
        """Sends a shard the next command that sets up or maintains a bucket's replication. Returns whether it sent one.

        It reads the bucket from the control Raft group, not only from this node's cached view. A stale view could lack
        an existing bucket, and the shard would then be told to delete that bucket's replication state.
        """
        row = (await self._meta.read(GetBucket(name=bucket), deadline=self._new_deadline())).bucket
        view, federation = self._meta.view, self._meta.view.federation()
        if federation is None or view.bucket(bucket) != row:
            return False
        wanted = None if row is None else shard_config.desired_replication(view, federation, row)
        command = shard_config.next_step(share, wanted, self._clock.unix_ms())
        if command is not None:
            await self._meta.shard(group, command, deadline=self._new_deadline())
        return command is not None

    def _iter_routes(self) -> Iterator[tuple[Route, _RouteState]]:
        return (item for shard in self._shards.values() for routes in shard.routes.values() for item in routes.items())

    def _start_send_tasks(self, federation: Federation) -> None:
        """Starts a task that sends for one time slice on each route that is due, least recently served first."""
        regions = {region.number: region for region in federation.peers() if region.state not in HALTED}
        busy = Counter((route.region, route.lane) for route in self._running)
        now, now_unix_ms = self._clock.monotonic(), self._clock.unix_ms()
        self._contended, self._scheduled_at = set(), now
        due = (
            (route, turns)
            for route, turns in self._iter_routes()
            if turns.due_unix_ms <= now_unix_ms and turns.not_before <= now and route.region in regions
        )
        for route, turns in sorted(due, key=lambda item: item[1].not_before):
            if route in self._running or self._shards[route.group].follower.has_changed(route.bucket):
                continue
            if busy[route.region, route.lane] >= TURNS_MAX:
                self._contended.add((route.region, route.lane))
                continue
            row, share = self._meta.view.bucket(route.bucket), turns.share
            if row is None or row.created != share.created:
                continue
            replicator = self.make_replicator(regions[route.region], row)
            if replicator.identity == share.identity:
                busy[route.region, route.lane] += 1
                self._running[route] = self._tasks.spawn(
                    self._send_time_slice(route, replicator, turns.feed, turns), name=self.name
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
                    "replication is delayed",
                    region=replicator.region.name,
                    bucket=route.bucket,
                    error=str(error),
                    hint="see `dwctl geo status`",
                )
        else:
            turns.not_before, turns.failures, turns.error = began + LOOK_SECONDS, 0, None
            if turns.not_before <= self._clock.monotonic():
                self._wake()

    def _has_time(self, route: Route, row: BucketRow, turns: _RouteState, began: float) -> bool:
        """Returns whether the route's time slice allows more work.

        After a failure the slice is kept short, so that a success clears the route's error soon.
        """
        shard = self._shards.get(route.group)
        is_pending = shard is not None and route in shard.routes.get(route.bucket, ())
        if turns.failures or not is_pending or self._meta.view.bucket(route.bucket) != row:
            return False
        seconds = CONTENDED_TURN_SECONDS[route.lane] if (route.region, route.lane) in self._contended else TURN_SECONDS
        return self._clock.monotonic() < min(began + seconds, self._scheduled_at + PAUSED_SECONDS)

    def _is_paused_by_operator(self) -> bool:
        """Returns whether an operator has paused the worker. A worker that is only slow keeps sending its blocks."""
        return self._clock.monotonic() >= self._scheduled_at + PAUSED_SECONDS and self._is_paused()

    def _new_deadline(self) -> float:
        return self._clock.monotonic() + LOCAL_SECONDS


def _iter_pending_routes(group: GroupId, share: Share) -> Iterator[tuple[Route, Feed, int]]:
    """Yields each pending route of a bucket with its cursor state (`Feed`) and its due time in Unix milliseconds."""
    for feed in share.feeds:
        dues = {
            SendQueue.FEED: 0 if feed.cursor < share.head else None,
            SendQueue.SMALL: feed.small_due_unix_ms,
            SendQueue.LARGE: feed.large_due_unix_ms,
        }
        for lane, due in dues.items():
            if due is not None:
                yield Route(group, share.bucket, feed.region, lane), feed, due

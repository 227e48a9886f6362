"""Counts the backlogs of replication between regions in bounded time, however long they are.

A backlog is counted in pages (`dwd.meta.core.shard.replication.backlog_pages`). If the time of one call is not enough,
the next call continues the count. Until it ends, callers get the previous count plus all changes since.

Invariants:
* a backlog is reported as empty only by a count that began during the call;
* a short backlog is always counted afresh, and exactly;
* a long backlog is reported with every write that is pending. It may include some that have been delivered, and
  is marked as an estimate.

Hazard: a change that is refused or queued again shows up in a long backlog only with the next complete count.
"""

import math
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Protocol

from dwd.base.clock import Clock
from dwd.base.frozen import frozen
from dwd.base.ids import GroupId, RegionId, Stamp
from dwd.meta.core.query import Query
from dwd.meta.core.shard.queries import GetUsage
from dwd.meta.core.shard.replication.backlog_pages import sum_parts
from dwd.meta.core.shard.replication.queries import COUNTED_ROWS_MAX, CountBacklog, CountPosition
from dwd.meta.core.shard.replication.rows import Backlog, Feed, Share

ROWS_MIN = 1_000
ROWS_PER_SECOND = 1_000_000
"""Roughly how fast a shard counts. It determines the size of a page that fits into the time of a call."""
REST_FACTOR = 10
"""The pause before a long backlog is counted further, as a multiple of the time just spent on it."""
BACKLOGS_REMEMBERED_MAX = 20_000


class ReadGroup(Protocol):
    async def __call__[A](self, group: GroupId, query: Query[A], *, deadline: float) -> A: ...


@frozen
class _Count:
    """The sum of some pages. `parts` has at most one element for dead letters, and one for the other changes."""

    parts: tuple[Backlog, ...] = ()
    position: CountPosition | None = None
    more: bool = True


@dataclass(slots=True, kw_only=True)
class _History:
    """What earlier calls found out about one backlog."""

    settings: tuple[Stamp, int, str]
    """The bucket's creation time and identity, and the region's filters. Other values invalidate the counts."""
    cursor: Stamp
    complete: _Count | None = None
    running: _Count | None = None
    rests_until: float = -math.inf


@dataclass(slots=True, kw_only=True)
class LaggingBucket:
    """A bucket that may have a backlog in a shard. Each change of the bucket replaces this object."""

    share: Share | None
    is_set_up: bool = True
    """Whether `share` belongs to this bucket, and every version has a replication entry."""
    counts: dict[bool, list[Backlog]] = field(default_factory=dict)
    """The exact backlogs as far as they have been counted, by `without_parked`."""


@dataclass(slots=True, kw_only=True)
class ShardLag:
    """What a process knows about the replication of one shard (`dwd.regions.replication.lag`)."""

    lagging: dict[str, LaggingBucket] = field(default_factory=dict)
    newest: int = 0
    """The timestamp of the newest change or creation of any bucket that has been seen."""


_Extend = Callable[[_Count, int], Awaitable[_Count]]


class BacklogCounter:
    """Counts backlogs for all callers in a process. Concurrent callers may repeat each other's pages."""

    def __init__(self, read: ReadGroup, clock: Clock) -> None:
        self._read, self._clock = read, clock
        self._histories: dict[tuple[GroupId, str, RegionId], _History] = {}
        self.guesses = 0
        """How many results so far came before the backlog's first complete count, and so covered the whole bucket."""

    async def count(
        self, group: GroupId, share: Share, feed: Feed, *, without_parked: bool, seconds: float, deadline: float
    ) -> Backlog | None:
        """Returns a region's backlog in one shard, or None if it is empty. Raises as `MetaClient.read_group` does.

        It takes about `seconds` at most, unless more is needed to tell whether the backlog is empty.
        """
        began, history = self._clock.monotonic(), self._find_history(group, share, feed)
        extend = partial(self._add_page, group, share.bucket, feed.region, deadline)
        is_resting = began < history.rests_until
        rows = max(ROWS_MIN, min(COUNTED_ROWS_MAX, 0 if is_resting else int(seconds * ROWS_PER_SECOND)))
        fresh = await extend(_Count(), rows)
        if fresh.more and not is_resting:
            earlier = history.running
            count = await self._extend_until(earlier or fresh, extend, rows, began + seconds)
            fresh = fresh if earlier else count
            history.running, history.complete = (count, history.complete) if count.more else (None, count)
            if history.complete is not None:
                now = self._clock.monotonic()
                history.rests_until = now + REST_FACTOR * (now - began)
        if fresh.more and (estimate := await self._estimate(group, share, history, extend, without_parked, deadline)):
            estimate = replace(estimate, oldest=max(estimate.oldest, await _bound_oldest(share, feed, extend, rows)))
            return replace(_cover(estimate, sum_parts(fresh.parts, without_parked=without_parked)), is_estimate=True)
        if fresh.more:
            fresh = await self._extend_until(fresh, extend, COUNTED_ROWS_MAX, math.inf)
        history.running, history.complete = None, fresh
        return sum_parts(fresh.parts, without_parked=without_parked)

    def forget(self, group: GroupId, bucket: str, region: RegionId) -> None:
        """Drops the counts of a backlog that has become empty."""
        self._histories.pop((group, bucket, region), None)

    def _find_history(self, group: GroupId, share: Share, feed: Feed) -> _History:
        key, settings = (group, share.bucket, feed.region), (share.created, share.identity, feed.filters)
        history = self._histories.pop(key, None)
        if history is None or history.settings != settings or history.cursor > feed.cursor:
            history = _History(settings=settings, cursor=feed.cursor)
        if len(self._histories) >= BACKLOGS_REMEMBERED_MAX:
            del self._histories[next(iter(self._histories))]
        history.cursor, self._histories[key] = feed.cursor, history
        return history

    async def _estimate(
        self, group: GroupId, share: Share, history: _History, extend: _Extend, without_parked: bool, deadline: float
    ) -> Backlog | None:
        """Returns an upper bound from earlier counts, or None if they have found no change."""
        if history.complete is not None:
            count = await self._extend_until(replace(history.complete, more=True), extend, COUNTED_ROWS_MAX, math.inf)
            history.complete = count
            return sum_parts(count.parts, without_parked=without_parked)
        if history.running is None or not (seen := sum_parts(history.running.parts, without_parked=without_parked)):
            return None
        self.guesses += 1
        usage = (await self._read(group, GetUsage(bucket=share.bucket), deadline=deadline)).buckets
        objects, size = sum(row.objects for row in usage), sum(row.bytes for row in usage)
        return _cover(seen, replace(seen, operations=objects, bytes=size, oldest=share.created, newest=share.head))

    async def _extend_until(self, count: _Count, extend: _Extend, rows: int, until: float) -> _Count:
        """Adds at least one page, and then more until the count is complete or the time has come."""
        count = await extend(count, rows)
        while count.more and self._clock.monotonic() < until:
            count = await extend(count, rows)
        return count

    async def _add_page(
        self, group: GroupId, bucket: str, region: RegionId, deadline: float, count: _Count, rows: int
    ) -> _Count:
        query = CountBacklog(bucket=bucket, region=region, rows_max=rows, position=count.position)
        page = await self._read(group, query, deadline=deadline)
        parts = count.parts + page.parts
        sums = (sum_parts(parts, without_parked=True), sum_parts(tuple(part for part in parts if part.parked)))
        return _Count(parts=tuple(filter(None, sums)), position=page.position, more=page.more)


async def _bound_oldest(share: Share, feed: Feed, extend: _Extend, rows: int) -> Stamp:
    """Returns a time before which no change is pending, or 0 if the retry queue is longer than one page.

    An RPO guard would otherwise refuse writes because of changes that were delivered since the last complete count.
    """
    queue = await extend(_Count(position=CountPosition(cursor=feed.cursor, changed=share.head)), rows)
    return Stamp(0) if queue.more else min([feed.cursor, *(part.oldest for part in queue.parts)])


def _cover(first: Backlog, second: Backlog | None) -> Backlog:
    """Returns the worse of two findings about the same backlog, figure by figure."""
    if second is None:
        return first
    return replace(
        first,
        operations=max(first.operations, second.operations),
        bytes=max(first.bytes, second.bytes),
        oldest=min(first.oldest, second.oldest),
        parked=max(first.parked, second.parked),
        newest=max(first.newest, second.newest),
    )

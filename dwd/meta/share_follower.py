"""Shows a reader each bucket of a shard once, and afterwards only the buckets that have changed.

A bucket changes in the shard (`dwd.meta.store.share_journal`) or in the control group (`dwd.meta.change_journal`). If
either journal cannot tell what has changed, or the regions have changed, the follower scans all buckets again.

Invariant: after `poll`, once `is_current` holds, the reader has seen every bucket as it was at the start of `poll` or
later. A call that fails or is canceled loses nothing.

Hazard: a scan does not show a bucket that has left both the shard and the control group. A reader that has noted such
a bucket must `repeat` it.
"""

import asyncio
from collections.abc import AsyncIterator, Callable, Iterable
from contextlib import asynccontextmanager
from itertools import islice
from typing import Protocol

from dwd.base.clock import Clock
from dwd.base.errors import DeadlineExceeded
from dwd.base.ids import GroupId
from dwd.base.regions import Region
from dwd.meta.core.query import Query
from dwd.meta.core.shard.ranges import LAST
from dwd.meta.core.shard.replication.queries import ListChangedShares, ListShares
from dwd.meta.core.shard.replication.rows import Share
from dwd.meta.core.shard.resharding.bounds import Bounds, make_closed_error
from dwd.meta.view import ControlView
from dwd.runtime.concurrency import iter_with_pauses

CHANGED_PER_STEP = 128

See = Callable[[str, Share | None], None]
"""Receives the name of a bucket, which may have been deleted, and its replication state in the shard."""


class Shards(Protocol):
    """The part of `MetaClient` that a follower uses."""

    view: ControlView

    async def read_group[A](self, group: GroupId, query: Query[A], *, deadline: float) -> A: ...


class ShareFollower:
    """One reader's progress in one shard. Only one task at a time may use it. It raises as `MetaClient` does."""

    def __init__(self, meta: Shards, group: GroupId) -> None:
        self._meta, self._group = meta, group
        self._bounds = _find_bounds(meta.view, group)
        self._since = ListChangedShares()
        self._control_position: int | None = None
        self._regions: tuple[Region, ...] = ()
        self._changed: dict[str, None] = {}
        """The buckets to show again, in the order in which they changed."""
        self._scan_after: str | None = None
        self._is_scan_due = True

    @property
    def is_scanning(self) -> bool:
        return self._is_scan_due or self._scan_after is not None

    @property
    def is_current(self) -> bool:
        return not self._changed and not self.is_scanning

    def holds(self, bucket: str) -> bool:
        """Returns whether the shard may hold keys of the bucket."""
        return self._bounds.overlaps_bucket(bucket)

    def has_changed(self, bucket: str) -> bool:
        return bucket in self._changed

    def repeat(self, buckets: Iterable[str]) -> None:
        """Shows these buckets again, whether or not they have changed."""
        self._changed.update(dict.fromkeys(buckets))

    def repeat_all(self) -> None:
        """Schedules a scan. One that is running ends first, so that frequent changes starve no bucket."""
        self._is_scan_due = True

    async def poll(self, *, deadline: float) -> None:
        """Finds out what has changed in the shard and in this node's copy of the control group."""
        changes = await self._meta.read_group(self._group, self._since, deadline=deadline)
        self._since = ListChangedShares(index=changes.index, stamp=changes.stamp)
        self.repeat(changes.buckets)
        self._is_scan_due |= not changes.is_complete
        self.poll_control()

    def poll_control(self) -> None:
        """Does as `poll`, for a caller that knows that the shard has not changed."""
        changes, federation = self._meta.view.list_changes(self._control_position), self._meta.view.federation()
        regions = () if federation is None else (federation.own, *federation.charter.regions)
        self.repeat(filter(self.holds, changes.buckets))
        self._is_scan_due |= not changes.is_complete or regions != self._regions
        self._control_position, self._regions = changes.position, regions

    async def show_changed(self, see: See, *, deadline: float) -> None:
        """Shows some of the buckets that have changed, those that have waited longest."""
        for name in list(islice(self._changed, CHANGED_PER_STEP)):
            page = await self._meta.read_group(self._group, ListShares(bucket=name), deadline=deadline)
            see(name, next(iter(page.shares), None))
            del self._changed[name]

    async def continue_scan(self, see: See, *, deadline: float) -> None:
        """Shows the next page of buckets, if a scan is due or running."""
        if self._scan_after is None:
            if not self._is_scan_due:
                return
            self._scan_after, self._is_scan_due = "", False
        page = await self._meta.read_group(self._group, ListShares(after=self._scan_after), deadline=deadline)
        shares = {share.bucket: share for share in page.shares}
        names, last_name = self._list_held_buckets(self._scan_after)
        until = min(filter(None, (last_name, page.shares[-1].bucket if page.more else "")), default=None)
        async for name in iter_with_pauses(sorted({*shares, *names})):
            if until is None or name <= until:
                see(name, shares.get(name))
        self._scan_after = until

    def _list_held_buckets(self, after: str) -> tuple[list[str], str]:
        """Returns a page of the buckets that the shard may hold, and the name after which more may follow."""
        first = self._bounds.start.partition(b"\0")[0].decode()
        rows = next(self._meta.view.iter_bucket_pages(after=max(after, first[:-1])))
        names = [row.name for row in rows if self.holds(row.name)]
        return names, rows[-1].name if rows and rows[-1].name.encode() < self._bounds.end else ""


class SharedFollowers[A]:
    """One follower for each shard, with what its readers have noted about buckets. All tasks of a process share it."""

    def __init__(self, meta: Shards, clock: Clock, make_notes: Callable[[], A]) -> None:
        self._meta, self._clock, self._make_notes = meta, clock, make_notes
        self._shards: dict[GroupId, tuple[asyncio.Lock, ShareFollower, A]] = {}

    @asynccontextmanager
    async def lock(self, group: GroupId, *, deadline: float) -> AsyncIterator[tuple[ShareFollower, A]]:
        """Lends a shard's follower and notes. Raises DeadlineExceeded, or WrongShard after a split or merge."""
        if group not in self._shards:
            live = {each.group for each in self._meta.view.shard_ranges()}
            self._shards = {known: shard for known, shard in self._shards.items() if known in live}
            self._shards[group] = asyncio.Lock(), ShareFollower(self._meta, group), self._make_notes()
        lock, follower, notes = self._shards[group]
        try:
            async with asyncio.timeout(deadline - self._clock.monotonic()):
                await lock.acquire()
        except TimeoutError as error:
            raise DeadlineExceeded("rpc.deadline", f"the buckets of shard {group} are still being read") from error
        try:
            yield follower, notes
        finally:
            lock.release()


def _find_bounds(view: ControlView, group: GroupId) -> Bounds:
    """Returns a shard's key range, which never changes: a split or merge makes new shards."""
    ranges = view.shard_ranges()
    ends = (*(each.start for each in ranges[1:]), LAST)
    own = [Bounds(each.start, end) for each, end in zip(ranges, ends, strict=True) if each.group == group]
    if not own:
        raise make_closed_error(group)
    return Bounds(own[0].start, own[-1].end)

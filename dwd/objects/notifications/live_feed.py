"""Follows the change feeds for clients that listen for events. Nothing is stored.

The listeners of a bucket share one reader. It has no task: a listener without events reads the next page for all.

Hazard: a feed keeps only the latest state of a key or version, so a state that is overwritten between two reads is
skipped.
"""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, field, replace
from typing import NamedTuple

from dwd.base.clock import Clock
from dwd.base.errors import Busy, DwError
from dwd.base.ids import GroupId, LogIndex, Stamp, stamp_ms
from dwd.base.notifications import Rule
from dwd.base.units import MIB
from dwd.meta.client import MetaClient
from dwd.meta.core.shard.commands import SetCursor
from dwd.meta.core.shard.cursors import NO_BUCKET
from dwd.meta.core.shard.outbox.rows import Details
from dwd.meta.core.shard.queries import ChangesPage
from dwd.meta.core.shard.rows import Change
from dwd.objects.iam.stand_in import stands_in_for_minio
from dwd.objects.notifications.core.minio_records import encode_minio_line
from dwd.objects.notifications.core.records import ObjectEvent
from dwd.objects.notifications.feed_sender import PAGE, classify_change
from dwd.objects.notifications.sender import read_event_headers

LISTENERS_MAX, USER_LISTENERS_MAX = 256, 128
BACKLOG_BYTES_MAX = 2 * MIB
POLL_SECONDS, READ_SECONDS = 0.2, 5.0
OUTAGE_SECONDS_MAX = 30.0
"""How long listeners stay connected while a shard cannot be read."""
_CLOCK_SKEW_MS = 2_000
_NO_CURSOR = SetCursor(bucket=NO_BUCKET, name=":listen", value=b"")
"""A command without effect, whose receipt gives a shard's log index and time."""


class EventLine(NamedTuple):
    bucket: str
    text: bytes


@dataclass(slots=True, kw_only=True)
class _Position:
    index: LogIndex
    reported: Stamp
    """Writes up to this time were reported. One that reappears has only had its metadata changed."""
    latest: Stamp
    """The newest time read so far. It becomes `reported` at the end of the feed."""
    caught_up_unix_ms: int
    read_at: float
    floor_unix_ms: int = 0
    """Older changes were read from the shards that this one has replaced."""

    def is_new(self, change: Change) -> bool:
        return (change.deleted or change.stamp > self.reported) and stamp_ms(change.stamp) >= self.floor_unix_ms


@dataclass(slots=True, kw_only=True, eq=False)
class EventListener:
    rule: Rule
    start: dict[GroupId, LogIndex]
    lines: list[EventLine] = field(default_factory=list)
    backlog_bytes: int = 0
    has_fallen_behind: bool = False

    def wants(self, group: GroupId, change: Change) -> bool:
        return change.changed > self.start.get(group, 0) and self.rule.matches(classify_change(change), change.key)

    def add(self, lines: list[EventLine]) -> None:
        if self.backlog_bytes > BACKLOG_BYTES_MAX:
            self.lines, self.has_fallen_behind = [], True
        else:
            self.lines += lines
            self.backlog_bytes += sum(len(line.text) for line in lines)


@dataclass(slots=True, kw_only=True)
class _Reader:
    positions: dict[GroupId, _Position]
    listeners: set[EventListener] = field(default_factory=set)
    is_reading: bool = False
    has_read: asyncio.Event = field(default_factory=asyncio.Event)
    unread: list[GroupId] = field(default_factory=list)
    """The shards that the current round has yet to read."""
    next_round_at: float = 0.0


class LiveFeed:
    """The listeners of one node. An empty bucket name stands for all buckets."""

    def __init__(self, meta: MetaClient, clock: Clock, region: str) -> None:
        self._meta, self._clock, self._region = meta, clock, region
        self._readers: dict[str, _Reader] = {}
        self._users: list[str] = []

    @asynccontextmanager
    async def listen(self, user: str, bucket: str, rule: Rule) -> AsyncIterator[EventListener]:
        """Registers a listener for the changes from now on. Raises Busy, and the errors of a proposal."""
        if len(self._users) >= LISTENERS_MAX or self._users.count(user) >= USER_LISTENERS_MAX:
            raise Busy("s3.slow_down", "This node has too many listeners. Close some, or use a webhook.")
        self._users.append(user)
        try:
            positions = {group: await self._find_end(group) for group in self._list_shards(bucket)}
            listener = EventListener(rule=rule, start={group: end.index for group, end in positions.items()})
            reader = self._readers.setdefault(bucket, _Reader(positions=positions))
            reader.listeners.add(listener)
            try:
                yield listener
            finally:
                reader.listeners.remove(listener)
                if not reader.listeners:
                    del self._readers[bucket]
        finally:
            self._users.remove(user)

    async def take_lines(self, bucket: str, listener: EventListener) -> list[EventLine]:
        """Returns the listener's next events, or none after a short wait."""
        reader = self._readers[bucket]
        if not listener.lines and reader.is_reading:
            await reader.has_read.wait()
        elif not listener.lines:
            reader.is_reading = True
            try:
                await self._advance(bucket, reader)
            except DwError:  # such as during an election, or the split of a shard
                read_at = min(position.read_at for position in reader.positions.values())
                if self._clock.monotonic() > read_at + OUTAGE_SECONDS_MAX:
                    listener.has_fallen_behind = True
            finally:
                reader.is_reading = False
                reader.has_read.set()
                reader.has_read.clear()
        lines, listener.lines, listener.backlog_bytes = listener.lines, [], 0
        return lines

    async def _advance(self, bucket: str, reader: _Reader) -> None:
        """Reads one page of the next shard. Cancellation loses no event."""
        if not reader.unread:
            await asyncio.sleep(max(0.0, reader.next_round_at - self._clock.monotonic()))
            reader.next_round_at = self._clock.monotonic() + POLL_SECONDS
            reader.positions = _follow_resharding(reader.positions, self._list_shards(bucket))
            reader.unread = list(reader.positions)
        group, asked_unix_ms = reader.unread.pop(), self._clock.unix_ms()
        position = reader.positions[group]
        query = ChangesPage(after=position.index, limit=PAGE, gaps=True)
        page = await self._meta.read_group(group, query, deadline=self._new_deadline())
        batches: dict[EventListener, list[EventLine]] = {}
        for change in page.changes:
            if bucket in {"", change.bucket} and position.is_new(change):
                if recipients := [listener for listener in reader.listeners if listener.wants(group, change)]:
                    line = await self._build_line(change)
                    for listener in recipients:
                        batches.setdefault(listener, []).append(line)
                await asyncio.sleep(0)
        for listener, lines in batches.items():
            listener.add(lines)
        position.index, position.read_at = page.next_after, self._clock.monotonic()
        position.latest = max([position.latest, *(change.stamp for change in page.changes)])
        if page.more:
            reader.next_round_at = 0.0
        else:
            position.reported, position.caught_up_unix_ms = position.latest, asked_unix_ms

    async def _build_line(self, change: Change) -> EventLine:
        row, headers = self._meta.view.bucket(change.bucket), None
        details = Details(
            classify_change(change), (), row.owner if row else "", change.version, change.size, change.etag
        )
        event = ObjectEvent(change.bucket, change.key, change.changed, change.stamp, details)
        if stands_in_for_minio(self._meta.view):  # elsewhere, a listener learns no more than a listing shows
            headers = await read_event_headers(self._meta, event, deadline=self._new_deadline())
        return EventLine(change.bucket, encode_minio_line(event, self._region, headers))

    async def _find_end(self, group: GroupId) -> _Position:
        now_ms = self._clock.unix_ms()
        receipt = await self._meta.shard(group, _NO_CURSOR, deadline=self._new_deadline())
        return _Position(
            index=receipt.index,
            reported=receipt.stamp,
            latest=receipt.stamp,
            caught_up_unix_ms=now_ms,
            read_at=self._clock.monotonic(),
        )

    def _list_shards(self, bucket: str) -> tuple[GroupId, ...]:
        return self._meta.holders(bucket) if bucket else self._meta.shards()

    def _new_deadline(self) -> float:
        return self._clock.monotonic() + READ_SECONDS


def _follow_resharding(positions: dict[GroupId, _Position], shards: tuple[GroupId, ...]) -> dict[GroupId, _Position]:
    """Starts new shards at the earliest position of those that they replace, whose log indexes they continue."""
    parents = [position for group, position in positions.items() if group not in shards] or list(positions.values())
    reported = min(parent.reported for parent in parents)
    caught_up_unix_ms = min(parent.caught_up_unix_ms for parent in parents)
    inherited = _Position(
        index=min(parent.index for parent in parents),
        reported=reported,
        latest=reported,
        caught_up_unix_ms=caught_up_unix_ms,
        read_at=min(parent.read_at for parent in parents),
        floor_unix_ms=caught_up_unix_ms - _CLOCK_SKEW_MS,
    )
    return {group: positions.get(group) or replace(inherited) for group in shards}

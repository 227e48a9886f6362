"""Reads a bucket's past as one stream of events, by key and then newest first. Restores and undos plan from it."""

from collections import deque
from collections.abc import AsyncGenerator, Sequence
from contextlib import AsyncExitStack, aclosing
from dataclasses import replace
from typing import NamedTuple

from dwd.base.clock import Clock
from dwd.base.ids import Stamp
from dwd.base.limits import CALL_SECONDS
from dwd.base.versions import LATEST
from dwd.meta.client import MetaClient
from dwd.meta.core.shard.queries import HeadObject, ListVersions
from dwd.meta.core.shard.rows import ObjectRow
from dwd.meta.core.shard.trash.commands import ListTrash, TrashEntry
from dwd.meta.core.shard.trash.thinning import NEWEST_KEPT
from dwd.meta.trash.client import Trash

READ_AHEAD = 100


class Deletion(NamedTuple):
    """The time at which a key lost its current object."""

    stamp: Stamp


class Edited(NamedTuple):
    """A version whose tags, ACL or lock may have been edited."""

    row: ObjectRow


class Event(NamedTuple):
    """One fact about a key. Without a `fact`, it marks the end of a page, and a `stamp` of 0 is the key's end."""

    key: str
    stamp: int
    fact: object = None
    """An ObjectRow, TrashEntry, Deletion or Edited, or what a further stream yields."""


Stream = AsyncGenerator[Event]
_RANKS: dict[type, int] = {Deletion: 0, ObjectRow: 1, TrashEntry: 2, type(None): 4}
"""The order of events with one timestamp, so that the best record of a version comes first."""
_OTHER_RANK = 3


class History:
    """The past of the keys with one prefix. Keys must be visited in ascending order."""

    def __init__(self, meta: MetaClient, clock: Clock, bucket: str, prefix: str) -> None:
        self._meta, self._clock, self._bucket, self._prefix = meta, clock, bucket, prefix
        self._latest: dict[str, ObjectRow] = {}
        self._last: str | None = ""
        """The key at which `_latest` ends, or None at the end of the bucket."""

    async def iter_versions(self, query: ListVersions) -> Stream:
        """Yields the bucket's versions, its tombstones or its edited versions."""
        while True:
            answer = await self._meta.list_versions(query, deadline=self._deadline())
            for row in answer.versions:
                fact = Deletion(row.modified) if query.tombstones else Edited(row) if query.edited else row
                yield Event(row.key, row.modified, fact)
            if not answer.truncated:
                return
            within = answer.next_version if answer.next_version >= query.since else 0
            yield Event(answer.next_key, within)
            query = replace(query, after_key=answer.next_key, after_version=within)

    async def iter_trash(self, query: ListTrash) -> Stream:
        """Yields the entries.

        An often rewritten key also gets its state before those, which shows whether states in between were dropped.
        """
        trash, recent = Trash(self._meta, self._clock), deque[TrashEntry](maxlen=NEWEST_KEPT)

        async def leave_key(following: str) -> list[Event]:
            if not recent or (last := recent[-1]).object.key == following:
                return []
            key, may_be_thinned = last.object.key, len(recent) == NEWEST_KEPT and query.since
            recent.clear()
            older = replace(query, prefix=key, exact=True, since=0, after=last.cursor, limit=1)
            entries = (await trash.page(older)).entries if may_be_thinned else ()
            return [Event(key, entry.object.modified, entry) for entry in entries]

        while True:
            page = await trash.page(query)
            for entry in page.entries:
                for event in await leave_key(entry.object.key):
                    yield event
                recent.append(entry)
                yield Event(entry.object.key, entry.object.modified, entry)
            for event in await leave_key(page.next.key if page.next else ""):
                yield event
            if page.next is None:
                return
            yield Event(page.next.key, page.next.entry.modified)
            query = replace(query, after=page.next)

    async def merge(self, streams: Sequence[Stream], *, adds_latest: bool = False) -> Stream:
        """Merges and closes the streams. `adds_latest` adds each key's latest version if the first stream lacks it."""
        async with AsyncExitStack() as stack:
            heads: dict[Stream | None, Event] = {}
            for opened in streams:
                if first := await anext(await stack.enter_async_context(aclosing(opened)), None):
                    heads[opened] = first
            key = ""
            while heads:
                source = min(heads, key=lambda stream: _order(heads[stream]))
                if adds_latest and heads[source].fact and heads[source].key != key:
                    key, listed = heads[source].key, heads.get(streams[0])
                    is_listed = listed and listed.key == key and listed.fact
                    if not is_listed and (row := await self.find_latest(key)):
                        heads[None] = Event(key, row.modified, row)
                        continue
                yield heads[source]
                if source and (following := await anext(source, None)):
                    heads[source] = following
                else:
                    del heads[source]

    async def find_latest(self, key: str) -> ObjectRow | None:
        """Returns the key's latest version or delete marker. It reads ahead, because deletions come in ranges."""
        if self._last is None or key <= self._last:
            return self._latest.get(key)
        query = ListVersions(bucket=self._bucket, prefix=self._prefix, after_key=key, limit=READ_AHEAD)
        page = await self._meta.list_versions(query, deadline=self._deadline())
        self._latest = {row.key: row for row in page.versions if row.latest}
        self._last = page.next_key if page.truncated else None
        head = HeadObject(bucket=self._bucket, key=key, version=LATEST)
        return (await self._meta.read(head, deadline=self._deadline())).object

    def _deadline(self) -> float:
        return self._clock.monotonic() + CALL_SECONDS


def _order(event: Event) -> tuple[str, int, int]:
    return event.key, -event.stamp, _RANKS.get(type(event.fact), _OTHER_RANK)

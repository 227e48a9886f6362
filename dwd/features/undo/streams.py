"""Reads each record of a bucket's past as a stream of events, by key and then newest first."""

from __future__ import annotations

from collections import deque
from collections.abc import AsyncGenerator
from dataclasses import replace
from typing import NamedTuple

from dwd.base.ids import Stamp
from dwd.base.versions import DRAFTED, LATEST, NULL_VERSION, is_hidden_version
from dwd.features.backup.context import DrContext
from dwd.features.backup.core.saved import SavedVersion, Scope, VersionName
from dwd.features.backup.repository.view import View
from dwd.features.undo.archive import Archive
from dwd.features.undo.decisions import Selection
from dwd.features.undo.spec import UndoSpec
from dwd.meta.core.shard.queries import HeadObject, ListVersions
from dwd.meta.core.shard.rows import ObjectRow
from dwd.meta.core.shard.trash.commands import ListTrash, TrashEntry
from dwd.meta.core.shard.trash.thinning import NEWEST_KEPT
from dwd.meta.trash.client import Trash

SAVED_VERSIONS_MAX = 5_000
"""The most versions of one key that are read from a recovery point: the newest, besides the null version."""
READ_AHEAD = 100


class Deletion(NamedTuple):
    """The time at which a key lost its current object."""

    stamp: Stamp


class Event(NamedTuple):
    """One fact about a key. Without a `fact`, it marks the end of a page, and a `stamp` of 0 is the key's end."""

    key: str
    stamp: int
    fact: ObjectRow | TrashEntry | SavedVersion | Deletion | None = None


Stream = AsyncGenerator[Event, None]


async def iter_versions(dr: DrContext, query: ListVersions) -> Stream:
    """Yields the bucket's versions or tombstones."""
    while True:
        answer = await dr.meta.list_versions(query, deadline=dr.deadline())
        for row in answer.versions:
            yield Event(row.key, row.modified, Deletion(row.modified) if query.tombstones else row)
        if not answer.truncated:
            return
        within = answer.next_version if answer.next_version >= query.since else 0
        yield Event(answer.next_key, within)
        query = replace(query, after_key=answer.next_key, after_version=within)


async def iter_trash(dr: DrContext, selection: Selection, after: str, limit: int) -> Stream:
    """Yields what was removed since the start of the undo.

    An often rewritten key also gets its state before those, which shows whether states in between were dropped.
    """
    spec, trash = selection.spec, Trash(dr.meta, dr.clock)
    query = ListTrash(
        bucket=spec.bucket,
        created=selection.created,
        prefix=spec.prefix,
        since=spec.since,
        after_key=after,
        limit=limit,
    )
    recent = deque[TrashEntry](maxlen=NEWEST_KEPT)

    async def leave_key(following: str) -> list[Event]:
        if not recent or (last := recent[-1]).object.key == following:
            return []
        key, may_be_thinned = last.object.key, len(recent) == NEWEST_KEPT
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


async def iter_archived(archive: Archive, spec: UndoSpec, after: str) -> Stream:
    async for change in archive.iter_changes(spec.prefix, after):
        yield Event(change.name.key, change.stamp, change.after or Deletion(change.stamp))


async def iter_saved(backup: View, spec: UndoSpec, after: str) -> Stream:
    """Yields the versions of a recovery point, which stores those of a key in the order of their IDs."""
    start = VersionName(bucket=spec.bucket, key=after, version=DRAFTED) if after else None
    versions = backup.versions(Scope(bucket=spec.bucket, prefix=spec.prefix), after=start)
    saved = await anext(versions, None)
    while saved:
        key, null, others = saved.name.key, list[Event](), deque[Event](maxlen=SAVED_VERSIONS_MAX)
        while saved is not None and saved.name.key == key:
            if not is_hidden_version(saved.name.version):
                (null if saved.name.version == NULL_VERSION else others).append(
                    Event(key, saved.content.modified, saved)
                )
            saved = await anext(versions, None)
        for event in sorted((*null, *others), key=lambda event: -event.stamp):
            yield event


class LatestVersions:
    """Looks up the latest versions of ascending keys. It reads ahead, because deletions come in ranges."""

    def __init__(self, dr: DrContext, spec: UndoSpec) -> None:
        self._dr, self._spec = dr, spec
        self._rows: dict[str, ObjectRow] = {}
        self._last: str | None = ""
        """The key at which `_rows` ends, or None at the end of the bucket."""

    async def find(self, key: str) -> ObjectRow | None:
        if self._last is None or key <= self._last:
            return self._rows.get(key)
        dr, bucket = self._dr, self._spec.bucket
        query = ListVersions(bucket=bucket, prefix=self._spec.prefix, after_key=key, limit=READ_AHEAD)
        page = await dr.meta.list_versions(query, deadline=dr.deadline())
        self._rows = {row.key: row for row in page.versions if row.latest}
        self._last = page.next_key if page.truncated else None
        return (await dr.meta.read(HeadObject(bucket=bucket, key=key, version=LATEST), deadline=dr.deadline())).object

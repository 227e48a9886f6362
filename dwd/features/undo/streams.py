"""Reads a backup and its archived changes as streams of `dwd.objects.history`."""

from __future__ import annotations

from collections import deque

from dwd.base.versions import DRAFTED, NULL_VERSION, is_hidden_version
from dwd.features.backup.core.saved import Scope, VersionName
from dwd.features.backup.repository.view import View
from dwd.features.undo.archive import Archive
from dwd.features.undo.spec import UndoSpec
from dwd.objects.history import Deletion, Event, Stream

SAVED_VERSIONS_MAX = 5_000
"""The most versions of one key that are read from a recovery point: the newest, besides the null version."""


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

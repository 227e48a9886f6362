"""Joins a bucket's versions with its trash, its tombstones and a backup, in key order and in bounded memory."""

from collections import deque
from collections.abc import AsyncGenerator
from contextlib import aclosing
from dataclasses import replace
from typing import NamedTuple

from dwd.base.limits import LIST_PAGE_MAX
from dwd.base.versions import DRAFTED, NULL_VERSION, is_hidden_version
from dwd.features.backup.context import DrContext
from dwd.features.backup.core.saved import SavedVersion, Scope, VersionName
from dwd.features.backup.repository.salvage.view import SalvageView
from dwd.features.backup.repository.tree_reader import describe_keys
from dwd.features.backup.repository.view import View
from dwd.features.undo.archive import Archive
from dwd.features.undo.decisions import NO_END, Decision, KeyHistory, Selection
from dwd.features.undo.spec import UndoSpec
from dwd.meta.core.shard.commands import BATCH_MAX
from dwd.meta.core.shard.queries import ListVersions
from dwd.meta.core.shard.rows import ObjectRow
from dwd.meta.core.shard.trash.commands import ListTrash, TrashEntry
from dwd.objects.history import Deletion, Edited, Event, History, Stream

COMPARED_MAX = 2_000
"""The most keys that are examined for one page."""
ONE_KEY_PAGE = 32
SAVED_VERSIONS_MAX = 5_000
"""The most versions of one key that are read from a recovery point: the newest, besides the null version."""


class Page(NamedTuple):
    """Some decisions, and the key after which a scan can resume."""

    decisions: list[Decision]
    after: str
    is_last: bool = False


class Scanner:
    """Decides the keys of one undo."""

    def __init__(
        self, dr: DrContext, selection: Selection, backup: SalvageView | None, archive: Archive | None
    ) -> None:
        self._dr, self.selection, self._backup, self._archive = dr, selection, backup, archive
        self.has_matched = False
        """Whether it has met a selected change, even one that is undone already."""
        self.may_hide_loss = False
        self.is_archived = bool(archive and archive.is_complete)
        """Whether a continuous backup has every change, so that the trash is not needed."""

    async def iter_pages(self, after: str = "") -> AsyncGenerator[Page]:
        """Yields the decisions for the keys after `after`. A page may be empty."""
        decisions, writes, compared = list[Decision](), 0, 0
        history: KeyHistory | None = None
        async with aclosing(self._merge(self.selection, after, LIST_PAGE_MAX)) as events:
            async for event in events:
                if history and (history.key != event.key or not event.stamp):
                    if decision := self._decide(history):
                        decisions.append(decision)
                        writes += 1 + len(decision.missing) + len(decision.edited)
                    after, compared, history = history.key, compared + 1, None
                if event.fact:
                    history = history or self._begin(event.key, self.selection)
                    _add(history, event)
                elif not event.stamp:
                    after = event.key
                if event.fact is None or writes >= BATCH_MAX or compared == COMPARED_MAX:
                    yield Page(decisions, after)
                    decisions, writes, compared = [], 0, 0
        if history and (decision := self._decide(history)):
            decisions.append(decision)
        yield Page(decisions, history.key if history else after, is_last=True)

    async def decide_key(self, key: str) -> Decision | None:
        selection = replace(self.selection, spec=replace(self.selection.spec, prefix=key))
        history: KeyHistory | None = None
        async with aclosing(self._merge(selection, "", ONE_KEY_PAGE)) as events:
            async for event in events:
                if event.key != key:
                    break
                _add(history := history or self._begin(key, selection), event)
        return self._decide(history or self._begin(key, selection))

    def describe_damage(self, *, names_keys: bool) -> list[str]:
        """Says where the scan has found that the backup may lack objects or changes."""
        lines = []
        for lost in self._backup.losses if self._backup else ():
            keys = describe_keys(lost.first, lost.last) if names_keys and lost.first else "objects"
            lines.append(f"the backup may lack {keys}, or have outdated ones: {lost.error.message}")
        if self._archive and (error := self._archive.damage):
            lines.append(f"some of the archived changes are unknown: {error.message}")
        return lines

    def _begin(self, key: str, selection: Selection) -> KeyHistory:
        return KeyHistory(
            key, selection if self._is_backup_complete(key) else replace(selection, recorded_after=NO_END)
        )

    def _is_backup_complete(self, key: str) -> bool:
        """Returns False if the backup may have lost versions of the key. It must then not be taken for a new key."""
        return self._backup is None or self._backup.find_loss(self.selection.spec.bucket, key) is None

    def _decide(self, history: KeyHistory) -> Decision | None:
        self.has_matched |= history.has_matched
        self.may_hide_loss |= history.may_hide_loss
        return history.decide(has_backup=self._backup is not None and self._is_backup_complete(history.key))

    def _merge(self, selection: Selection, after: str, limit: int) -> Stream:
        """Merges the streams. Without a backup, it reads only recent versions, and the latest of each changed key."""
        spec = selection.spec
        bucket, prefix = spec.bucket, spec.prefix
        history = History(self._dr.meta, self._dr.clock, bucket, prefix)
        query = ListVersions(bucket=bucket, prefix=prefix, after_key=after, limit=limit, since=spec.since)
        sources = [history.iter_versions(replace(query, since=0) if self._backup else query)]
        if created := selection.created:
            trash = ListTrash(
                bucket=bucket, created=created, prefix=prefix, since=spec.since, after_key=after, limit=limit
            )
            sources.append(history.iter_versions(replace(query, tombstones=True)))
            sources.append(history.iter_versions(replace(query, since=0, edited=True)))
            sources.append(history.iter_trash(trash))
        if self._archive:
            sources.append(iter_archived(self._archive, spec, after))
        if self._backup:
            sources.append(iter_saved(self._backup, spec, after))
        return history.merge(sources, adds_latest=not self._backup)


def _add(history: KeyHistory, event: Event) -> None:
    match event.fact:
        case ObjectRow():
            history.add(event.fact)
        case TrashEntry():
            history.add_trashed(event.fact)
        case SavedVersion():
            history.add_saved(event.fact)
        case Deletion():
            history.add_deletion(event.fact.stamp)
        case Edited():
            history.add_edited(event.fact.row)
        case _:
            pass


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

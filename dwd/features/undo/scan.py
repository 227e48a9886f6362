"""Reads a bucket's versions beside those of a backup, in key order and in bounded memory."""

from __future__ import annotations

from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import aclosing
from dataclasses import replace
from typing import NamedTuple

from dwd.base.limits import LIST_PAGE_MAX
from dwd.base.versions import DRAFTED, is_hidden_version
from dwd.features.backup.context import DrContext
from dwd.features.backup.core.saved import SavedVersion, Scope, VersionName
from dwd.features.backup.repository.view import View
from dwd.features.undo.decisions import Decision, KeyHistory, Selection
from dwd.features.undo.spec import UndoSpec
from dwd.meta.core.shard.commands import BATCH_MAX
from dwd.meta.core.shard.queries import ListVersions

COMPARED_MAX = 2_000
"""The most keys that are compared with a backup for one page."""


class Page(NamedTuple):
    """Some decisions, and the key after which a scan can resume."""

    decisions: list[Decision]
    after: str
    is_last: bool = False


async def scan(dr: DrContext, selection: Selection, backup: View | None, after: str = "") -> AsyncGenerator[Page, None]:
    """Yields the decisions for the keys after `after`. A page may be empty."""
    if backup is None:
        async for histories, resume, is_last in _iter_histories(dr, selection, after, selection.spec.since):
            yield Page([decision for history in histories if (decision := history.decide())], resume, is_last)
        return
    decisions, compared = list[Decision](), 0
    async with aclosing(_iter_pairs(dr, selection, backup, after)) as pairs:
        async for history, saved in pairs:
            if history:
                if decision := history.decide(saved, has_backup=True):
                    decisions.append(decision)
                after, compared = history.key, compared + 1
            if history is None or len(decisions) == BATCH_MAX or compared == COMPARED_MAX:
                yield Page(decisions, after)
                decisions, compared = [], 0
    yield Page(decisions, after, is_last=True)


async def _iter_histories(
    dr: DrContext, selection: Selection, after: str, since: int
) -> AsyncIterator[tuple[list[KeyHistory], str, bool]]:
    """Yields for each page of versions its complete histories, the key to resume after, and whether it is the last."""
    spec = selection.spec
    query = ListVersions(bucket=spec.bucket, prefix=spec.prefix, after_key=after, limit=LIST_PAGE_MAX, since=since)
    histories: list[KeyHistory] = []
    while True:
        answer = await dr.meta.list_versions(query, deadline=dr.deadline())
        for row in answer.versions:
            if not histories or histories[-1].key != row.key:
                histories.append(KeyHistory(row.key, selection))
            histories[-1].add(row)
        needs_older = answer.next_version and (not answer.versions or answer.versions[-1].modified >= spec.since)
        unfinished = [histories.pop()] if needs_older else []
        after = histories[-1].key if histories else after
        if answer.truncated and not unfinished:
            after = answer.next_key
        yield histories, after, not answer.truncated
        if not answer.truncated:
            return
        histories = unfinished
        query = replace(query, after_key=answer.next_key, after_version=answer.next_version if needs_older else 0)


async def _iter_pairs(
    dr: DrContext, selection: Selection, backup: View, after: str
) -> AsyncGenerator[tuple[KeyHistory | None, SavedVersion | None], None]:
    """Yields each key of the bucket or the backup, with its latest saved version, and None amid a very long history."""
    async with aclosing(_iter_latest_saved(backup, selection.spec, after)) as versions:
        saved = await anext(versions, None)
        async for histories, _, _ in _iter_histories(dr, selection, after, 0):
            if not histories:
                yield None, None
            for history in histories:
                while saved and saved.name.key < history.key:
                    yield KeyHistory(saved.name.key, selection), saved
                    saved = await anext(versions, None)
                if saved and saved.name.key == history.key:
                    yield history, saved
                    saved = await anext(versions, None)
                else:
                    yield history, None
        while saved:
            yield KeyHistory(saved.name.key, selection), saved
            saved = await anext(versions, None)


async def _iter_latest_saved(backup: View, spec: UndoSpec, after: str) -> AsyncGenerator[SavedVersion, None]:
    start = VersionName(bucket=spec.bucket, key=after, version=DRAFTED) if after else None
    latest: SavedVersion | None = None
    async for saved in backup.versions(Scope(bucket=spec.bucket, prefix=spec.prefix), after=start):
        if latest and latest.name.key != saved.name.key:
            yield latest
            latest = None
        is_newer = latest is None or saved.content.modified > latest.content.modified
        if is_newer and not is_hidden_version(saved.name.version):
            latest = saved
    if latest:
        yield latest

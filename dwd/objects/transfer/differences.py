"""Lists the objects that differ between the source and the target of an import, copy or mirror.

The list is computed page by page from what both sides hold now. So it is complete however many objects failed, and the
cluster stores nothing for it. A comparison reads the source first, and then the target if its extra objects matter.
"""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Protocol, runtime_checkable

from dwd.base.errors import DwError, InvalidArgument
from dwd.base.frozen import frozen
from dwd.base.ids import JobId
from dwd.meta.jobs.core.retries import is_outage
from dwd.objects.s3client.core.paging import LoopGuard
from dwd.objects.s3client.ports import RemoteBucket, RemoteObject
from dwd.objects.transfer.core.comparison import SyncAction, compare_head, compare_listed, is_newer, read_source_etag
from dwd.objects.transfer.core.differences import Difference, DifferenceKind
from dwd.objects.transfer.core.target_history import TargetHistory, read_mark
from dwd.objects.transfer.lookup import ASKED_AT_ONCE, find_counterparts, read_first_page
from dwd.runtime.concurrency import for_each_concurrent

PAGE_DIFFERENCES_MAX = 2_000
"""The limit on one reply. A page of keys can have many more versions."""


@frozen
class Position:
    """The side that a comparison is reading, and the last key that it has compared there."""

    in_target: bool = False
    after: str = ""


class Comparison(Protocol):
    async def compare_page(self, position: Position) -> tuple[list[Difference], Position | None]:
        """Returns the differences in the next page of keys, and the following position, which is None at the end."""
        ...


@runtime_checkable
class Compares(Protocol):
    """A job kind whose source and target can be compared, also after the job has ended."""

    async def compare(self, arguments: Mapping[str, str], job: JobId) -> Comparison: ...


async def list_differences(comparison: Comparison, token: str) -> tuple[list[Difference], str]:
    """Returns a page of differences and the token of the next page, which is empty at the end.

    The first page has an empty token. Raises InvalidArgument for a damaged token, and the errors of both buckets.
    """
    position, skipped = _parse_token(token)
    differences, following = await comparison.compare_page(position)
    end = skipped + PAGE_DIFFERENCES_MAX
    following, skip = (position, end) if len(differences) > end else (following, 0)
    return differences[skipped:end], json.dumps([following.in_target, following.after, skip]) if following else ""


def _parse_token(token: str) -> tuple[Position, int]:
    try:
        fields = json.loads(token) if token else [False, "", 0]
    except (ValueError, RecursionError):
        fields = None
    match fields:
        case [bool(in_target), str(after), int(skipped)] if skipped >= 0:
            return Position(in_target=in_target, after=after), skipped
    raise InvalidArgument("transfer.arguments", "the page token is invalid", hint="pass `next_after` as it was")


class ObjectComparison:
    """Compares the current objects of two buckets. With a mirror's `history`, it also recognizes foreign writes."""

    def __init__(
        self,
        source: RemoteBucket,
        target: RemoteBucket,
        *,
        prefix: str,
        replaces_newer: bool = True,
        deletes: bool = False,
        history: TargetHistory | None = None,
    ) -> None:
        self._source, self._target, self._prefix = source, target, prefix
        self._replaces_newer, self._deletes, self._history = replaces_newer, deletes, history
        self.newest_ms = 0
        """The time of the newest target object that was compared so far, by the target's clock."""

    async def compare_page(self, position: Position) -> tuple[list[Difference], Position | None]:
        listed, other = (self._target, self._source) if position.in_target else (self._source, self._target)
        if not (page := await read_first_page(listed, prefix=self._prefix, after=position.after)):
            reads_target = not position.in_target and (self._deletes or self._history is not None)
            return [], Position(in_target=True) if reads_target else None
        LoopGuard(position.after).advance(page[-1].key)
        matched = await find_counterparts(other, page, prefix=self._prefix, after=position.after, omits_failed=True)
        pairs: list[tuple[RemoteObject | None, RemoteObject | None]]
        if position.in_target:
            pairs = [(None, entry) for entry in page if entry.key not in matched]
        else:
            pairs = [(entry, matched.get(entry.key)) for entry in page]
        return await self.compare_pairs(pairs), replace(position, after=page[-1].key)

    async def compare_pairs(self, pairs: Sequence[tuple[RemoteObject | None, RemoteObject | None]]) -> list[Difference]:
        """Compares the listing entries of source and target for some keys. Returns the differences in key order."""
        differences: list[Difference] = []

        async def compare(pair: tuple[RemoteObject | None, RemoteObject | None]) -> None:
            source, target = pair
            if target is not None:
                self.newest_ms = max(self.newest_ms, target.modified_unix_ms)
                kind, reason = await self._judge_or_explain(source, target)
                if kind is not None:
                    time_ms = target.modified_unix_ms
                    differences.append(Difference(key=target.key, kind=kind, reason=reason, target_ms=time_ms))
            elif source is not None:
                was_copied = self._history is not None and self._history.was_copied(source)
                kind = DifferenceKind.DELETED_THERE if was_copied else DifferenceKind.MISSING
                differences.append(Difference(key=source.key, kind=kind))

        await for_each_concurrent(pairs, compare, at_once=ASKED_AT_ONCE)
        return sorted(differences, key=lambda difference: difference.key)

    async def _judge_or_explain(
        self, source: RemoteObject | None, target: RemoteObject
    ) -> tuple[DifferenceKind | None, str]:
        """Judges a target object. One whose metadata cannot be read counts as foreign if it could be."""
        try:
            return await self._judge(source, target), ""
        except DwError as error:
            if is_outage(error):
                raise
            _ = await read_first_page(self._target, prefix=target.key, after="")  # raises if the whole server fails
            reason = f"cannot look it up: {error.message}"
        history = self._history if self._history and self._history.needs_lookup(target) else None
        return (history and history.judge_write(source, target)) or self._judge_own(source), reason

    async def _judge(self, source: RemoteObject | None, listed: RemoteObject) -> DifferenceKind | None:
        action = SyncAction.DIFFERS if source is None else compare_listed(source, listed)
        history = self._history if self._history and self._history.needs_lookup(listed) else None
        if action is SyncAction.SAME:
            return None
        if action is SyncAction.DIFFERS and history is None and self._replaces_newer:
            return self._judge_own(source)
        return await self._judge_by_head(source, listed, history)

    async def _judge_by_head(
        self, source: RemoteObject | None, listed: RemoteObject, history: TargetHistory | None
    ) -> DifferenceKind | None:
        if (target := await self._target.find(listed.key)) is None:
            return None if source is None else DifferenceKind.MISSING
        if source is not None and compare_head(source, target) is SyncAction.SAME:
            return None
        if source is not None and not self._replaces_newer and is_newer(target, source):
            return DifferenceKind.NEWER
        if target.etag == listed.etag:  # only listings have milliseconds
            target = replace(target, modified_unix_ms=listed.modified_unix_ms)
        if history is None or (kind := history.judge_write(source, target)) is None:
            return self._judge_own(source)
        return kind if source is None else await self._allow_for_import(kind, target)

    async def _allow_for_import(self, kind: DifferenceKind, target: RemoteObject) -> DifferenceKind | None:
        """Corrects the kind of a foreign write if the source's object was itself brought back from the target."""
        if (source := await self._source.find(target.key)) is None:
            return kind
        if compare_head(target, source) is SyncAction.SAME:
            return DifferenceKind.DIFFERS  # it was brought back, and only its ETag changed on the way
        is_brought_back = read_source_etag(source) == source.etag and read_mark(source) is not None
        return DifferenceKind.OVERWRITTEN_THERE if is_brought_back else kind

    def _judge_own(self, source: RemoteObject | None) -> DifferenceKind | None:
        if source is not None:
            return DifferenceKind.DIFFERS
        return DifferenceKind.EXTRA if self._deletes else None

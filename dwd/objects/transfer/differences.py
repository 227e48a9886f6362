"""Lists the objects that differ between the source and the target of an import, copy or mirror.

The list is computed page by page from what both sides hold now. So it is complete however many objects failed, and the
cluster stores nothing for it. A comparison reads the source first, and then the target if its extra objects matter.
"""

import json
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from typing import Protocol, runtime_checkable

from dwd.base.errors import DwError, InvalidArgument, NotFound, PermissionDenied
from dwd.base.frozen import frozen
from dwd.base.ids import JobId
from dwd.meta.jobs.core.retries import is_outage
from dwd.objects.s3client.core.object_facts import MTIME_HEADER
from dwd.objects.s3client.core.paging import LoopGuard
from dwd.objects.s3client.ports import HeaderHandling, RemoteBucket, RemoteObject
from dwd.objects.transfer.contents import Passing, Verdicts, ignore_bytes
from dwd.objects.transfer.core.comparison import (
    MODIFIED,
    Scrutiny,
    SyncAction,
    compare_head,
    compare_listed,
    has_same_headers,
    is_newer,
    read_source_etag,
)
from dwd.objects.transfer.core.differences import FOREIGN, NOT_ENCRYPTED, Difference, DifferenceKind
from dwd.objects.transfer.core.marks import (
    TAGS,
    compute_digests,
    find_changed_fields,
    read_digests,
    read_mark,
    undo_server_defaults,
)
from dwd.objects.transfer.core.target_history import TargetHistory
from dwd.objects.transfer.lookup import ASKED_AT_ONCE, confirm_tags, find_counterparts, read_first_page
from dwd.objects.values import SOURCE_ETAG
from dwd.runtime.concurrency import for_each_concurrent

PAGE_DIFFERENCES_MAX = 2_000
"""The limit on one reply. A page of keys can have many more versions."""
Pair = tuple[RemoteObject | None, RemoteObject | None]
"""The objects with one key in the source and in the target."""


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
    except ValueError, RecursionError:
        fields = None
    match fields:
        case [bool(in_target), str(after), int(skipped)] if skipped >= 0:
            return Position(in_target=in_target, after=after), skipped
    raise InvalidArgument("transfer.arguments", "the page token is invalid", hint="pass `next_after` as it was")


@frozen
class Mismatch:
    """A key whose objects differ, with what is needed to copy or delete it."""

    key: str
    kind: DifferenceKind
    source: RemoteObject | None
    target: RemoteObject | None
    reason: str = ""
    tags: Mapping[str, str] | None = None
    """The source's tags, if the contents and headers agree."""
    lacks_encryption: bool = False
    needs_download: bool = False
    """Whether it is unsure because only the contents can decide, and they exceed the comparison's `read_bytes_max`."""
    is_unsure: bool = False
    """Whether a lookup failed, so that the objects may be equal."""


def is_listed_equal(source: RemoteObject, target: RemoteObject, scrutiny: Scrutiny) -> bool:
    """Returns whether two listing entries agree well enough that no lookup is needed."""
    action = compare_listed(source, target)
    if scrutiny is Scrutiny.SIZE:
        return action is not SyncAction.DIFFERS
    return scrutiny is Scrutiny.CONTENT and action is SyncAction.SAME


class ObjectComparison:
    """Compares the current objects of two buckets. With a mirror's `history`, it also recognizes foreign writes.

    With `adopts`, a foreign write that equals its source counts as different, so that the mirror copies it with a mark.
    Otherwise the source's next change would be held back. `passing` is told of the contents that it must read.
    """

    def __init__(
        self,
        source: RemoteBucket,
        target: RemoteBucket,
        *,
        prefix: str,
        replaces_newer: bool = True,
        deletes: bool = False,
        history: TargetHistory | None = None,
        scrutinize: Callable[[RemoteObject, RemoteObject], Scrutiny] = lambda *_: Scrutiny.METADATA,
        compares_tags: bool = True,
        needs_encryption: bool = False,
        adopts: bool = False,
        passing: Passing = ignore_bytes,
        verdicts: Verdicts | None = None,
        read_bytes_max: int | None = None,
    ) -> None:
        self._source, self._target, self._prefix = source, target, prefix
        self._replaces_newer, self._deletes, self._history = replaces_newer, deletes, history
        self._scrutinize, self._compares_tags, self._adopts = scrutinize, compares_tags, adopts
        self._needs_encryption, self._passing = needs_encryption, passing
        self._verdicts, self._read_bytes_max = verdicts or Verdicts(), read_bytes_max
        self.has_downloaded = False
        """Whether it has read a copy's contents. Its earlier lookups may then be long out of date."""
        self.reads_target = deletes
        """Whether `compare_page` also lists the keys that only the target has."""

    async def compare_page(self, position: Position) -> tuple[list[Difference], Position | None]:
        listed, other = (self._target, self._source) if position.in_target else (self._source, self._target)
        if not (page := await read_first_page(listed, prefix=self._prefix, after=position.after)):
            return [], Position(in_target=True) if self.reads_target and not position.in_target else None
        LoopGuard(position.after).advance(page[-1].key)
        matched = await find_counterparts(other, page, prefix=self._prefix, after=position.after, omits_failed=True)
        pairs: list[Pair]
        if position.in_target:
            pairs = [(None, entry) for entry in page if entry.key not in matched]
        else:
            pairs = [(entry, matched.get(entry.key)) for entry in page]
        differences = [
            Difference(key=mismatch.key, kind=mismatch.kind, reason=mismatch.reason)
            for mismatch in await self.find_mismatches(pairs)
        ]
        return differences, replace(position, after=page[-1].key)

    async def find_mismatches(self, pairs: Sequence[Pair], *, are_listed: bool = True) -> list[Mismatch]:
        """Compares listing entries, or else HEAD responses. Returns the differences in the order of the pairs."""
        judged: dict[int, Mismatch | None] = {}
        unclear: list[tuple[int, Mismatch, RemoteObject]] = []
        for number, (source, target) in enumerate(pairs):
            if target is not None:
                if (suspected := self._suspect(source, target)) is not None:
                    unclear.append((number, suspected, target))
            elif source is not None:
                was_copied = self._history is not None and self._history.was_copied(source)
                kind = DifferenceKind.DELETED_THERE if was_copied else DifferenceKind.MISSING
                judged[number] = Mismatch(key=source.key, kind=kind, source=source, target=None)

        async def judge(item: tuple[int, Mismatch, RemoteObject]) -> None:
            number, suspected, target = item
            try:
                judged[number] = await self._judge(suspected, target, is_listed=are_listed)
            except DwError as error:
                judged[number] = await self._explain(suspected, target, error)

        await for_each_concurrent(unclear, judge, at_once=ASKED_AT_ONCE)
        found = (judged[number] for number in sorted(judged))
        return [
            one for one in found if one and (self._deletes or one.is_unsure or one.kind is not DifferenceKind.EXTRA)
        ]

    def _suspect(self, source: RemoteObject | None, target: RemoteObject) -> Mismatch | None:
        """Returns None if the listings prove enough."""
        if source is not None and is_listed_equal(source, target, self._scrutinize(source, target)):
            return None
        kind = DifferenceKind.EXTRA if source is None else DifferenceKind.DIFFERS
        return Mismatch(key=target.key, kind=kind, source=source, target=target)

    async def _explain(self, suspected: Mismatch, target: RemoteObject, error: DwError) -> Mismatch:
        """Judges a key whose lookup failed. Its target object may be a foreign write, so nothing must replace it."""
        if is_outage(error):
            raise error
        for bucket in (self._source, self._target):
            _ = await read_first_page(bucket, prefix=target.key, after="")  # raises if the whole server fails
        return replace(suspected, reason=f"cannot look it up: {error.message}", is_unsure=True)

    async def _judge(self, suspected: Mismatch, listed: RemoteObject, *, is_listed: bool) -> Mismatch | None:
        source = suspected.source
        if self._history is None and self._replaces_newer and (source is None or source.size != listed.size):
            return suspected
        if (target := await self._target.find(listed.key) if is_listed else listed) is None:
            return None if source is None else replace(suspected, kind=DifferenceKind.MISSING, target=None)
        if target.etag == listed.etag:  # only listings have milliseconds
            target = replace(target, modified_unix_ms=listed.modified_unix_ms)
        history = self._history if self._history and self._history.needs_lookup(target) else None
        do_contents_matter = history or (self._history and source and compare_head(source, target) is SyncAction.SAME)
        if (is_rewritten := self._verdicts.recall(target) if do_contents_matter else False) is None:
            if self._read_bytes_max is not None and target.size > self._read_bytes_max:
                return replace(suspected, target=target, is_unsure=True, needs_download=True)
            self.has_downloaded = True
            is_rewritten = await self._verdicts.read(self._target, target, self._passing)
        if is_rewritten:
            user = {name: value for name, value in target.headers.user.items() if name != SOURCE_ETAG}
            target = replace(target, headers=replace(target.headers, user=user))  # it is no copy of that source
        foreign = history.judge_write(source, target) if history else None
        return await self._compare(replace(suspected, target=target), target, foreign, is_listed=is_listed)

    async def _compare(
        self, mismatch: Mismatch, target: RemoteObject, foreign: DifferenceKind | None, *, is_listed: bool
    ) -> Mismatch | None:
        """Compares the target's HEAD response with its source. `foreign` is the verdict of `judge_write`."""
        source = mismatch.source
        if source is None:
            return replace(mismatch, kind=foreign or await self._judge_edits(None, target) or mismatch.kind)
        if compare_head(source, target) is SyncAction.SAME:
            if self._scrutinize(source, target) is not Scrutiny.METADATA:
                return None
            target = await self._read_hidden_tags(target)
            if (described := await self._compare_metadata(mismatch, source, target, is_listed=is_listed)) is None:
                return await self._adopt(mismatch, target, is_foreign=bool(foreign))
            mismatch = described
        return await self._classify(mismatch, source, target, foreign)

    async def _classify(
        self, mismatch: Mismatch, source: RemoteObject, target: RemoteObject, foreign: DifferenceKind | None
    ) -> Mismatch:
        """Gives a difference between two objects its final kind. `foreign` is the verdict of `judge_write`."""
        if mismatch.reason == NOT_ENCRYPTED:
            foreign = None  # an equal copy loses nobody's write
        elif not foreign:
            foreign = mismatch.kind if mismatch.kind in FOREIGN else await self._judge_edits(source, target)
        is_edited = mismatch.tags is not None and target.client_tags_ms > 0
        if not self._replaces_newer and (is_edited or is_newer(target, source)):
            return replace(mismatch, kind=DifferenceKind.NEWER)
        return replace(mismatch, kind=await self._allow_for_import(foreign, mismatch, target)) if foreign else mismatch

    async def _judge_edits(self, source: RemoteObject | None, copy: RemoteObject) -> DifferenceKind | None:
        if self._history is None or (kind := self._history.judge_edit(source, copy)) is None:
            return None
        return kind if await self._find_edits(await self._read_hidden_tags(copy)) else None

    async def _find_edits(self, copy: RemoteObject, original: RemoteObject | None = None) -> set[str]:
        """Returns the fields that others have edited in a mirror's copy. Only a suspicion makes it test the server."""
        written = self._history.recall_digests(copy, original) if self._history else {}
        edits = find_changed_fields(written, copy.headers, HeaderHandling())
        if edits - {TAGS}:
            edits = find_changed_fields(written, copy.headers, await self._target.probe_headers(copy.key))
        if copy.has_unread_tags and written.get(TAGS) == "" and read_digests(copy):
            return edits | {TAGS}
        return edits if TAGS not in edits or await self._can_judge_tags(copy) else edits - {TAGS}

    async def _can_judge_tags(self, copy: RemoteObject) -> bool:
        if copy.tag_history is not None:  # it is in this cluster, where `judge_write` sees who edited them
            return False
        if copy.headers.tags:
            return self._compares_tags or bool(read_digests(copy))
        return not (copy.has_unread_tags or copy.may_hide_tags) and await self._target.keeps_tags(copy.key)

    async def _adopt(self, mismatch: Mismatch, copy: RemoteObject, *, is_foreign: bool) -> Mismatch | None:
        """Returns what the mirror must write to call an equal copy its own, or None."""
        if not (self._adopts and self._history):
            return None
        edits = await self._find_edits(copy)
        if TAGS in edits and not self._compares_tags:  # a new copy would lose them
            return None
        if is_foreign or edits - {TAGS}:
            return mismatch
        lacks_digests = self._history.digests_from_ms and copy.headers.tags and not read_digests(copy)
        needs_mark = edits or (lacks_digests and await self._can_judge_tags(copy))
        return replace(mismatch, tags=copy.headers.tags) if needs_mark else None

    async def _read_hidden_tags(self, copy: RemoteObject) -> RemoteObject:
        """Returns the copy with the tags that HEAD did not mention. `may_hide_tags` stays if they cannot be read."""
        if not copy.may_hide_tags or not (self._compares_tags or await self._target.keeps_tags(copy.key)):
            return copy
        try:
            tags = await confirm_tags(self._target, replace(copy, has_unread_tags=True), {})
        except NotFound, PermissionDenied:
            return copy
        return replace(copy, headers=replace(copy.headers, tags=tags), may_hide_tags=False)

    async def _compare_metadata(
        self, mismatch: Mismatch, source: RemoteObject, copy: RemoteObject, *, is_listed: bool
    ) -> Mismatch | None:
        """Compares two objects with equal contents. Returns None if their headers, tags and encryption agree."""
        original = await self._source.find(source.key) if is_listed else source
        if original is None or (original.size and original.etag != source.etag):
            return replace(mismatch, reason="it has changed since it was listed")
        original = replace(original, modified_unix_ms=source.modified_unix_ms)
        if not await self._has_same_headers(original, copy):
            is_edited = self._history is not None and await self._find_edits(copy, original) - {TAGS}
            edit = self._history.judge_edit(original, copy) if self._history and is_edited else None
            return replace(mismatch, kind=edit or mismatch.kind, reason="it has other headers")
        retagged = await self._compare_tags(mismatch, original, copy) if self._compares_tags else None
        if original.is_encrypted and not copy.is_encrypted and await self._must_encrypt(copy.key):
            return replace(retagged or replace(mismatch, reason=NOT_ENCRYPTED), lacks_encryption=True)
        return retagged

    async def _has_same_headers(self, original: RemoteObject, copy: RemoteObject) -> bool:
        """Compares headers without the server's defaults, and with an `mtime` that others have edited."""
        ours, theirs = original.headers, copy.headers
        if not has_same_headers(ours, theirs):
            theirs = undo_server_defaults(theirs, ours, await self._target.probe_headers(copy.key))
        if not has_same_headers(ours, theirs):
            return False
        is_brought_back = read_mark(original) is not None and MODIFIED not in theirs.user  # the import has added one
        if is_brought_back or (MODIFIED in ours.user and MODIFIED in theirs.user):
            return True
        return MTIME_HEADER not in await self._find_edits(copy)

    async def _must_encrypt(self, key: str) -> bool:
        """Returns whether it is a difference that a copy shows no encryption. Some servers encrypt silently."""
        if await self._target.encrypts_on_request(key):
            return True
        return self._needs_encryption and not await self._target.can_encrypt(key)

    async def _compare_tags(self, mismatch: Mismatch, original: RemoteObject, copy: RemoteObject) -> Mismatch | None:
        tags = await confirm_tags(self._source, original, copy.headers.tags)
        try:
            copy_tags = await confirm_tags(self._target, copy, tags)
        except PermissionDenied:  # they can still be written
            if self._adopts and read_digests(copy).get(TAGS) == compute_digests(original.headers)[TAGS]:
                return None
            return replace(mismatch, reason="the tags of its copy cannot be read", tags=tags)
        if tags == copy_tags:
            return None
        copy = replace(copy, headers=replace(copy.headers, tags=copy_tags))
        kind = await self._judge_edits(original, copy) or mismatch.kind
        return replace(mismatch, kind=kind, target=copy, reason="it has other tags", tags=tags)

    async def _allow_for_import(self, kind: DifferenceKind, mismatch: Mismatch, target: RemoteObject) -> DifferenceKind:
        """Corrects the kind of a foreign write if the source's object was itself brought back from the target."""
        if (source := await self._source.find(target.key)) is None:
            return kind
        if not mismatch.reason and compare_head(target, source) is SyncAction.SAME:
            return DifferenceKind.DIFFERS  # it was brought back, and only its ETag changed on the way
        is_brought_back = read_source_etag(source) == source.etag and read_mark(source) is not None
        return DifferenceKind.OVERWRITTEN_THERE if is_brought_back else kind

"""Reads the audit log, has its Merkle roots signed, and deletes archived records. Works on any node."""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import replace
from itertools import takewhile
from operator import attrgetter

from dwd.base.errors import Conflict, Corrupt, InvalidArgument, InvariantViolation, NotFound, Unavailable
from dwd.base.formats.audit.events import TEXT_FIELDS
from dwd.base.formats.audit.records import Record
from dwd.base.formats.audit.roots import ROOT_PREFIX, Root
from dwd.features.audit.recording.core.queries import MATCHED, FormerKey, Head, Page, Query
from dwd.features.audit.recording.keys import Keys, RootSigner, SigningKey
from dwd.features.audit.recording.replicas import Replicas, chain_broken_error
from dwd.meta.core.audit.chunks import unpack_records
from dwd.meta.core.audit.commands import ListRoots, SelectRecords, TrailHead, TrimTrail
from dwd.meta.core.audit.read import SELECTED_MAX
from dwd.meta.core.tx import INTEGER_MAX


class Reader:
    """Reads and verifies the audit log through its replicas, implementing `AuditReader`.

    `flush` waits until the events that are queued on this node have reached the log.
    """

    def __init__(
        self,
        replicas: Replicas,
        root_signer: RootSigner,
        *,
        keys: Keys,
        flush: Callable[[], Awaitable[None]],
    ) -> None:
        self._replicas, self._root_signer, self._keys, self._flush = replicas, root_signer, keys, flush

    async def head(self, *, fresh: bool = False) -> Head:
        """Returns the log's range of records, its last hash, and how far signed roots cover it."""
        head = await (self._read_confirmed_head() if fresh else self._replicas.head())
        return Head(first=head.first, last=head.last, hash=head.hash, roots=head.signed, rooted=head.rooted)

    async def read(self, first: int, limit: int) -> tuple[Record, ...]:
        head = await self._replicas.head()
        if first < head.first:
            raise NotFound("audit.trimmed", f"the audit log starts at record {head.first}", first=head.first)
        last = min(head.last, first + min(limit, SELECTED_MAX) - 1)
        return await self._read_consecutive(head, first, last) if first <= last else ()

    async def query(self, query: Query, *, cursor: int = 0, limit: int = 1000) -> Page:
        if limit < 1 or not all(0 <= number <= INTEGER_MAX for number in (cursor, query.since_ms, query.until_ms)):
            raise InvalidArgument(
                "audit.bad_query",
                "the query has an invalid time, cursor or limit",
                hint="specify times in or after 1970",
            )
        head = await self._replicas.read_longest_head()
        while True:
            question = _build_selection(query, head, cursor, limit)
            if question.last < question.first:
                return Page(records=(), cursor=0)
            try:
                return await self._select(question)
            except NotFound:
                before, head = head, await self._replicas.head(fresh=True)
                if head.first <= before.first:
                    raise

    async def roots(self, first: int, limit: int) -> tuple[Root, ...]:
        """Returns up to `limit` verified Merkle roots from the number `first` on."""
        head = await self._replicas.head()
        first = max(first, 1)
        last = min(head.signed, first + limit - 1)
        all_roots: list[Root] = []
        while (start := first + len(all_roots)) <= last:
            roots = await self._read_verified_roots(ListRoots(index_min=head.index, first=start, last=last))
            if not roots or [root.number for root in roots] != list(range(start, start + len(roots))):
                raise await self._report_corruption(f"some of the roots from {start} to {last} are missing")
            all_roots += roots
        return tuple(all_roots)

    async def root_of(self, sequence: int) -> Root | None:
        head = await self._replicas.head()
        if not 1 <= sequence <= head.rooted:
            return None
        roots = await self._read_verified_roots(
            ListRoots(index_min=head.index, first=1, last=head.signed, covering=sequence)
        )
        if not roots or not roots[0].first <= sequence <= roots[0].last:
            raise await self._report_corruption(f"the root of record {sequence} is missing")
        return roots[0]

    async def root_now(self) -> Root | None:
        """Flushes this node's events, has all records covered by signed roots, and returns the newest root."""
        await self._flush()
        await self._root_signer.sign_through(await self._replicas.head(fresh=True))
        return await self.root_of((await self._replicas.head()).rooted)

    async def public_key(self) -> bytes:
        return self._keys.cached_key().public

    def former_keys(self) -> tuple[FormerKey, ...]:
        return self._keys.cached_key().former

    def tag_secret(self) -> bytes:
        """Returns the secret that authenticates the names of archive objects."""
        return self._keys.cached_key().tag_secret

    async def rotate_key(self) -> None:
        await self.root_now()  # without the trail's quorum nothing changes
        await self._keys.rotate()
        with suppress(Conflict):  # the leader's worker was quicker
            await self._root_signer.finish_rotation()

    async def sign(self, message: bytes) -> bytes:
        if message.startswith(ROOT_PREFIX):
            raise InvariantViolation("only the audit log signs roots")
        return self._keys.cached_key().private.sign(message)

    async def trim(self, root: int) -> None:
        """Deletes the records covered by the signed roots up to number `root`."""
        if not 1 <= root <= INTEGER_MAX:
            raise InvalidArgument("audit.no_such_root", f"the audit log has no signed root {root}")
        while (await self._replicas.propose(TrimTrail(root=root))).more:
            pass

    def leads(self) -> bool:
        """Returns whether this node leads the audit group."""
        return self._root_signer.leads()

    async def _read_confirmed_head(self) -> TrailHead:
        await self._flush()
        head = await self._replicas.read_longest_head(fresh=True)
        with suppress(NotFound):  # the last record is trimmed, so a signed root names its hash
            if head.last:
                return replace(head, hash=(await self._read_consecutive(head, head.last, head.last))[0].hash)
        return head

    async def _read_consecutive(self, head: TrailHead, first: int, last: int) -> tuple[Record, ...]:
        """Returns consecutive records from `first` on, at least one."""
        page = await self._select(SelectRecords(index_min=head.index, first=first, last=last, limit=SELECTED_MAX))
        if len(page.records) != (page.cursor or last + 1) - first:
            raise await self._report_corruption(f"some of the records from {first} to {last} are missing")
        return page.records

    async def _report_corruption(self, why: str) -> Corrupt:
        await self._replicas.report_corruption(why)
        return chain_broken_error(why)

    async def _select(self, question: SelectRecords) -> Page:
        brief = replace(question, digest_only=True)
        selection = await self._replicas.query_confirmed(question, attrgetter("digest", "cursor"), brief=brief)
        return Page(records=unpack_records(selection.records), cursor=selection.cursor)

    async def _read_verified_roots(self, question: ListRoots) -> tuple[Root, ...]:
        roots = (await self._replicas.query_confirmed(question, attrgetter("roots"))).roots
        vouched = await asyncio.to_thread(_verify_roots, self._keys.cached_key(), roots)
        if len(vouched) < len(roots):
            with suppress(Unavailable):  # this node may not have heard of a rotation yet
                vouched = await asyncio.to_thread(_verify_roots, await self._keys.fetch_current(), roots)
        if len(vouched) < len(roots):
            raise await self._report_corruption(f"root {roots[len(vouched)].number} has an invalid signature")
        return vouched


def _verify_roots(key: SigningKey, roots: tuple[Root, ...]) -> tuple[Root, ...]:
    """Verifies the roots in order, and returns them signed with `key`. Stops before the first invalid signature."""
    return tuple(filter(None, takewhile(bool, map(key.verify_and_sign, roots))))


def _build_selection(query: Query, head: TrailHead, cursor: int, limit: int) -> SelectRecords:
    return SelectRecords(
        index_min=head.index,
        first=head.first if query.newest_first else max(head.first, cursor),
        last=min(head.last, cursor) if query.newest_first and cursor else head.last,
        limit=min(limit, SELECTED_MAX),
        since_ms=query.since_ms,
        until_ms=query.until_ms,
        texts=tuple(_escape_invalid_unicode(getattr(query, name)) if name in MATCHED else "" for name in TEXT_FIELDS),
        target_prefix=_escape_invalid_unicode(query.target_prefix),
        newest_first=query.newest_first,
    )


def _escape_invalid_unicode(text: str) -> str:
    """Escapes invalid Unicode as `encode_event` does."""
    return text.encode(errors="backslashreplace").decode()

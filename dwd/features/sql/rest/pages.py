"""Stores the query results that REST clients fetch page by page.

A query runs to completion before its first page is sent. It therefore does not count against the concurrency limit
between fetches, and it cannot fail after a page was sent.
Invariants:
* Only the token that ran a query can fetch its result.
* Fetching a page again returns the same page.
* Once the caller loses access to anything that the query read, no more pages are sent.
"""

import asyncio
import secrets
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Collection
from contextlib import suppress
from dataclasses import dataclass

from dwd.api.rest.core.problems import encode
from dwd.base.errors import NotFound
from dwd.base.numbers import parse_number
from dwd.base.units import MIB, format_bytes
from dwd.features.sql.core.answers import Batch, Head, Part, Summary
from dwd.features.sql.core.errors import Failure
from dwd.features.sql.rest.documents import SqlPage, SqlResultColumn, SqlSummary, columns_of, summary_of
from dwd.net.middleware.request import Request

PAGE_BYTES_MAX = MIB
"""The size limit of a page. A page with a single row may exceed it."""
RESULT_BYTES_MAX = 16 * MIB
KEPT_BYTES_MAX = 128 * MIB
KEPT_MAX = 1_024
USER_KEPT_MAX = 4
"""The most results stored per user. One more evicts a fully fetched one, or else the least recently used."""
KEPT_SECONDS = 300.0
"""How long a result is kept after each fetch."""
STALLED_SECONDS = 30.0
"""How long a result must be unused before it counts as stalled.

When the node has no room for another result, it may evict a stalled one. It does so only if that result's owner stores
more bytes than the user who needs room.
"""
AGE_SECONDS_MAX = 900.0
"""A result's maximum lifetime, however often it is fetched. It matches the automatic logoff time used for HIPAA."""
JUDGED_SECONDS = 1.0
"""The minimum time between checks that a result's owner may still read its data.

A slow check is repeated less often. The wait after a check is at least as long as the check itself took.
"""
JUDGEMENT_BYTES = 1_024
"""The estimated memory used by each stored callback that reauthorizes an access."""
Accesses = Collection[Callable[[], Awaitable[object]]]
_STREAM = "add LIMIT, or request a stream with `Accept: application/x-ndjson`"


@dataclass(slots=True, kw_only=True)
class _Result:
    user: str
    token: str
    columns: list[SqlResultColumn]
    summary: SqlSummary
    lines: bytearray
    page_rows: int
    made_at: float
    """The creation time, on the event loop's clock."""
    accesses: Accesses
    used_at: float = 0.0
    judged_until: float = 0.0
    timer: asyncio.TimerHandle | None = None
    fetched: bool = False
    """Whether the last page was sent, after which the result may be evicted."""

    @property
    def size(self) -> int:
        return len(self.lines) + JUDGEMENT_BYTES * len(self.accesses)


class Pages:
    """Stores one node's paginated results."""

    def __init__(self, kept_seconds: float = KEPT_SECONDS) -> None:
        self._kept_seconds = kept_seconds
        self._kept: dict[str, _Result] = {}
        """The results, least recently used first."""

    async def first(self, parts: AsyncIterator[Part], request: Request, page_rows: int, accesses: Accesses) -> bytes:
        """Consumes a whole query result, and returns its first page. Raises the query's errors, and Busy."""
        columns, lines = list[SqlResultColumn](), bytearray()
        while not isinstance(part := await anext(parts), Summary):
            if isinstance(part, Head):
                columns = columns_of(part)
            elif isinstance(part, Batch):
                if len(lines) + len(part.data) > RESULT_BYTES_MAX:
                    message = f"a paginated result can be at most {format_bytes(RESULT_BYTES_MAX)}"
                    raise Failure.TOO_MANY_BYTES.error(message, hint=_STREAM)
                lines += part.data
        result = _Result(
            user=request.who,
            token=request.credential,
            columns=columns,
            summary=summary_of(part, request.id),
            lines=lines,
            page_rows=page_rows,
            accesses=accesses,
            made_at=asyncio.get_running_loop().time(),
        )
        name = secrets.token_hex(12)
        page = _build_page(name, result, 0)
        if not result.fetched:
            self._make_room(result)
            self._store_with_expiry(name, result)
        return page

    async def next_page(self, cursor: str, request: Request) -> bytes:
        """Returns the page that a cursor names. Raises NotFound sql.no_such_cursor, and PermissionDenied."""
        name, _, digits = cursor.partition("-")
        result, start = self._kept.get(name), parse_number(digits)
        if (
            result is None
            or result.token != request.credential
            or not start
            or result.lines[start - 1 : start] != b"\n"
        ):
            raise Failure.NO_SUCH_CURSOR.error("the cursor has expired, or does not exist on this node for this token")
        self._drop(name)
        self._store_with_expiry(name, result)
        request.target = f"query {result.summary.id}"
        await _reauthorize(result)
        return _build_page(name, result, start)

    def _make_room(self, new: _Result) -> None:
        """Evicts results until `new` fits. Raises Busy if it cannot fit.

        Only fully fetched results, stalled results and the same user's results are evicted. Results that other users
        are fetching stay.
        """
        own = [name for name, result in self._kept.items() if result.user == new.user]
        if len(own) >= USER_KEPT_MAX:
            self._drop(min(own, key=lambda name: not self._kept[name].fetched))
        while (
            len(self._kept) >= KEPT_MAX or sum(result.size for result in (new, *self._kept.values())) > KEPT_BYTES_MAX
        ):
            spare = next((name for name, result in self._kept.items() if result.fetched), None) or self._find_stalled(
                new
            )
            if spare is None:
                raise Failure.BUSY.error("this node has no capacity for another paginated result", hint=_STREAM)
            self._drop(spare)

    def _find_stalled(self, new: _Result) -> str | None:
        """Returns the name of a stalled result to evict, preferring the user who stores the most bytes.

        Only users who store more than the owner of `new` are considered.
        """
        held = Counter[str]()
        for result in self._kept.values():
            held[result.user] += result.size
        stalled = {
            name: held[result.user]
            for name, result in self._kept.items()
            if new.made_at - result.used_at >= STALLED_SECONDS and held[result.user] > held[new.user]
        }
        return max(stalled, key=stalled.__getitem__, default=None)

    def _store_with_expiry(self, name: str, result: _Result) -> None:
        self._kept[name] = result
        loop = asyncio.get_running_loop()
        result.used_at = loop.time()
        until = min(result.used_at + self._kept_seconds, result.made_at + AGE_SECONDS_MAX)
        result.timer = loop.call_at(until, self._drop, name)

    def _drop(self, name: str) -> None:
        if (timer := self._kept.pop(name).timer) is not None:
            timer.cancel()


async def _reauthorize(result: _Result) -> None:
    clock = asyncio.get_running_loop().time
    if (began := clock()) < result.judged_until:
        return
    for reauthorize in result.accesses:
        with suppress(NotFound):  # deleting a file withdraws no right
            await reauthorize()
    result.judged_until = clock() + max(JUDGED_SECONDS, clock() - began)


def _build_page(name: str, result: _Result, start: int) -> bytes:
    """Builds the page at byte `start`. The rows are already JSON, so they are not parsed."""
    lines = result.lines
    last = max(lines.rfind(b"\n", start, start + PAGE_BYTES_MAX), lines.find(b"\n", start))
    *rows, rest = lines[start : last + 1].split(b"\n", result.page_rows)
    end = last + 1 - len(rest)
    more = start < end < len(lines)
    result.fetched = result.fetched or not more
    page = SqlPage(columns=result.columns, summary=result.summary, cursor=f"{name}-{end}" if more else None, rows=[])
    return b"".join((encode(page.model_dump()).removesuffix(b"]}"), b",".join(rows), b"]}"))

"""Exports the audit log as a stream of bytes. docs/compliance.md#export-formats describes the formats."""

import re
from collections.abc import AsyncGenerator, Iterator, Sequence
from contextlib import aclosing, suppress
from dataclasses import replace
from enum import StrEnum
from hashlib import sha256

from dwd.base.errors import DwError
from dwd.base.formats.audit import lines
from dwd.base.formats.audit.cef import cef_line
from dwd.base.formats.audit.events import RESTART_ACTION
from dwd.base.formats.audit.records import Record
from dwd.base.formats.audit.roots import Root
from dwd.base.formats.audit.verifier import CLOSING_PREFIX
from dwd.base.frozen import frozen
from dwd.base.units import format_instant
from dwd.base.work import collect
from dwd.features.audit.recording.core.queries import MATCHED, Head, Query
from dwd.features.audit.retention.full_log import FullLog
from dwd.features.audit.retention.segments import PIECE_RECORDS
from dwd.runtime.turns import run_in_steps

Pages = AsyncGenerator[Sequence[Record]]
"""A stream of pages of records. No page is empty."""


class Form(StrEnum):
    JSONL = "jsonl"
    CSV = "csv"
    CEF = "cef"


@frozen
class Piece:
    """One chunk of an export.

    The export has covered `done` of `total` sequence numbers. Either field is 0 if this chunk does not report it.
    """

    data: bytes
    records: int = 0
    done: int = 0
    total: int = 0
    stale: bool = False
    """Whether the export may lack newer records, because the audit log's Raft group has no quorum."""


async def export(history: FullLog, query: Query, form: Form = Form.JSONL) -> AsyncGenerator[Piece]:
    """Yields the records that the query selects, oldest first.

    A JSON Lines export that is filtered only by time has no gaps, so that its hash chain can be verified.
    It may therefore include a few events from just outside the period.
    """
    selection = _describe_filters(query)
    whole = form is Form.JSONL and not selection
    head, stale = await history.head()
    first, last = await _find_span(history, query, head)
    if whole and not stale and max(first, head.rooted + 1) <= last == head.last:
        with suppress(DwError):  # a log that cannot be written is still exported
            root = await history.reader.root_now()
            last = max(last, root.last) if root else last
    pages = history.iter_pages(first, last) if whole else _select_pages(history, query, first, last)
    if form is Form.JSONL:
        pieces = export_signed(history, pages, first, last, selection)
    else:
        pieces = _export_unsigned(pages, form, first, last)
    async with aclosing(pages), aclosing(pieces):
        async for piece in pieces:
            yield replace(piece, stale=stale)


async def describe_missing_start(history: FullLog, query: Query) -> list[str]:
    """Returns a sentence if the query's period reaches back to records that the log no longer has."""
    if not (bound_ms := query.since_ms or query.until_ms):
        return []
    first, (head, _) = await history.first(), await history.head()
    if first > head.last:
        return []
    async with aclosing(history.iter_pages(first, first)) as pages:
        (oldest,) = await anext(pages)
    start_ms = oldest.act.at_ms
    if bound_ms >= start_ms or (first == 1 and oldest.act.action != RESTART_ACTION):
        return []
    fate = "have expired" if first > 1 else "belong to a previous log, of which only archived segments remain"
    return [f"the records before {format_instant(start_ms)} {fate}"]


async def export_signed(
    history: FullLog, pages: Pages, first: int, last: int, selection: str = ""
) -> AsyncGenerator[Piece]:
    """Yields a signed JSON Lines export of the pages.

    `selection` describes the filter, if any. In an unfiltered export, each Merkle root follows the last record it
    covers.
    """
    reader, header = history.reader, lines.header_line(history.cluster, first, last, selection).encode()
    digest = sha256(header)
    yield Piece(data=header, total=last - first + 1)
    root = None if selection else await reader.root_of(first)
    async for page in pages:
        due: dict[int, Root] = {}
        while root and root.last <= page[-1].sequence:
            due[root.last] = root
            root = await reader.root_of(root.last + 1)
        piece = await _build_piece(_interleave_roots(page, due), page, first, last)
        digest.update(piece.data)
        yield piece
    signature = await reader.sign(CLOSING_PREFIX + digest.digest())
    yield Piece(data=lines.closing_line(digest.digest(), signature).encode())


def _interleave_roots(page: Sequence[Record], roots: dict[int, Root]) -> Iterator[str]:
    for record in page:
        yield lines.format_record_line(record)
        if record.sequence in roots:
            yield lines.root_line(roots[record.sequence])


async def _export_unsigned(pages: Pages, form: Form, first: int, last: int) -> AsyncGenerator[Piece]:
    yield Piece(data=lines.CSV_HEADER.encode() if form is Form.CSV else b"", total=last - first + 1)
    async for page in pages:
        text_lines = map(lines.csv_line, page) if form is Form.CSV else (cef_line(record) + "\n" for record in page)
        yield await _build_piece(text_lines, page, first, last)


async def _build_piece(text_lines: Iterator[str], page: Sequence[Record], first: int, last: int) -> Piece:
    data = "".join(await run_in_steps(collect(text_lines, PIECE_RECORDS))).encode()
    return Piece(data=data, records=len(page), done=page[-1].sequence - first + 1, total=last - first + 1)


async def _select_pages(history: FullLog, query: Query, cursor: int, last: int) -> Pages:
    while 0 < cursor <= last:
        page = await history.query(replace(query, newest_first=False), cursor=cursor)
        if records := [record for record in page.records if record.sequence <= last]:
            yield records
        cursor = page.cursor


async def _find_span(history: FullLog, query: Query, head: Head) -> tuple[int, int]:
    """Returns the first and last sequence numbers in the query's period.

    If the period has no records, the first number is greater than the last.
    """
    period = Query(since_ms=query.since_ms, until_ms=query.until_ms)
    if not (query.since_ms or query.until_ms):
        return await history.first(), head.last
    first = await _find_first_match(history, period)
    if first is None or first > head.last:
        return head.last + 1, head.last
    last = await _find_first_match(history, replace(period, newest_first=True)) if query.until_ms else None
    return first, last or head.last


async def _find_first_match(history: FullLog, query: Query) -> int | None:
    page = await history.query(query, limit=1)
    while page.cursor and not page.records:
        page = await history.query(query, cursor=page.cursor, limit=1)
    return page.records[0].sequence if page.records else None


def _describe_filters(query: Query) -> str:
    """Returns the query's filters as text, or an empty string if it filters only by time."""
    words = [f"{name}={_quote_unusual(text)}" for name in (*MATCHED, "target_prefix") if (text := getattr(query, name))]
    times = (("since", query.since_ms), ("until", query.until_ms))
    return " ".join(words and [*words, *(f"{name}={format_instant(ms)}" for name, ms in times if ms)])


def _quote_unusual(text: str) -> str:
    """Quotes a filter value that has unusual characters, such as a trailing space.

    Without quotes, an empty export for the user "ann " would seem to prove that the user "ann" did nothing.
    """
    return text if re.fullmatch(r"[\w./:@-]+", text, re.ASCII) else ascii(text)

"""Reads the whole audit log: recent records from its Raft group, and older records from the archive.

The archive is a bucket of segments, which are objects that each hold a range of records.

Invariant: no record is omitted silently. If a segment is missing or damaged, reading raises Corrupt.
"""

from collections.abc import AsyncGenerator, Sequence
from contextlib import aclosing
from dataclasses import replace

from dwd.base.clock import Clock
from dwd.base.errors import Corrupt, NotFound, Unavailable
from dwd.base.formats.audit.records import Record
from dwd.base.ids import ClusterId, stamp_ms
from dwd.base.units import years_to_seconds
from dwd.base.work import collect
from dwd.features.audit.recording.core.queries import Head, Page, Query
from dwd.features.audit.recording.ports import AuditReader
from dwd.features.audit.retention.archive import Archive
from dwd.features.audit.retention.segments import PIECE_RECORDS, Segment, list_segments, read_segment_records
from dwd.runtime.turns import run_in_steps

PAGE_RECORDS = 1_000
SEARCH_SECONDS = 2.0
"""After this long, a query returns a partial result and a cursor."""
WINDOW_RECORDS = 1 << 16
"""The number of records that one step of an archive search covers.

Buckets can only be listed forward, so a backward search must list one such window at a time.
"""


class FullLog:
    """Reads recent and archived records. Every call raises whatever `AuditReader` and `Archive` raise."""

    def __init__(self, *, cluster: ClusterId, reader: AuditReader, archive: Archive, clock: Clock) -> None:
        self.cluster, self.reader = cluster, reader
        self._archive, self._clock = archive, clock

    async def head(self) -> tuple[Head, bool]:
        """Returns the log's range of records, and whether that range may be out of date.

        If the log's Raft group has no quorum, the range comes from a single replica, so that the log stays readable.
        """
        try:
            return await self.reader.head(fresh=True), False
        except Unavailable:
            return await self.reader.head(), True

    async def first(self) -> int:
        """Returns the sequence number of the oldest retained record. Earlier segments have expired and were deleted."""
        first = (await self.reader.head()).first
        if first > 1:
            async with aclosing(list_segments(self._archive, 1)) as segments:
                oldest = await anext(segments, None)
            first = min(first, oldest.first) if oldest else first
        unexplained = first > 1 and first - 1 > (await self._archive.fetch_state()).expired
        root = await self.reader.root_of(first - 1) if unexplained else None
        if (
            root
            and stamp_ms(root.stamp) + 1000 * years_to_seconds(self._archive.retention_years()) > self._clock.unix_ms()
        ):
            raise _make_missing_error(first - 1)
        return first

    async def iter_pages(self, first: int, last: int) -> AsyncGenerator[Sequence[Record]]:
        """Yields the records from `first` to `last` in order, as nonempty pages."""
        while first <= last:
            try:
                page: Sequence[Record] = await self.reader.read(first, min(PAGE_RECORDS, last - first + 1))
            except NotFound:
                page = await self.sealed(first, last)
            if not page:
                raise Unavailable(
                    "audit.behind", f"no reachable replica has record {first}", hint="retry in a few seconds"
                )
            yield page
            first = page[-1].sequence + 1

    async def sealed(self, first: int, last: int) -> list[Record]:
        """Returns archived records from `first` to `last`, or to the end of the segment that contains `first`."""
        async with aclosing(self._list_segments(first, first)) as segments:
            return await self._read_segment(await anext(segments), first, last)

    async def query(self, query: Query, *, cursor: int = 0, limit: int = PAGE_RECORDS) -> Page:
        """Returns a page of matching records, recent or archived, starting at the sequence number `cursor`."""
        records: list[Record] = []
        deadline = self._clock.monotonic() + SEARCH_SECONDS
        while True:
            page = await self._query_page(query, cursor, limit - len(records))
            records += page.records
            cursor = page.cursor
            if not cursor or len(records) >= limit or self._clock.monotonic() > deadline:
                return Page(records=tuple(records), cursor=cursor)

    async def _query_page(self, query: Query, cursor: int, limit: int) -> Page:
        hot = (await self.reader.head()).first
        if hot > 1 and (0 < cursor < hot or not (cursor or query.newest_first)):
            return await self._search_archive(query, cursor, hot - 1, limit)
        page = await self._search_recent(query, cursor, limit)
        if (await self.reader.head()).first != hot:  # records were trimmed meanwhile, and the page may lack them
            return await self._query_page(query, cursor, limit)
        return replace(page, cursor=page.cursor or hot - 1) if query.newest_first else page

    async def _search_recent(self, query: Query, cursor: int, limit: int) -> Page:
        """Searches the index once for each caller. The merged page ends where the first of these searches stopped."""
        if not query.aliases:
            return await self.reader.query(query, cursor=cursor, limit=limit)
        head, _ = await self.head()  # only the later searches would see newer records
        sign, records, stops = -1 if query.newest_first else 1, list[Record](), list[int]()
        for user in sorted({query.user, *query.aliases}):
            page = await self.reader.query(replace(query, user=user, aliases=frozenset()), cursor=cursor, limit=limit)
            records += [record for record in page.records if record.sequence <= head.last]
            records.sort(key=lambda record: sign * record.sequence)
            stops += [min(page.cursor, head.last + 1)] if page.cursor else []
            stops += [records[limit].sequence] if len(records) > limit else []
            del records[limit:]
        stop = min(stops, key=lambda sequence: sign * sequence, default=0)
        before = (record for record in records if not stop or sign * record.sequence < sign * stop)
        return Page(records=tuple(before), cursor=stop)

    async def _search_archive(self, query: Query, cursor: int, trimmed: int, limit: int) -> Page:
        """Searches one archived segment: the nearest to `cursor` whose time range overlaps the query's.

        Only segments within WINDOW_RECORDS of the cursor are considered.
        """
        oldest = await self.first()
        if query.newest_first:
            first, last = max(oldest, cursor - WINDOW_RECORDS), cursor
        else:
            first = max(oldest, cursor)
            last = min(trimmed, first + WINDOW_RECORDS)
        fitting = [segment async for segment in self._list_segments(first, last) if segment.overlaps_period(query)]
        matches: list[Record] = []
        if fitting:
            segment = fitting[-1] if query.newest_first else fitting[0]
            first, last = max(first, segment.first), min(last, segment.last)
            tested = ((record, query.matches(record.act)) for record in await self._read_segment(segment, first, last))
            matches = [record for record, selected in await run_in_steps(collect(tested, PIECE_RECORDS)) if selected]
        if query.newest_first:
            matches.reverse()
        following = (first - 1 if first > oldest else 0) if query.newest_first else last + 1
        return Page(
            records=tuple(matches[:limit]), cursor=matches[limit].sequence if len(matches) > limit else following
        )

    async def _list_segments(self, first: int, last: int) -> AsyncGenerator[Segment]:
        """Yields segments that together hold the records from `first` to `last`. Raises Corrupt at a gap."""
        async with aclosing(list_segments(self._archive, first)) as segments:
            while first <= last:
                segment = await anext(segments, None)
                if segment is None or segment.first > first:
                    raise _make_missing_error(first)
                yield segment
                first = segment.last + 1

    async def _read_segment(self, segment: Segment, first: int, last: int) -> list[Record]:
        records = await read_segment_records(self._archive, segment, self.reader)
        return records[first - segment.first : min(last, segment.last) - segment.first + 1]


def _make_missing_error(sequence: int) -> Corrupt:
    return Corrupt(
        "audit.segment_missing",
        f"no archived segment contains record {sequence}",
        hint="restore the bucket shown by `dwctl audit status` from a backup, and verify that copy offline",
    )

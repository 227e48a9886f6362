"""A search for several callers returns each record once and in order, wherever its pages end."""

from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from dwd.features.audit.recording.core.queries import Head, Page, Query
from dwd.features.audit.retention.full_log import FullLog
from tests.support.fakes.manual_clock import ManualClock

CALLERS = dict(enumerate("aaabxcaaaxxbbbbcax", 1))


async def search(query, *, cursor, limit):
    order = range(cursor or len(CALLERS), 0, -1) if query.newest_first else range(cursor or 1, len(CALLERS) + 1)
    matches, count = [number for number in order if CALLERS[number] == query.user], min(limit, 2)
    records = tuple(SimpleNamespace(sequence=number) for number in matches[:count])
    return Page(records=records, cursor=next(iter(matches[count:]), 0))


@pytest.mark.parametrize("newest_first", [False, True])
@pytest.mark.parametrize("limit", [1, 3, 100])
async def test_pages_of_several_callers_are_merged(limit, newest_first):
    reader = SimpleNamespace(query=search, head=AsyncMock(return_value=Head(last=len(CALLERS))))
    log = FullLog(cluster=None, reader=reader, archive=None, clock=ManualClock())
    query = Query(user="a", aliases=frozenset("bc"), newest_first=newest_first)
    pages = [await log.query(query, limit=limit)]
    while pages[-1].cursor:
        pages.append(await log.query(query, cursor=pages[-1].cursor, limit=limit))
    expected = sorted((number for number, caller in CALLERS.items() if caller != "x"), reverse=newest_first)
    assert [record.sequence for page in pages for record in page.records] == expected
    assert max(len(page.records) for page in pages) <= limit

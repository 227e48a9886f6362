"""Applies changes to the sorted rows of a backup, where each row is one object version."""

from __future__ import annotations

import asyncio
from bisect import bisect_right
from collections.abc import AsyncIterator
from operator import itemgetter

from dwd.features.backup.repository.core.pages import apply_row_changes
from dwd.features.backup.repository.core.rows import Row
from dwd.features.backup.repository.spool import Spool

_KEY = itemgetter(0)


async def merge_changes(rows: list[Row], changes: Spool, after: bytes, last: bytes) -> AsyncIterator[list[Row]]:
    """Yields batches of rows with the changes applied, for the sort keys above `after` and up to `last`."""
    while batch := await changes.read_batch(after, last):
        yield await asyncio.to_thread(apply_row_changes, _slice_rows(rows, after, batch[-1][0]), batch)
        after = batch[-1][0]
    if rest := _slice_rows(rows, after, last):
        yield rest


def _slice_rows(rows: list[Row], after: bytes, last: bytes) -> list[Row]:
    return rows[bisect_right(rows, after, key=_KEY) : bisect_right(rows, last, key=_KEY)]

"""Caches the encryption keys of buckets whose blocks were recently read from a remote S3 server (a remote tier).

Each key is cached in wrapped (encrypted) form, as part of its bucket's metadata row. Deleting a bucket also deletes its
keys. With the cached keys, a download that is already running can still finish.
"""

from __future__ import annotations

from collections.abc import Iterator

from dwd.base.clock import Clock
from dwd.base.ids import Stamp
from dwd.blocks.pins.guard import PIN_SECONDS_MAX
from dwd.meta.core.control.rows import BucketRow

BUCKETS_MAX = 4_096


class RecentKeys:
    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._rows: dict[tuple[str, Stamp], tuple[float, BucketRow]] = {}
        """The expiry time and row of each bucket, keyed by name and creation time, oldest entry first."""

    def remember(self, row: BucketRow) -> None:
        now = self._clock.monotonic()
        self._rows.pop((row.name, row.created), None)
        self._rows[row.name, row.created] = now + PIN_SECONDS_MAX, row
        while self._rows[oldest := next(iter(self._rows))][0] < now or len(self._rows) > BUCKETS_MAX:
            del self._rows[oldest]

    def rows(self, bucket: str) -> Iterator[BucketRow]:
        """Yields the cached rows of all buckets that had this name."""
        yield from [row for _, row in self._rows.values() if row.name == bucket]

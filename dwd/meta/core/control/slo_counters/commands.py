"""The command and queries for SLO counters ("tallies" on the wire). All times are Unix seconds."""

from __future__ import annotations

from enum import IntEnum

from dwd.base.frozen import frozen
from dwd.meta.core.query import Query

MINUTE = 60
QUARTER = 900
"""The time spans of rows, in seconds. In every time zone, days begin on a quarter hour."""


class Dimension(IntEnum):
    """An attribute by which bad counts are grouped."""

    NODE = 0
    BUCKET = 1
    CODE = 2


@frozen
class TallyCause:
    """The bad count that is attributed to one node, bucket or error code."""

    dimension: Dimension
    name: str
    bad: int


@frozen
class TallyCell:
    """One sender's counts for one series, in the minute that begins at `start`.

    Requests and drills are counted in `total` and `bad`, which are summed over senders. Time is counted in two bitmaps,
    where bit n stands for second n. `seen` marks the observed seconds, and `hit` the bad seconds. So a second counts
    once, however many nodes report it.
    """

    series: str
    start: int
    excluded: bool = False
    """Whether the counts were collected during maintenance."""
    total: int = 0
    bad: int = 0
    seen: int = 0
    hit: int = 0
    causes: tuple[TallyCause, ...] = ()


@frozen
class AddTallies:
    """Adds a batch of SLO counts. A stream numbers its batches from 1, and sends them in that order.

    Receipt.existed means that the batch was already added, and nothing changed. Fails with InvalidArgument.
    """

    stream: str
    sequence: int
    cells: tuple[TallyCell, ...]


@frozen
class TallySpan:
    """Selects the rows that each cover `width` seconds and begin in [start, end)."""

    width: int
    start: int
    end: int


@frozen
class TallySum:
    total: int = 0
    bad: int = 0
    excluded_total: int = 0
    excluded_bad: int = 0


@frozen
class SeriesSums:
    """One series' sums, one for each requested span. `since` is the first minute with stored data, or 0."""

    since: int
    sums: tuple[TallySum, ...]


@frozen
class TallySumsAnswer:
    series: tuple[SeriesSums, ...]


@frozen
class SumTallies(Query[TallySumsAnswer]):
    """Asks for the sums of each of these series over each of these spans."""

    series: tuple[str, ...]
    spans: tuple[TallySpan, ...]


@frozen
class TallyRow:
    """The counts of a quarter hour.

    `first_bad` and `last_bad` are the start times of the first and last minute with a bad count. Both are 0 if there is
    none.
    """

    start: int
    total: int
    bad: int
    first_bad: int
    last_bad: int


@frozen
class TallyRowsAnswer:
    """A series' rows in time order, and its causes, largest first. Neither includes maintenance."""

    rows: tuple[TallyRow, ...] = ()
    causes: tuple[TallyCause, ...] = ()


@frozen
class ListTallies(Query[TallyRowsAnswer]):
    """Asks for the quarter-hour rows of one series, and for the main sources of its bad counts.

    The limit `causes` applies separately to nodes, buckets and error codes.
    """

    series: str
    start: int
    end: int
    causes: int

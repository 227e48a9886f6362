"""The command and queries for SLO counters ("tallies" on the wire). All times are Unix seconds."""

from __future__ import annotations

from enum import IntEnum

from dwd.base.frozen import frozen
from dwd.meta.core.query import Query

MINUTE = 60
QUARTER = 900
"""These are the widths of rows. Every time zone begins its days at a full quarter of an hour."""


class Dimension(IntEnum):
    """An attribute by which bad counts are grouped."""

    NODE = 0
    BUCKET = 1
    CODE = 2


@frozen
class TallyCause:
    dimension: Dimension
    name: str
    bad: int


@frozen
class TallyCell:
    """What one sender counted of one series in the minute from `start`.

    Requests and drills are counted in `total` and `bad`, and add up. Time is counted in `seen` and `hit`, whose bit n
    stands for second n. So a second counts once, however many nodes saw it.
    """

    series: str
    start: int
    excluded: bool = False
    """It was counted during maintenance."""
    total: int = 0
    bad: int = 0
    seen: int = 0
    hit: int = 0
    causes: tuple[TallyCause, ...] = ()


@frozen
class AddTallies:
    """Adds a batch. A stream numbers its batches from 1 on, and sends them in that order.

    Receipt.existed: the batch was added before, and nothing changed. Refused: InvalidArgument.
    """

    stream: str
    sequence: int
    cells: tuple[TallyCell, ...]


@frozen
class TallySpan:
    """The rows of one width that begin at `start` or later, and before `end`."""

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
    """`since` is the first minute of which anything is kept, or 0. `sums` has one element for each span."""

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
    """A quarter of an hour. `first_bad` and `last_bad` are the starts of minutes, or 0 where nothing was bad."""

    start: int
    total: int
    bad: int
    first_bad: int
    last_bad: int


@frozen
class TallyRowsAnswer:
    """`rows` are in the order of time, and `causes` the largest first. Neither includes maintenance."""

    rows: tuple[TallyRow, ...] = ()
    causes: tuple[TallyCause, ...] = ()


@frozen
class ListTallies(Query[TallyRowsAnswer]):
    """Asks for the quarters of one series, and for so many `causes` of each dimension."""

    series: str
    start: int
    end: int
    causes: int

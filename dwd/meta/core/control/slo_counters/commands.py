"""The command and queries for SLO counters ("tallies" on the wire). All times are Unix seconds."""

from enum import IntEnum

from dwd.base.frozen import frozen
from dwd.meta.core.query import Query

MINUTE = 60
QUARTER = 900
"""The length of a quarter hour in seconds. Each stored row of counters covers a minute or a quarter hour.

Quarter hours are used because days begin on a quarter hour in every time zone.
"""


class Dimension(IntEnum):
    """An attribute by which an SLO's bad events are grouped."""

    NODE = 0
    BUCKET = 1
    CODE = 2


@frozen
class TallyCause:
    """The number of bad events that are attributed to one node, bucket or error code."""

    dimension: Dimension
    name: str
    bad: int


@frozen
class TallyCell:
    """The SLO counts that one sender collected for one time series, in the minute that begins at `start`.

    Requests and drills are counted in `total` and `bad`, which are summed over senders.

    Time-based SLOs use two bitmaps instead, in which bit n stands for second n. `seen` marks the observed seconds, and
    `hit` marks the bad seconds. So a second counts once, however many nodes report it.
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
    """Adds a batch of SLO counts. Each sender (`stream`) numbers its batches from 1, and sends them in that order.

    Receipt.existed means that the batch was already added, and nothing changed. Fails with InvalidArgument.
    """

    stream: str
    sequence: int
    cells: tuple[TallyCell, ...]


@frozen
class TallySpan:
    """A time range to sum over. It selects the rows that cover `width` seconds each and begin in [start, end)."""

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
    """The quarter-hour counts of one series in time order, and the causes of its bad events, most frequent first.

    Counts collected during maintenance are left out of both.
    """

    rows: tuple[TallyRow, ...] = ()
    causes: tuple[TallyCause, ...] = ()


@frozen
class ListTallies(Query[TallyRowsAnswer]):
    """Asks for the quarter-hour counts of one series, and for the main causes of its bad events.

    `causes` is the maximum number of causes returned. It applies separately to nodes, buckets and error codes.
    """

    series: str
    start: int
    end: int
    causes: int

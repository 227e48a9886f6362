"""What a dashboard is made of. Lines are queries of the built-in history, so they name only metrics that exist."""

from dataclasses import dataclass, replace
from enum import Enum

from dwd.features.metrics import catalogue
from dwd.runtime.observability.query import Combine, Match, Matcher, Query, Read

SHARE = "share"
"""The unit of a value from 0 to 1."""


class Look(Enum):
    GRAPH = "graph"
    STACKED = "stacked"
    NUMBER = "number"
    BARS = "bars"


@dataclass(frozen=True, slots=True, kw_only=True)
class Line:
    """One query of a panel. Its legend is `name`, followed by the labels that it is grouped by."""

    query: Query
    name: str = ""
    divisor: Query | None = None
    of_leader: bool = False
    """Only a leader reports the metric, so the choice of nodes does not apply."""

    def over(self, other: Line) -> Line:
        return replace(self, divisor=other.query)


@dataclass(frozen=True, slots=True, kw_only=True)
class Panel:
    title: str
    meaning: str
    lines: tuple[Line, ...]
    look: Look
    unit: str
    """As metrics name it. Empty: that of the first line."""
    limits: tuple[tuple[float, str], ...]
    """From each value on, the colour beside it holds."""
    empty: str
    """What the panel says when there is no series. Counters appear with their first increment."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Board:
    """`rows` has the panels of each row, by the row's title."""

    name: str
    title: str
    meaning: str
    rows: dict[str, tuple[Panel, ...]]


def line(
    metric: str,
    name: str = "",
    *,
    read: Read | None = None,
    by: str = "",
    combine: Combine = Combine.SUM,
    of_leader: bool = False,
    **patterns: str,
) -> Line:
    """Reads `dwd.METRIC`, in the usual way of its kind unless told. Further keywords are patterns for labels."""
    instrument = catalogue.find_metric(metric)
    query = Query(
        metric=instrument.name,
        read=read or catalogue.supported_reads(instrument)[0],
        where=tuple(Matcher(label, pattern, Match.PATTERN) for label, pattern in patterns.items()),
        by=tuple(by.split()),
        combine=combine,
    )
    catalogue.require_supported_query(query, instrument)
    return Line(query=query, name=name, of_leader=of_leader)


def percentiles(metric: str) -> tuple[Line, ...]:
    whole = line(metric).query
    return tuple(Line(query=replace(whole, quantile=percent / 100), name=f"p{percent}") for percent in (50, 95, 99))


def panel(
    title: str,
    meaning: str,
    *lines: Line,
    look: Look = Look.GRAPH,
    unit: str = "",
    limits: tuple[tuple[float, str], ...] = (),
    empty: str = "",
) -> Panel:
    return Panel(title=title, meaning=meaning, lines=lines, look=look, unit=unit, limits=limits, empty=empty)


def number(
    title: str, meaning: str, only: Line, *, unit: str = "", limits: tuple[tuple[float, str], ...] = (), empty: str = ""
) -> Panel:
    return panel(title, meaning, only, look=Look.NUMBER, unit=unit, limits=limits, empty=empty)


ANY_IS_BAD = ((0, "green"), (1, "red"))
ANY_IS_WORRYING = ((0, "green"), (1, "orange"))
FILLING = ((0, "green"), (0.8, "orange"), (0.9, "red"))
BUDGET = ((0, "red"), (0.1, "orange"), (0.3, "green"))

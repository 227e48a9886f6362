"""Defines queries of the stored history of metrics, and their results.

A query is answered in two steps. First, each point of a matching series is computed from the time window that ends at
that point. Then series that have the same values for the labels in `Query.by` are combined into one.

Every series has the label `node`, which names the node that recorded it. `dwd.features.metrics.promql` has the PromQL
form of these queries.
"""

import math
import re
from collections.abc import Callable, Mapping
from enum import StrEnum
from functools import lru_cache
from typing import Protocol, cast

from dwd.base.errors import InvalidArgument
from dwd.base.frozen import frozen

NODE = "node"
QUERIES_MAX = 512
POINTS_MAX = 2_000
LABELS_MAX = 16
TEXT_LENGTH_MAX = 256
PATTERNS_MAX = 32
"""The most distinct regular expressions in one request. They are compiled on the event loop, so more would stall it."""
PATTERN_BYTES_MAX = 64 * 1024
SECONDS_MAX = 400 * 86_400

Labels = tuple[tuple[str, str], ...]
"""A series' labels as (name, value) pairs, sorted by name."""

_LABEL = re.compile(r"[a-zA-Z_][a-zA-Z0-9_]{0,63}")


class Read(StrEnum):
    """The function that a query applies to each series."""

    VALUE = "value"
    """The current value of a gauge. The window is ignored."""
    MIN = "min"
    """The least value of a gauge in the window."""
    MAX = "max"
    """The greatest value of a gauge in the window."""
    MEAN = "mean"
    """The mean of a gauge over the window, or the mean of a histogram's observations in the window."""
    INCREASE = "increase"
    """What a counter gained in the window, or how many values a histogram recorded."""
    RATE = "rate"
    """The increase, per second of the window."""
    QUANTILE = "quantile"
    """A quantile of a histogram's observations in the window."""


class Combine(StrEnum):
    """How the series of one group are combined into a single series.

    This does not apply to a histogram's mean and quantiles, which are computed from all of the group's observations.
    """

    SUM = "sum"
    MAX = "max"
    MIN = "min"
    MEAN = "mean"


class Match(StrEnum):
    """How a label is compared. A pattern is in RE2's syntax and must match the whole value."""

    EQUAL = "="
    NOT_EQUAL = "!="
    PATTERN = "=~"
    NOT_PATTERN = "!~"


@frozen(kw_only=False)
class Matcher:
    """A condition on one label. A missing label is compared as an empty string. Raises InvalidArgument."""

    label: str
    value: str
    match: Match = Match.EQUAL

    def __post_init__(self) -> None:
        _check_label(self.label)
        if len(self.value) > TEXT_LENGTH_MAX:
            raise _invalid_query_error(
                f"the value for {self.label} is too long", f"use at most {TEXT_LENGTH_MAX} characters"
            )
        if self.match in {Match.PATTERN, Match.NOT_PATTERN}:
            _compile_matcher(self.value)

    def matches(self, value: str) -> bool:
        if self.match in {Match.EQUAL, Match.NOT_EQUAL}:
            return (value == self.value) is (self.match is Match.EQUAL)
        return bool(_compile_matcher(self.value)(value)) is (self.match is Match.PATTERN)


@frozen
class Query:
    """A query of one metric. Without `by`, the result is a single series. Raises InvalidArgument."""

    metric: str
    read: Read = Read.VALUE
    where: tuple[Matcher, ...] = ()
    window_seconds: int = 0
    """The length of the time window from which each point is computed.

    0 means the interval between points (`Span.step`), which by default is a minute for a single point.
    """
    quantile: float = 0.99
    by: tuple[str, ...] = ()
    combine: Combine = Combine.SUM

    def __post_init__(self) -> None:
        if not 0 < len(self.metric) <= TEXT_LENGTH_MAX:
            raise _invalid_query_error("a query needs a metric name", "run `dwctl metrics list` to see the metrics")
        if not 0 <= self.window_seconds <= SECONDS_MAX:
            raise _invalid_query_error(
                f"a window of {self.window_seconds} s is out of range", "the metrics history covers 400 days"
            )
        if not 0 <= self.quantile <= 1:
            raise _invalid_query_error(
                f"{self.quantile} is not a valid quantile", "use a number from 0 to 1, such as 0.99"
            )
        if max(len(self.where), len(self.by)) > LABELS_MAX:
            raise _invalid_query_error("the query has too many labels", f"use at most {LABELS_MAX}")
        for label in self.by:
            _check_label(label)


@frozen
class Span:
    """The time range and step of a query. The default is a single point, now. Raises InvalidArgument."""

    seconds: int = 0
    """The length of the time range, from the first point to the last."""
    step_seconds: int = 0
    """The interval between points. 0 chooses an interval that gives at most 240 points."""
    end_unix_ms: int = 0
    """The time of the last point. 0 means now."""

    def __post_init__(self) -> None:
        if not (0 <= self.seconds <= SECONDS_MAX and 0 <= self.step_seconds <= SECONDS_MAX and self.end_unix_ms >= 0):
            raise _invalid_query_error("the time range is out of bounds", "the metrics history covers 400 days")
        if self.point_count > POINTS_MAX:
            raise _invalid_query_error(
                f"the time range has {self.point_count:,} points",
                f"use a longer step: the limit is {POINTS_MAX:,} points",
            )

    @property
    def step(self) -> int:
        """The seconds between two points."""
        if self.step_seconds:
            return self.step_seconds
        if not self.seconds:
            return 60
        wanted = self.seconds / 240
        unit = 10 if wanted <= 60 else 60 if wanted <= 3_600 else 3_600
        return math.ceil(wanted / unit) * unit

    @property
    def point_count(self) -> int:
        return self.seconds // self.step + 1

    def times_ms(self, now_unix_ms: int) -> tuple[int, ...]:
        """Returns the time of each point, the oldest first."""
        end, step_ms = self.end_unix_ms or now_unix_ms, self.step * 1000
        return tuple(range(end - (self.point_count - 1) * step_ms, end + 1, step_ms))


NOW = Span()


@frozen
class Series:
    """One series of a query result, with a value per point in time. None is not 0: it means nothing was recorded."""

    labels: Mapping[str, str]
    values: tuple[float | None, ...]

    @property
    def last(self) -> float | None:
        return self.values[-1]


@frozen
class Answer:
    """The results from all nodes. A series without any values is omitted."""

    times_ms: tuple[int, ...]
    results: tuple[tuple[Series, ...], ...]
    """The series of each query, in the order of the queries, sorted by their labels."""
    unreachable: tuple[str, ...] = ()
    """The names of the nodes that did not answer. The results omit their data."""


class MetricHistory(Protocol):
    """The interface for querying the metrics that all nodes of the cluster have recorded."""

    async def ask(self, queries: tuple[Query, ...], span: Span, deadline: float) -> Answer:
        """Runs all queries with one call to each node. `deadline` is a monotonic time.

        A node that fails or is late is named in the answer and raises nothing. A metric that nobody recorded has no
        series. Raises InvalidArgument when the queries are too many, or their answer would be too large.
        """
        ...


@lru_cache(maxsize=256)
def _compile_matcher(text: str) -> Callable[[str], object]:
    if re.fullmatch(r"[\w|-]*", text, re.ASCII):  # the built-in alert rules have only such lists of words
        return frozenset(text.split("|")).__contains__
    import re2  # noqa: PLC0415 - only a query with a pattern needs it

    options = re2.Options()
    options.log_errors, options.max_mem = False, PATTERN_BYTES_MAX
    if re.search(r"\\[pP]", text):  # parsing a few dozen of these would stall the event loop
        raise _invalid_query_error(
            f"{text!r} uses a Unicode class, which is not supported", r"use a class like [a-z] or \w"
        )
    try:
        return cast("Callable[[str], object]", re2.compile(text, options).fullmatch)
    except re2.error:
        raise _invalid_query_error(
            f"the pattern {text!r} is invalid or too large", "use RE2 syntax, such as 5.. or get|put"
        ) from None


def _check_label(label: str) -> None:
    if _LABEL.fullmatch(label) is None:
        raise _invalid_query_error(
            f"{label[:64]!r} is not a valid label name", "run `dwctl metrics list` to see the labels of each metric"
        )


def _invalid_query_error(message: str, hint: str) -> InvalidArgument:
    return InvalidArgument("metrics.query", message, hint=hint)

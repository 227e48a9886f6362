"""Defines a signal: the metric query that a condition evaluates, its unit, and which nodes report it."""

from collections.abc import Iterable, Iterator
from enum import Enum
from typing import assert_never

from dwd.base.frozen import frozen
from dwd.base.units import DAY_SECONDS, DAYS_FROM, format_bytes, format_duration, join_first_few
from dwd.features.alerting.core.conditions.condition import ConditionResult, Instance, MissingData, Need, Readings
from dwd.runtime.observability.query import NODE, NOW, Labels, Query, Read, Series, Span

MEMBER = "member"
"""The label that says which node a gauge is about, when a different node reports the gauge.

Alerts rename this label to `node`.
"""
LIVE_SECONDS = 4
"""The evaluation interval for gauges. It is short, because their values are read live."""
SAMPLED_SECONDS = 20
JUDGEMENTS_IN_WINDOW = 60
"""The approximate number of times that a signal is evaluated per query window.

Signals with long windows are thus evaluated less often. They are read from disk, and change little between samples.
"""


class Unit(Enum):
    FLAG = "flag"
    """1 for yes, 0 for no."""
    COUNT = "count"
    SECONDS = "seconds"
    BYTES = "bytes"
    SHARE = "share"
    PER_SECOND = "per second"

    def format_value(self, value: float) -> str:
        match self:
            case Unit.FLAG | Unit.COUNT:
                return f"{value:,.1f}".removesuffix(".0")
            case Unit.SECONDS:
                return _format_seconds(max(0, value))
            case Unit.BYTES:
                return format_bytes(round(value))
            case Unit.SHARE:
                return f"{value * 100:.1f}".removesuffix(".0") + " %"
            case Unit.PER_SECOND:
                return f"{Unit.COUNT.format_value(value)}/s"
            case _:
                assert_never(self)


@frozen
class Signal:
    """A metric query with its unit. `of_leader` means that only the control Raft group's leader reports the metric."""

    query: Query
    unit: Unit = Unit.COUNT
    of_leader: bool = False

    @property
    def labels(self) -> tuple[str, ...]:
        return tuple(NODE if name == MEMBER else name for name in self.query.by)

    @property
    def every_seconds(self) -> int:
        if self.query.read is Read.VALUE:
            return LIVE_SECONDS
        return SAMPLED_SECONDS * max(1, self.query.window_seconds // (JUDGEMENTS_IN_WINDOW * SAMPLED_SECONDS))

    def build_query(self, span: Span = NOW) -> Need:
        return Need(self.query, span)

    def series(self, readings: Readings, span: Span = NOW) -> dict[Labels, Series]:
        return {_to_alert_labels(result): result for result in readings.series[self.build_query(span)]}

    def get_latest_values(self, readings: Readings) -> dict[Labels, float]:
        """Returns the latest value of each series."""
        return {labels: series.last for labels, series in self.series(readings).items() if series.last is not None}

    def build_result(
        self,
        readings: Readings,
        instances: Iterable[Instance],
        clear: Iterable[Labels],
        doubts: Iterable[MissingData] = (),
    ) -> ConditionResult:
        """Builds a condition's result, and records which nodes' data is missing.

        A cluster-wide total that lacks a live node's data cannot clear an alert.
        """
        partial = not self.of_leader and NODE not in self.query.by and readings.silent - readings.down
        return ConditionResult(
            instances=tuple(instances),
            clear=frozenset(() if partial else clear),
            doubts=(*self._find_missing_data(readings), *doubts),
        )

    def _find_missing_data(self, readings: Readings) -> Iterator[MissingData]:
        if self.of_leader:
            if readings.leader_unready:
                yield MissingData(reason="the control group leader has not reported all metrics yet")
            return
        by_node = NODE in self.query.by
        silent = readings.silent if by_node else readings.silent - readings.down
        for nodes, what in ((silent, "no response from"), (readings.unready, "metrics are still incomplete for")):
            reason = f"{what} {join_first_few(sorted(nodes))}"
            if by_node:
                yield from (MissingData(reason=reason, labels=((NODE, node),)) for node in sorted(nodes))
            elif nodes:
                yield MissingData(reason=reason)

    def __str__(self) -> str:
        query = self.query
        matchers = ", ".join(f'{matcher.label}{matcher.match}"{matcher.value}"' for matcher in query.where)
        text = f"{query.metric}{{{matchers}}}" if matchers else query.metric
        if query.read is Read.VALUE:
            return text
        read = f"p{query.quantile * 100:g}" if query.read is Read.QUANTILE else query.read
        return f"the {read} of {text} over {Unit.SECONDS.format_value(query.window_seconds)}"


def _format_seconds(seconds: float) -> str:
    if seconds >= DAYS_FROM:
        return f"{seconds / DAY_SECONDS:.0f} days"
    return format_duration(seconds).replace(".0 s", " s") if seconds else "0 s"


def _to_alert_labels(series: Series) -> Labels:
    return tuple(sorted((NODE if name == MEMBER else name, value) for name, value in series.labels.items()))


@frozen(kw_only=False)
class SignalCondition:
    """The base of the conditions that read one signal."""

    signal: Signal

    @property
    def labels(self) -> tuple[str, ...]:
        return self.signal.labels

    @property
    def every_seconds(self) -> int:
        """The evaluation interval."""
        return self.signal.every_seconds

    def needs(self) -> tuple[Need, ...]:
        """Returns the signal's metric query."""
        return (self.signal.build_query(),)

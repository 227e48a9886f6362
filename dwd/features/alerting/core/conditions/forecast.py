"""Predicts when a shrinking resource will run out.

Source: the line is fitted by least squares, as Prometheus's `predict_linear` does, so that both give the same result.
"""

from dataclasses import replace

from dwd.base.frozen import frozen
from dwd.base.trends import SAMPLES_MIN, decline_per_second
from dwd.base.units import DAY_SECONDS, format_time
from dwd.features.alerting.core.conditions.condition import ConditionResult, Instance, MissingData, Need, Readings
from dwd.features.alerting.core.conditions.signal import SignalCondition, Unit
from dwd.runtime.observability.query import Labels, Span

EVERY_SECONDS = 600


@frozen
class Forecast(SignalCondition):
    """A condition that holds for each series predicted to reach 0 within `within_seconds`.

    The prediction extends the trend observed over `span`.
    """

    span: Span
    within_seconds: float

    @property
    def every_seconds(self) -> int:
        return EVERY_SECONDS

    @property
    def limit(self) -> float:
        return self.within_seconds

    def with_limit(self, limit: float) -> Forecast:
        return replace(self, within_seconds=limit)

    def needs(self) -> tuple[Need, ...]:
        """Returns the query for the signal's recent history."""
        return (self.signal.build_query(self.span),)

    def judge(self, readings: Readings) -> ConditionResult:
        """Finds the series that will reach zero within `within_seconds` at their current rate of decline."""
        instances, clear, doubts = [], [], []
        for labels, series in self.signal.series(readings, self.span).items():
            left = series.last
            if left is None:
                continue
            fall = decline_per_second(series.values, self.span.step)
            if fall is None:
                doubts.append(MissingData(reason=f"a forecast needs {SAMPLES_MIN} samples", labels=labels))
            elif fall > 0 and left / fall <= self.within_seconds:
                instances.append(self._make_instance(labels, left, fall, readings.now_unix_ms))
            else:
                clear.append(labels)
        return self.signal.build_result(readings, instances, clear, doubts)

    def _make_instance(self, labels: Labels, left: float, fall: float, now_unix_ms: int) -> Instance:
        seconds, show = left / fall, self.signal.unit.format_value
        day, _, _ = format_time(now_unix_ms + round(seconds * 1000)).partition(" ")
        pace = f"{show(left)} left, decreasing by {show(fall * DAY_SECONDS)} per day"
        return Instance(
            labels=labels,
            value=seconds,
            explanation=f"{pace}. Expected to be full on {day}, in {Unit.SECONDS.format_value(seconds)}.",
        )

    def __str__(self) -> str:
        within, past = Unit.SECONDS.format_value(self.within_seconds), Unit.SECONDS.format_value(self.span.seconds)
        return f"{self.signal} will reach 0 within {within}, based on the trend of the last {past}"

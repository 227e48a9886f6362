"""Detects a metric value that is unusual for its time of day or week. A season is one such day or week.

The baseline is the median at the same time in the other seasons. A residual is a value minus its baseline. The
score is the newest residual divided by the typical deviation:

    z = residual / (1.4826 * median of |earlier residuals|)

Medians make it robust: an incident last week neither shifts the baseline nor widens the spread.

Source: the modified z-score of Iglewicz and Hoaglin, "How to Detect and Handle Outliers" (1993).
"""

from collections.abc import Sequence
from dataclasses import replace
from statistics import median

from dwd.base.frozen import frozen
from dwd.features.alerting.core.conditions.condition import ConditionResult, Instance, MissingData, Need, Readings
from dwd.features.alerting.core.conditions.signal import SignalCondition, Unit
from dwd.runtime.observability.query import Labels, Span

SAMPLES_MIN = 100
SEASONS_MIN = 3
"""The minimum number of earlier seasons. A median needs three values to ignore one outlier."""
TO_DEVIATION = 1.4826
"""The factor that converts the median absolute residual to a standard deviation, for a normal distribution."""
SPREAD_SHARE_MIN = 0.1
"""The lower bound on the typical deviation, as a fraction of the baseline.

It grows with the baseline because busy hours vary more than quiet ones.
"""
EVERY_SECONDS = 300


@frozen
class Score:
    expected: float
    seen: float
    z: float
    samples: int


@frozen
class Anomaly(SignalCondition):
    """A condition that holds for each series whose z-score exceeds `z`.

    Each sample is the signal's value over one query window.

    `spread_min` is a floor for the typical deviation. Without it, any change in a flat series would alert.
    """

    season_seconds: int
    seasons: int
    z: float
    spread_min: float
    rises_only: bool = False

    @property
    def span(self) -> Span:
        return Span(seconds=self.seasons * self.season_seconds, step_seconds=self.signal.query.window_seconds)

    @property
    def every_seconds(self) -> int:
        return EVERY_SECONDS

    @property
    def limit(self) -> float:
        return self.z

    def with_limit(self, limit: float) -> Anomaly:
        return replace(self, z=limit)

    def needs(self) -> tuple[Need, ...]:
        """Returns the query for the signal's history over all seasons."""
        return (self.signal.build_query(self.span),)

    def judge(self, readings: Readings) -> ConditionResult:
        """Finds the series whose latest value has a z-score beyond the limit."""
        if readings.silent:  # the past would lack that node's share, while the others carry it now
            return ConditionResult(
                doubts=(MissingData(reason="the metrics history of an unreachable node is missing"),)
            )
        instances, clear, doubts = [], [], []
        for labels, series in self.signal.series(readings, self.span).items():
            result = compute_z_score(series.values, self.season_seconds // self.span.step, self.spread_min)
            if result is None:
                reason = (
                    f"anomaly detection needs a current value, {SAMPLES_MIN} samples and {SEASONS_MIN} earlier seasons"
                )
                doubts.append(MissingData(reason=reason, labels=labels))
            elif (result.z if self.rises_only else abs(result.z)) > self.z:
                instances.append(self._make_instance(labels, result))
            else:
                clear.append(labels)
        return self.signal.build_result(readings, instances, clear, doubts)

    def _make_instance(self, labels: Labels, result: Score) -> Instance:
        show = self.signal.unit.format_value
        explanation = (
            f"Expected at this time: {show(result.expected)}. Observed: {show(result.seen)}. The difference is "
            f"{abs(result.z):.1f} times the typical deviation of {result.samples} samples; the limit is "
            f"{self.z:g}."
        )
        return Instance(labels=labels, value=result.z, explanation=explanation)

    def __str__(self) -> str:
        side = "above" if self.rises_only else "away from"
        season = Unit.SECONDS.format_value(self.season_seconds)
        return f"{self.signal} is more than {self.z:g} deviations {side} its seasonal baseline (period {season})"


def compute_z_score(values: Sequence[float | None], period: int, spread_min: float) -> Score | None:
    """Computes the z-score of the last value. `period` is the number of points per season.

    Returns None if the last value is missing or the history is too short.
    """
    *past, latest = values
    phases = [[value for value in past[phase::period] if value is not None] for phase in range(period)]
    residuals = [
        abs(value - median(phase[:index] + phase[index + 1 :]))
        for phase in phases
        if len(phase) >= SEASONS_MIN
        for index, value in enumerate(phase)
    ]
    same_phase = phases[len(past) % period]
    if latest is None or len(same_phase) < SEASONS_MIN or len(residuals) < SAMPLES_MIN:
        return None
    expected = median(same_phase)
    spread = max(TO_DEVIATION * median(residuals), SPREAD_SHARE_MIN * abs(expected), spread_min)
    return Score(expected=expected, seen=latest, z=(latest - expected) / spread, samples=len(residuals))

"""Finds a value that is unusual for its time of day, or of the week.

What is expected at a time is the median of the same time in the other seasons. A residual is a value less that. The
score is the newest residual in units of the usual one:

    z = residual / (1.4826 * median of |earlier residuals|)

Medians make it robust: an incident last week neither moves what is expected nor widens what is usual.

Source: the modified z-score of Iglewicz and Hoaglin, "How to Detect and Handle Outliers" (1993).
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from statistics import median

from dwd.base.frozen import frozen
from dwd.features.alerting.core.conditions.condition import ConditionResult, Instance, MissingData, Need, Readings
from dwd.features.alerting.core.conditions.signal import SignalCondition, Unit
from dwd.runtime.observability.query import Labels, Span

SAMPLES_MIN = 100
SEASONS_MIN = 3
"""The fewest values whose median ignores an odd one."""
TO_DEVIATION = 1.4826
"""Makes the median of absolute residuals the standard deviation, where they are normally distributed."""
SPREAD_SHARE_MIN = 0.1
"""The usual residual is taken to be at least this share of what is expected: busy hours vary more than quiet ones."""
EVERY_SECONDS = 300


@frozen
class Score:
    expected: float
    seen: float
    z: float
    samples: int


@frozen
class Anomaly(SignalCondition):
    """Holds of each series whose score is beyond `z`. A sample is the signal over its window.

    `spread_min` is the least that counts as the usual residual. Without it, any stir of a flat series would alarm.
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
        return (self.signal.need(self.span),)

    def judge(self, readings: Readings) -> ConditionResult:
        if readings.silent:  # the past would lack that node's share, while the others carry it now
            return ConditionResult(
                doubts=(MissingData(reason="the metrics history of an unreachable node is missing"),)
            )
        instances, clear, doubts = [], [], []
        for labels, series in self.signal.series(readings, self.span).items():
            found = score(series.values, self.season_seconds // self.span.step, self.spread_min)
            if found is None:
                reason = (
                    f"anomaly detection needs a current value, {SAMPLES_MIN} samples and {SEASONS_MIN} earlier seasons"
                )
                doubts.append(MissingData(reason=reason, labels=labels))
            elif (found.z if self.rises_only else abs(found.z)) > self.z:
                instances.append(self._instance(labels, found))
            else:
                clear.append(labels)
        return self.signal.findings(readings, instances, clear, doubts)

    def _instance(self, labels: Labels, found: Score) -> Instance:
        show = self.signal.unit.show
        explanation = (
            f"Expected at this time: {show(found.expected)}. Observed: {show(found.seen)}. The difference is "
            f"{abs(found.z):.1f} times the typical deviation of {found.samples} samples; the limit is "
            f"{self.z:g}."
        )
        return Instance(labels=labels, value=found.z, explanation=explanation)

    def __str__(self) -> str:
        way = "above" if self.rises_only else "away from"
        season = Unit.SECONDS.show(self.season_seconds)
        return f"{self.signal} is more than {self.z:g} deviations {way} its seasonal baseline (period {season})"


def score(values: Sequence[float | None], period: int, spread_min: float) -> Score | None:
    """Scores the last value. A season has `period` points. None: it is a gap, or there is too little to go by."""
    *past, seen = values
    phases = [[value for value in past[phase::period] if value is not None] for phase in range(period)]
    residuals = [
        abs(value - median(phase[:index] + phase[index + 1 :]))
        for phase in phases
        if len(phase) >= SEASONS_MIN
        for index, value in enumerate(phase)
    ]
    alike = phases[len(past) % period]
    if seen is None or len(alike) < SEASONS_MIN or len(residuals) < SAMPLES_MIN:
        return None
    expected = median(alike)
    spread = max(TO_DEVIATION * median(residuals), SPREAD_SHARE_MIN * abs(expected), spread_min)
    return Score(expected=expected, seen=seen, z=(seen - expected) / spread, samples=len(residuals))

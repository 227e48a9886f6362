"""Conditions that hold a number against a limit: a level, what a counter gained, and the ratio of two signals.

Each has a sentence, `says`, in which `{value}` stands for the number that was seen.
"""

from __future__ import annotations

import operator
from collections.abc import Iterable, Mapping
from dataclasses import replace
from enum import StrEnum

from dwd.base.frozen import frozen
from dwd.features.alerting.core.conditions.condition import ConditionResult, Instance, Need, Readings
from dwd.features.alerting.core.conditions.signal import Signal, SignalCondition, Unit
from dwd.runtime.observability.query import Labels


class Is(StrEnum):
    ABOVE = ">"
    AT_LEAST = ">="
    BELOW = "<"
    AT_MOST = "<="

    def holds(self, value: float, limit: float) -> bool:
        return bool(_OPERATORS[self](value, limit))

    @property
    def words(self) -> str:
        return self.name.lower().replace("_", " ")


_OPERATORS = {Is.ABOVE: operator.gt, Is.AT_LEAST: operator.ge, Is.BELOW: operator.lt, Is.AT_MOST: operator.le}


@frozen(kw_only=False)
class Threshold(SignalCondition):
    """Holds of each series that is beyond the bound."""

    comparison: Is = Is.ABOVE
    bound: float = 0
    says: str = ""

    @property
    def limit(self) -> float | None:
        return None if self.signal.unit is Unit.FLAG else self.bound

    def with_limit(self, limit: float) -> Threshold:
        return replace(self, bound=limit)

    def judge(self, readings: Readings) -> ConditionResult:
        values = self.signal.values(readings)
        beyond = {labels: value for labels, value in values.items() if self.comparison.holds(value, self.bound)}
        instances = _instances(beyond, self.says, self.signal.unit, self.limit)
        return self.signal.findings(readings, instances, values.keys() - beyond.keys())

    def __str__(self) -> str:
        if self.signal.unit is Unit.FLAG:
            return f"{self.signal} is {int(self.comparison.holds(1, self.bound))}"
        return f"{self.signal} is {self.comparison.words} {self.signal.unit.show(self.bound)}"


@frozen(kw_only=False)
class Rate(SignalCondition):
    """Holds of each counter that gained at least so much in the signal's window."""

    at_least: float
    says: str

    @property
    def limit(self) -> float:
        return self.at_least

    def with_limit(self, limit: float) -> Rate:
        return replace(self, at_least=limit)

    def judge(self, readings: Readings) -> ConditionResult:
        says = f"{self.says} in the last {Unit.SECONDS.show(self.signal.query.window_seconds)}"
        return Threshold(self.signal, Is.AT_LEAST, self.at_least, says).judge(readings)

    def __str__(self) -> str:
        return str(Threshold(self.signal, Is.AT_LEAST, self.at_least))


@frozen
class Ratio:
    """Holds where `part` is a share of `whole` beyond the bound. A whole under `whole_min` is too little to alarm."""

    part: Signal
    whole: Signal
    comparison: Is
    bound: float
    whole_min: float = 1
    says: str

    @property
    def labels(self) -> tuple[str, ...]:
        return self.whole.labels

    @property
    def every_seconds(self) -> int:
        return self.whole.every_seconds

    @property
    def limit(self) -> float:
        return self.bound

    def with_limit(self, limit: float) -> Ratio:
        return replace(self, bound=limit)

    def needs(self) -> tuple[Need, ...]:
        return (self.part.need(), self.whole.need())

    def judge(self, readings: Readings) -> ConditionResult:
        parts, wholes = self.part.values(readings), self.whole.values(readings)
        shares = {key: parts[key] / whole for key, whole in wholes.items() if whole >= self.whole_min and key in parts}
        beyond = {labels: share for labels, share in shares.items() if self.comparison.holds(share, self.bound)}
        instances = _instances(beyond, self.says, Unit.SHARE, self.bound)
        return self.whole.findings(readings, instances, wholes.keys() - beyond.keys())

    def __str__(self) -> str:
        enough = f", which is at least {self.whole.unit.show(self.whole_min)}" if self.whole_min > 1 else ""
        return f"{self.part} is {self.comparison.words} {Unit.SHARE.show(self.bound)} of {self.whole}{enough}"


def _instances(values: Mapping[Labels, float], says: str, unit: Unit, limit: float | None) -> Iterable[Instance]:
    """A limit that only says "any at all" is not worth naming."""
    named = "" if not limit or (unit is Unit.COUNT and limit == 1) else f"; the limit is {unit.show(limit)}"
    return (
        Instance(labels=labels, value=value, explanation=f"{says.format(value=unit.show(value))}{named}.")
        for labels, value in values.items()
    )

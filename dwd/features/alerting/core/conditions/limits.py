"""Alert conditions that compare a number with a limit: a latest value, a counter's increase, or a ratio.

The numbers come from a `Signal`, which is a metric query with its unit. Each condition has a message template, `says`,
in which `{value}` stands for the observed number.
"""

import operator
from collections.abc import Iterable, Iterator, Mapping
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

    def compare(self, value: float, limit: float) -> bool:
        return bool(_OPERATORS[self](value, limit))

    @property
    def words(self) -> str:
        return self.name.lower().replace("_", " ")


_OPERATORS = {Is.ABOVE: operator.gt, Is.AT_LEAST: operator.ge, Is.BELOW: operator.lt, Is.AT_MOST: operator.le}


@frozen(kw_only=False)
class Threshold(SignalCondition):
    """A condition that holds for each series whose latest value passes `comparison` against `bound`."""

    comparison: Is = Is.ABOVE
    bound: float = 0
    says: str = ""
    detail: tuple[Signal, str] | None = None
    """A second signal with the same labels, and its template. It adds a sentence, and decides nothing."""

    def needs(self) -> tuple[Need, ...]:
        """Returns the metric queries of the signal and the detail."""
        return (self.signal.build_query(), *([self.detail[0].build_query()] if self.detail else []))

    @property
    def limit(self) -> float | None:
        return None if self.signal.unit is Unit.FLAG else self.bound

    def with_limit(self, limit: float) -> Threshold:
        return replace(self, bound=limit)

    def judge(self, readings: Readings) -> ConditionResult:
        """Finds the series whose latest value satisfies the comparison with `bound`."""
        values = self.signal.get_latest_values(readings)
        beyond = {labels: value for labels, value in values.items() if self.comparison.compare(value, self.bound)}
        instances = _make_instances(beyond, self.says, self.signal.unit, self.limit)
        if self.detail:
            instances = _add_detail(instances, *self.detail, readings)
        return self.signal.build_result(readings, instances, values.keys() - beyond.keys())

    def __str__(self) -> str:
        if self.signal.unit is Unit.FLAG:
            return f"{self.signal} is {int(self.comparison.compare(1, self.bound))}"
        return f"{self.signal} is {self.comparison.words} {self.signal.unit.format_value(self.bound)}"


@frozen(kw_only=False)
class Rate(SignalCondition):
    """A condition that holds for each counter that increased by `at_least` or more in the signal's window."""

    at_least: float
    says: str

    @property
    def limit(self) -> float:
        return self.at_least

    def with_limit(self, limit: float) -> Rate:
        return replace(self, at_least=limit)

    def judge(self, readings: Readings) -> ConditionResult:
        """Finds the counters that increased by `at_least` or more within the query's window."""
        says = f"{self.says} in the last {Unit.SECONDS.format_value(self.signal.query.window_seconds)}"
        return Threshold(self.signal, Is.AT_LEAST, self.at_least, says).judge(readings)

    def __str__(self) -> str:
        return str(Threshold(self.signal, Is.AT_LEAST, self.at_least))


@frozen
class Ratio:
    """A condition that compares the ratio `part` / `whole` with `bound`.

    A series whose `whole` is below `whole_min` never alerts.
    """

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
        """Returns the metric queries of the numerator and the denominator."""
        return (self.part.build_query(), self.whole.build_query())

    def judge(self, readings: Readings) -> ConditionResult:
        """Compares each `part` / `whole` with `bound`, skipping wholes below `whole_min`."""
        parts, wholes = self.part.get_latest_values(readings), self.whole.get_latest_values(readings)
        shares = {key: parts[key] / whole for key, whole in wholes.items() if whole >= self.whole_min and key in parts}
        beyond = {labels: share for labels, share in shares.items() if self.comparison.compare(share, self.bound)}
        instances = _make_instances(beyond, self.says, Unit.SHARE, self.bound)
        return self.whole.build_result(readings, instances, wholes.keys() - beyond.keys())

    def __str__(self) -> str:
        enough = f", which is at least {self.whole.unit.format_value(self.whole_min)}" if self.whole_min > 1 else ""
        return f"{self.part} is {self.comparison.words} {Unit.SHARE.format_value(self.bound)} of {self.whole}{enough}"


def _add_detail(instances: Iterable[Instance], signal: Signal, says: str, readings: Readings) -> Iterator[Instance]:
    values = signal.get_latest_values(readings)
    for instance in instances:
        if instance.labels in values:
            sentence = says.format(value=signal.unit.format_value(values[instance.labels]))
            yield replace(instance, explanation=f"{instance.explanation} {sentence}.")
        else:
            yield instance


def _make_instances(values: Mapping[Labels, float], says: str, unit: Unit, limit: float | None) -> Iterable[Instance]:
    """Returns an `Instance` for each label set in `values`, with an explanation built from the template `says`.

    The explanation mentions the limit, unless the limit is trivial: zero, or a count of 1.
    """
    suffix = "" if not limit or (unit is Unit.COUNT and limit == 1) else f"; the limit is {unit.format_value(limit)}"
    return (
        Instance(labels=labels, value=value, explanation=f"{says.format(value=unit.format_value(value))}{suffix}.")
        for labels, value in values.items()
    )

"""Combines alert conditions. The first operand supplies an alert's labels, value and explanation."""

from dataclasses import replace

from dwd.base.frozen import frozen
from dwd.features.alerting.core.conditions.condition import (
    Condition,
    ConditionResult,
    ConditionState,
    Instance,
    MissingData,
    Need,
    Readings,
)
from dwd.features.alerting.core.conditions.signal import Signal
from dwd.runtime.observability.query import Labels


@frozen(kw_only=False)
class Both:
    """The logical AND of two conditions, per label set. The labels of `second` must be a subset of those of `first`."""

    first: Condition
    second: Condition

    @property
    def labels(self) -> tuple[str, ...]:
        return self.first.labels

    @property
    def every_seconds(self) -> int:
        return max(self.first.every_seconds, self.second.every_seconds)

    @property
    def limit(self) -> float | None:
        return self.first.limit

    def with_limit(self, limit: float) -> Both:
        return replace(self, first=self.first.with_limit(limit))

    def needs(self) -> tuple[Need, ...]:
        """Returns the metric queries of both conditions."""
        return (*self.first.needs(), *self.second.needs())

    def judge(self, readings: Readings) -> ConditionResult:
        """Finds the label sets for which both conditions hold."""
        first, second = self.first.judge(readings), self.second.judge(readings)
        verdicts = {labels: second.state_for(_select_labels(labels, self.second.labels)) for labels in first.holding}
        unknown = (labels for labels, verdict in verdicts.items() if verdict is ConditionState.UNKNOWN)
        return ConditionResult(
            instances=tuple(
                instance for instance in first.instances if verdicts[instance.labels] is ConditionState.HOLDS
            ),
            clear=first.clear | {labels for labels, verdict in verdicts.items() if verdict is ConditionState.CLEAR},
            doubts=(*first.doubts, *(MissingData(reason=second.doubts[0].reason, labels=labels) for labels in unknown)),
        )

    def __str__(self) -> str:
        return f"{self.first}, and {self.second}"


@frozen(kw_only=False)
class Incomplete:
    """Wraps the condition `first`, and keeps its alerts from clearing while data is missing.

    The condition `blind` detects the missing data, and `reason` describes it.
    """

    first: Condition
    blind: Condition
    reason: str

    @property
    def labels(self) -> tuple[str, ...]:
        return self.first.labels

    @property
    def every_seconds(self) -> int:
        return self.first.every_seconds

    @property
    def limit(self) -> float | None:
        return self.first.limit

    def with_limit(self, limit: float) -> Incomplete:
        return replace(self, first=self.first.with_limit(limit))

    def needs(self) -> tuple[Need, ...]:
        """Returns the metric queries of both conditions."""
        return (*self.first.needs(), *self.blind.needs())

    def judge(self, readings: Readings) -> ConditionResult:
        """Evaluates the first condition, and marks its data as incomplete while `blind` is true."""
        result = self.first.judge(readings)
        if not self.blind.judge(readings).instances:
            return result
        return ConditionResult(instances=result.instances, doubts=(*result.doubts, MissingData(reason=self.reason)))

    def __str__(self) -> str:
        return str(self.first)


@frozen
class Absence:
    """Detects missing metrics: holds for each label set where `expected` holds but `signal` has no series.

    `expected` and `signal` must have the same label names.
    """

    signal: Signal
    expected: Condition
    says: str

    @property
    def labels(self) -> tuple[str, ...]:
        return self.expected.labels

    @property
    def every_seconds(self) -> int:
        return max(self.signal.every_seconds, self.expected.every_seconds)

    @property
    def limit(self) -> None:
        return None

    def with_limit(self, limit: float) -> Absence:  # noqa: ARG002 - it has none
        return self

    def needs(self) -> tuple[Need, ...]:
        """Returns the metric queries of the signal and of `expected`."""
        return (self.signal.build_query(), *self.expected.needs())

    def judge(self, readings: Readings) -> ConditionResult:
        """Finds the label sets for which `expected` holds but the signal has no value."""
        present, expected = self.signal.get_latest_values(readings), self.expected.judge(readings)
        missing = (labels for labels in expected.holding if labels not in present)
        return ConditionResult(
            instances=tuple(Instance(labels=labels, value=1, explanation=f"{self.says}.") for labels in missing),
            clear=expected.clear.union(present),
            doubts=expected.doubts,
        )

    def __str__(self) -> str:
        return f"{self.signal} is absent where {self.expected}"


def _select_labels(labels: Labels, names: tuple[str, ...]) -> Labels:
    return tuple(pair for pair in labels if pair[0] in names)

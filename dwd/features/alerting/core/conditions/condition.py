"""Defines what all alert conditions share: their inputs, and their three possible states.

Invariant: missing data never counts as healthy. A result that depends on missing data is `UNKNOWN`.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from enum import Enum
from functools import cached_property
from typing import Protocol

from dwd.base.frozen import frozen
from dwd.runtime.observability.query import NOW, Labels, Query, Series, Span


class ConditionState(Enum):
    HOLDS = "holds"
    CLEAR = "clear"
    UNKNOWN = "unknown"
    """The condition could not be evaluated. Its alert neither fires nor is resolved."""


@frozen
class Instance:
    """One label set for which a condition is true. The explanation is a whole sentence."""

    labels: Labels
    value: float
    explanation: str


@frozen
class MissingData:
    """Why a condition could not be evaluated for the label sets that include `labels` (all of them, if it is empty)."""

    reason: str
    labels: Labels = ()


@dataclass(frozen=True, kw_only=True)
class ConditionResult:
    """The result of evaluating a condition.

    The condition holds for `instances`, is false for `clear`, and is unknown for `doubts`. A label set that none of
    these covers no longer exists, and counts as clear.
    """

    instances: tuple[Instance, ...] = ()
    clear: frozenset[Labels] = frozenset()
    doubts: tuple[MissingData, ...] = ()

    def state_for(self, labels: Labels) -> ConditionState:
        if labels in self.holding:
            return ConditionState.HOLDS
        if labels in self.clear or not any(set(doubt.labels) <= set(labels) for doubt in self.doubts):
            return ConditionState.CLEAR
        return ConditionState.UNKNOWN

    @cached_property
    def holding(self) -> Mapping[Labels, Instance]:
        """The instances for which the condition is true, keyed by their labels."""
        return {instance.labels: instance for instance in self.instances}


@frozen(kw_only=False)
class Need:
    """One query to the metrics history."""

    query: Query
    span: Span = NOW


@frozen
class Readings:
    """The results of metrics queries, and the names of the nodes whose data may be missing."""

    series: Mapping[Need, tuple[Series, ...]]
    now_unix_ms: int
    silent: frozenset[str] = frozenset()
    """The nodes that did not answer."""
    down: frozenset[str] = frozenset()
    """The nodes that the control Raft group lists as down.

    They serve no requests, so cluster-wide totals are complete without them.
    """
    unready: frozenset[str] = frozenset()
    """The nodes whose gauges may still be unset, because the nodes have just started or do not report."""
    leader_unready: bool = False
    """Whether the leader's gauges may still be unset. These are gauges that only the control group's leader reports."""


class Condition(Protocol):
    """A test on metrics that raises alerts. `str` describes it in words.

    `needs` returns the metric queries to run, and `judge` evaluates their results.
    """

    @property
    def labels(self) -> tuple[str, ...]:
        """The label names of the alerts that the condition raises."""
        ...

    @property
    def every_seconds(self) -> int:
        """The evaluation interval."""
        ...

    @property
    def limit(self) -> float | None:
        """The threshold that operators may tune, if there is one."""
        ...

    def with_limit(self, limit: float) -> Condition: ...

    def needs(self) -> tuple[Need, ...]:
        """Returns the metric queries whose results the condition needs."""
        ...

    def judge(self, readings: Readings) -> ConditionResult:
        """Evaluates the condition on the results of the queries that `needs` returned."""
        ...

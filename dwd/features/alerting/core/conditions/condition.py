"""Defines what all conditions share: their inputs, and their three possible states.

Invariant: a missing value never counts as a good one. Whatever it could hide is `UNKNOWN`.
"""

from __future__ import annotations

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
    """It could not be judged. Such an alert neither fires nor is resolved."""


@frozen
class Instance:
    """One thing of which a condition holds. The explanation is a whole sentence."""

    labels: Labels
    value: float
    explanation: str


@frozen
class MissingData:
    """Why the instances with these labels could not be evaluated. Without labels it applies to all instances."""

    reason: str
    labels: Labels = ()


@dataclass(frozen=True, kw_only=True)
class ConditionResult:
    """The result of a condition. An instance that no field covers no longer exists, and so is clear."""

    instances: tuple[Instance, ...] = ()
    clear: frozenset[Labels] = frozenset()
    doubts: tuple[MissingData, ...] = ()

    def verdict(self, labels: Labels) -> ConditionState:
        if labels in self.holding:
            return ConditionState.HOLDS
        if labels in self.clear or not any(set(doubt.labels) <= set(labels) for doubt in self.doubts):
            return ConditionState.CLEAR
        return ConditionState.UNKNOWN

    @cached_property
    def holding(self) -> Mapping[Labels, Instance]:
        return {instance.labels: instance for instance in self.instances}


@frozen(kw_only=False)
class Need:
    """One question to the history."""

    query: Query
    span: Span = NOW


@frozen
class Readings:
    """The answers of the history, and whose numbers they may lack. Nodes go by their names."""

    series: Mapping[Need, tuple[Series, ...]]
    now_unix_ms: int
    silent: frozenset[str] = frozenset()
    """The nodes that did not answer."""
    down: frozenset[str] = frozenset()
    """The nodes that control knows to be down. They serve nothing, so totals are whole without them."""
    unready: frozenset[str] = frozenset()
    """The nodes whose workers may not have fed their gauges: they have just started, or do not report."""
    leader_unready: bool = False
    """Whether that is so of the gauges that only the leader of control reports."""


class Condition(Protocol):
    """`str` gives it in words."""

    @property
    def labels(self) -> tuple[str, ...]:
        """The names of the labels of its instances."""
        ...

    @property
    def every_seconds(self) -> int:
        """How often it is worth judging."""
        ...

    @property
    def limit(self) -> float | None:
        """The number that operators may tune. None where there is none."""
        ...

    def with_limit(self, limit: float) -> Condition: ...

    def needs(self) -> tuple[Need, ...]: ...

    def judge(self, readings: Readings) -> ConditionResult: ...

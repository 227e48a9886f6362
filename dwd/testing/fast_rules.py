"""Shortens the times of the alert rules, so that a test sees an alert fire and resolve within a minute."""

from __future__ import annotations

from dataclasses import fields, is_dataclass, replace
from typing import TypeVar

from dwd.features.alerting.core.conditions.anomaly import Anomaly
from dwd.features.alerting.core.rule import Rule
from dwd.features.alerting.rules.signals import STARTS
from dwd.features.alerting.rules.table import all_rules
from dwd.runtime.observability.query import Query

T = TypeVar("T")

WINDOW_SECONDS = 30


def fast_rules() -> tuple[Rule, ...]:
    """Returns rules that do not wait. Their signals, thresholds and all else are as shipped."""
    return tuple(
        replace(rule, condition=_short(rule.condition), for_seconds=0, clear_seconds=0) for rule in all_rules()
    )


def _short(part: T) -> T:
    """Cuts the window of every query in a condition. An anomaly's window is the step of its past, and stays.

    So does the window of starts, for a busy machine cannot start a daemon so often in a short one.
    """
    if part is STARTS:
        return part
    if isinstance(part, Query):
        return replace(part, window_seconds=min(part.window_seconds, WINDOW_SECONDS))
    if not is_dataclass(part) or isinstance(part, Anomaly | type):
        return part
    return replace(part, **{one.name: _short(getattr(part, one.name)) for one in fields(part)})

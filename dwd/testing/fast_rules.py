"""Shortens the alert rules' windows and delays, so that a test sees an alert fire and resolve within a minute."""

from dataclasses import fields, is_dataclass, replace

from dwd.features.alerting.core.conditions.anomaly import Anomaly
from dwd.features.alerting.core.rule import Rule
from dwd.features.alerting.rules.signals import STARTS
from dwd.features.alerting.rules.table import all_rules
from dwd.runtime.observability.query import Query

WINDOW_SECONDS = 30


def fast_rules() -> tuple[Rule, ...]:
    """Returns the alert rules with short windows and no delays. Signals and thresholds are unchanged."""
    return tuple(
        replace(rule, condition=_shorten_windows(rule.condition), for_seconds=0, clear_seconds=0)
        for rule in all_rules()
    )


def _shorten_windows[T](part: T) -> T:
    """Returns a copy of an alert condition in which query windows are at most WINDOW_SECONDS.

    Two kinds of window are unchanged. The window of an `Anomaly` condition must match the interval between stored
    metric points. The window that counts daemon starts must stay long, because a busy machine cannot restart a daemon
    often enough in less time.
    """
    if part is STARTS:
        return part
    if isinstance(part, Query):
        return replace(part, window_seconds=min(part.window_seconds, WINDOW_SECONDS))
    if not is_dataclass(part) or isinstance(part, Anomaly | type):
        return part
    return replace(part, **{field.name: _shorten_windows(getattr(part, field.name)) for field in fields(part)})

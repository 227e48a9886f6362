"""Extension points through which other features add alert rules and the gauges that those rules read."""

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING

from dwd.api.plugins.feature import ExtensionPoint

if TYPE_CHECKING:
    from dwd.features.alerting.core.rule import Rule
    from dwd.features.alerting.signals.gauges import Values
    from dwd.features.context import FeatureContext

ALERT_RULES: ExtensionPoint[Mapping[str, tuple[Rule, ...]]] = ExtensionPoint()
"""Lets features add alert rules, keyed by their heading in docs/alerts.md. Features may share a heading."""
LEADER_SIGNALS: ExtensionPoint[Callable[[FeatureContext], Values]] = ExtensionPoint()
"""Lets features supply values for the gauges in `signals.gauges.OF_THE_LEADER`.

Only the leader of the control Raft group calls the registered functions.
"""

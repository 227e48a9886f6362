"""Extension points through which other features add alert rules and the gauges that those rules read."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING

from dwd.api.plugins.feature import ExtensionPoint

if TYPE_CHECKING:
    from dwd.features.alerting.core.rule import Rule
    from dwd.features.alerting.signals.gauges import Values
    from dwd.features.context import FeatureContext

ALERT_RULES: ExtensionPoint[Mapping[str, tuple[Rule, ...]]] = ExtensionPoint()
"""The keys are the headings of docs/alerts.md. Features may share a heading."""
LEADER_SIGNALS: ExtensionPoint[Callable[[FeatureContext], Values]] = ExtensionPoint()
"""Each yields values for gauges in `signals.gauges.OF_THE_LEADER`. Only the control group's leader calls it."""

"""Where other features add their alert rules."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING

from dwd.api.plugins.feature import ExtensionPoint

if TYPE_CHECKING:
    from dwd.features.alerting.core.rule import Rule

ALERT_RULES: ExtensionPoint[Mapping[str, tuple[Rule, ...]]] = ExtensionPoint()
"""The keys are the headings of docs/alerts.md. Features may share a heading."""

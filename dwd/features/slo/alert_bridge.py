"""Reads the maintenance windows of the alerting feature. Errors in those windows do not count against SLO budgets."""

from __future__ import annotations

from dwd.features.alerting.engine.store import maintenance_windows
from dwd.features.slo.core.periods import Exclusion
from dwd.meta.records import RecordCopy

WHY_CHARACTERS_MAX = 200


def read_maintenance_exclusions(copy: RecordCopy) -> dict[str, Exclusion]:
    """Returns the cluster-wide maintenance windows by name.

    A window that has label matchers is skipped, because it only mutes the matching alerts.
    """
    return {
        window.name: Exclusion(
            start=window.starts_unix_ms // 1000,
            end=window.ends_unix_ms // 1000,
            why=f"{window.comment[:WHY_CHARACTERS_MAX] or 'no reason given'} ({window.name}, by {window.author})",
        )
        for window in maintenance_windows(copy)
        if not window.matchers
    }

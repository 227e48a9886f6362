"""The settings of the cluster that steer access reviews and incidents."""

from __future__ import annotations

from dwd.base.settings.declaration import Setting
from dwd.base.settings.kinds import Duration
from dwd.base.units import DAY_SECONDS

REVIEW_INTERVAL = Setting(
    name="compliance.review_interval",
    kind=Duration(least=DAY_SECONDS, most=180 * DAY_SECONDS),
    default=90 * DAY_SECONDS,
    affects="The check access.review is violated when no access review has been finished for so long.",
)
INCIDENT_SILENCE = Setting(
    name="compliance.incident_silence",
    kind=Duration(least=60, most=30 * DAY_SECONDS),
    default=7 * DAY_SECONDS,
    affects="The check operations.incidents is violated when an open incident has had no update for so long.",
)

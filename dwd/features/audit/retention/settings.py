"""The settings that say how long the audit trail is kept, and where."""

from __future__ import annotations

from dwd.base.settings.declaration import Setting, Values
from dwd.base.settings.kinds import Duration, Whole
from dwd.base.units import DAY_SECONDS

YEARS_MIN = 6


def _cannot_be_shortened(values: Values) -> str:
    years = values[RETENTION_YEARS]
    return f"Nobody can delete the audit trail for {years} years, or shorten that." if years > YEARS_MIN else ""


RETENTION_YEARS: Setting[int] = Setting(
    name="audit.retention_years",
    kind=Whole(least=YEARS_MIN, most=100, unit="years"),
    default=YEARS_MIN,
    affects="Sealed segments of the audit trail are locked for so long. Raising it extends the locks of all segments. "
    "It cannot be lowered.",
    danger=_cannot_be_shortened,
)
SEAL_AFTER = Setting(
    name="audit.seal_after",
    kind=Duration(least=60, most=7 * DAY_SECONDS),
    default=DAY_SECONDS,
    affects="Records of the audit trail are copied into its locked bucket when the oldest that waits is so old.",
)
HOT_PERIOD = Setting(
    name="audit.hot_period",
    kind=Duration(least=0, most=3_660 * DAY_SECONDS),
    default=90 * DAY_SECONDS,
    affects="Records of the audit trail stay in its indexed database at least so long. Queries and exports read older "
    "ones from sealed segments, which is slower.",
)
SETTINGS = (HOT_PERIOD, RETENTION_YEARS, SEAL_AFTER)

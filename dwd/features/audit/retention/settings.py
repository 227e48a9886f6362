"""The settings that say how long the audit trail is kept, and where."""

from __future__ import annotations

from dwd.base.settings.declaration import Setting, Values
from dwd.base.settings.kinds import Duration, OrWord, Size, Whole
from dwd.base.units import DAY_SECONDS, MIB, TIB
from dwd.base.validation.fields import Refusal, TextField, declare
from dwd.base.validation.names import NAME_CHARACTERS_MAX
from dwd.base.validation.rules import form, length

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
QUOTA: Setting[int | None] = Setting(
    name="audit.quota",
    kind=OrWord(Size(least=MIB, most=64 * TIB), "auto"),
    default=None,
    affects="The audit trail's database may grow to this size on each voter; auto is half of the data disk. At 80 % "
    "anonymous and presigned requests to audited buckets are refused, and at 100 % all access to their objects.",
)
SETTINGS = (HOT_PERIOD, QUOTA, RETENTION_YEARS, SEAL_AFTER)
ANCHOR_NAME = declare(
    TextField(
        name="audit.anchor",
        about="The name of an anchor of the audit trail.",
        rules=(length(1, NAME_CHARACTERS_MAX), form("a-z, 0-9 and dash, the first a letter", r"[a-z][a-z0-9-]*")),
        refusal=Refusal(code="audit.anchor_name"),
    )
)

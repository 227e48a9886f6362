"""The settings that say how long the audit trail is kept, and where."""

from dwd.base.settings.declaration import Setting, Values
from dwd.base.settings.kinds import Duration, OrWord, Size, Whole
from dwd.base.units import DAY_SECONDS, MIB, TIB
from dwd.base.validation.fields import Refusal, TextField, register_field
from dwd.base.validation.names import NAME_CHARACTERS_MAX
from dwd.base.validation.rules import length_rule, pattern_rule

YEARS_MIN = 6


def _describe_retention_risk(values: Values) -> str:
    years = values[RETENTION_YEARS]
    return (
        f"The audit log cannot be deleted for {years} years, and this period cannot be shortened."
        if years > YEARS_MIN
        else ""
    )


RETENTION_YEARS: Setting[int] = Setting(
    name="audit.retention_years",
    kind=Whole(least=YEARS_MIN, most=100, unit="years"),
    default=YEARS_MIN,
    affects=(
        "How long archived audit log segments are locked. Raising it extends the locks on all segments. It cannot "
        "be lowered."
    ),
    danger=_describe_retention_risk,
)
SEAL_AFTER = Setting(
    name="audit.seal_after",
    kind=Duration(least=60, most=7 * DAY_SECONDS),
    default=DAY_SECONDS,
    affects="Audit records are archived to the locked bucket when the oldest unarchived record reaches this age.",
)
HOT_PERIOD = Setting(
    name="audit.hot_period",
    kind=Duration(least=0, most=3_660 * DAY_SECONDS),
    default=90 * DAY_SECONDS,
    affects=(
        "Minimum time that audit records stay in the indexed database. Queries and exports read older records "
        "from archived segments, which is slower."
    ),
)
QUOTA: Setting[int | None] = Setting(
    name="audit.quota",
    kind=OrWord(Size(least=MIB, most=64 * TIB), "auto"),
    default=None,
    affects=(
        "Maximum size of the audit log database on each voter; `auto` is half of the data disk. At 80 %, "
        "anonymous and presigned requests to audited buckets are rejected. At 100 %, all access to their objects "
        "is rejected."
    ),
)
SETTINGS = (HOT_PERIOD, QUOTA, RETENTION_YEARS, SEAL_AFTER)
ANCHOR_NAME = register_field(
    TextField(
        name="audit.anchor",
        about="The name of an audit log anchor.",
        rules=(
            length_rule(1, NAME_CHARACTERS_MAX),
            pattern_rule("a-z, 0-9 and dash, starting with a letter", r"[a-z][a-z0-9-]*"),
        ),
        refusal=Refusal(code="audit.anchor_name"),
    )
)

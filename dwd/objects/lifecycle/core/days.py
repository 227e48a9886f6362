"""Defines the setting that shortens a day in lifecycle rules, so that tests need not wait for real days."""

from dwd.base.settings.declaration import Setting, Stored, Values
from dwd.base.settings.kinds import OrWord, Whole
from dwd.base.units import DAY_SECONDS
from dwd.objects.core.lifecycle_actions import REAL_DAYS, Calendar


def _describe_danger(values: Values) -> str:
    seconds = values[DAY]
    return f"Objects in all buckets expire as if a day lasted {seconds} s." if seconds else ""


DAY: Setting[int | None] = Setting(
    name="lifecycle.day_seconds",
    kind=OrWord(Whole(least=1, most=DAY_SECONDS - 1, unit="seconds"), "real"),
    default=None,
    affects=(
        "Length of a day in all lifecycle rules, for drills. Objects expire correspondingly sooner. Clients still "
        "see the calendar dates."
    ),
    danger=_describe_danger,
    portable=False,
)


def calendar_of(stored: Stored) -> Calendar:
    """Returns the calendar that lifecycle rules use: real days, or the shorter days that the DAY setting specifies."""
    seconds = DAY.effective_value(stored)
    return REAL_DAYS if seconds is None else Calendar(day_ms=seconds * 1_000)

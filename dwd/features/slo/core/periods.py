"""Defines the periods that an error budget covers: the last 30 days, or a calendar month.

All times are Unix seconds.
"""

import re
from datetime import UTC, date, datetime, timedelta, tzinfo
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

from dwd.base.errors import InvalidArgument
from dwd.base.frozen import frozen
from dwd.base.units import DAY_SECONDS
from dwd.meta.core.control.slo_counters.commands import QUARTER

ROLLING_SECONDS = 30 * DAY_SECONDS
ROLLING = "30 days"
_MONTH = re.compile(r"(2[0-9]{3})-(0[1-9]|1[0-2])")


@frozen
class Period:
    """A time range that includes `start` and excludes `end`. Its days follow the time zone `zone`."""

    name: str
    start: int
    end: int
    zone: str

    def day_starts(self) -> list[int]:
        """Returns the start of the period, and every midnight in it."""
        first = self.local_time(self.start).date()
        days = (first + timedelta(days=n) for n in range(1, (self.end - self.start) // DAY_SECONDS + 3))
        return [self.start, *(at for day in days if self.start < (at := _compute_midnight(day, self.zone)) < self.end)]

    def local_time(self, at: int) -> datetime:
        return datetime.fromtimestamp(at, _load_zone(self.zone))


@frozen
class Exclusion:
    """A maintenance window. Errors during this window do not consume any error budget."""

    start: int
    end: int
    why: str


def rolling_period(now: int, zone: str) -> Period:
    """Returns the 30 days that end with the present quarter of an hour."""
    end = (now // QUARTER + 1) * QUARTER
    return Period(name=ROLLING, start=end - ROLLING_SECONDS, end=end, zone=zone)


def calendar_month(month: str, zone: str, *, start: int | None = None) -> Period:
    """Returns a month's period.

    Pass the end of the previous month's report as `start`. If the time zone has changed since that report, no hour is
    then lost or counted twice.
    """
    first, end = (_compute_midnight(date.fromisoformat(f"{name}-01"), zone) for name in (month, add_months(month, 1)))
    return Period(name=month, start=first if start is None else start, end=end, zone=zone)


def month_at(now: int, zone: str) -> str:
    return f"{datetime.fromtimestamp(now, _load_zone(zone)):%Y-%m}"


def parse_month(text: str, now: int, zone: str) -> str:
    """Reads "2026-11", "this" or "last". Raises InvalidArgument."""
    if text in {"this", "last"}:
        return add_months(month_at(now, zone), 0 if text == "this" else -1)
    if _MONTH.fullmatch(text) is None:
        raise InvalidArgument(
            "slo.month", f"{text[:20]!r} is not a valid month", hint="specify a month such as 2026-11, `this` or `last`"
        )
    return text


def add_months(month: str, months: int) -> str:
    year, index = divmod(int(month[:4]) * 12 + int(month[5:]) - 1 + months, 12)
    return f"{year:04}-{index + 1:02}"


def _compute_midnight(day: date, zone: str) -> int:
    return int(datetime(day.year, day.month, day.day, tzinfo=_load_zone(zone)).timestamp())


def _load_zone(name: str) -> tzinfo:
    """Returns the time zone, or UTC if it is unknown here. The node that stored a report may know more zones."""
    try:
        return ZoneInfo(name)
    except ZoneInfoNotFoundError:
        return UTC

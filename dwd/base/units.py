"""Defines units and formats sizes, counts and times. `quantities` and `instants` parse them."""

import math
import re
from collections.abc import Iterable
from datetime import UTC, datetime

KIB = 1024
MIB = 1024 * KIB
GIB = 1024 * MIB
TIB = 1024 * GIB
MINUTE_SECONDS = 60
HOUR_SECONDS = 3_600
DAY_SECONDS = 86_400
HOUR_MS = 1_000 * HOUR_SECONDS
DAY_MS = 1_000 * DAY_SECONDS
UNIX_MS_MAX = 253_402_300_799_999
"""The end of the year 9999."""

DAYS_FROM = 2 * DAY_SECONDS
"""Remaining times of at least this many seconds are shown in days."""
_SECONDS = {"s": 1, "m": MINUTE_SECONDS, "h": HOUR_SECONDS, "d": DAY_SECONDS}


def format_bytes(count: int) -> str:
    """Formats a size in binary units with at most one decimal: "4.5 MiB"."""
    value = float(count)
    unit = "B"
    for larger in ("KiB", "MiB", "GiB", "TiB"):
        if abs(round(value, 1)) < KIB:
            break
        value, unit = value / KIB, larger
    return f"{value:.1f}".removesuffix(".0") + f" {unit}"


def format_period(seconds: int) -> str:
    """Formats a duration exactly, in years if possible, in a form that `parse_duration` accepts."""
    if (years := seconds // (365 * DAY_SECONDS)) and years_to_seconds(years) == seconds:
        return f"{years}y"
    return format_seconds(seconds)


def format_seconds(seconds: int) -> str:
    """Formats a duration exactly, in the largest unit up to days that divides it: "90m"."""
    if not seconds:
        return "0s"
    return next(f"{seconds // size}{unit}" for unit, size in reversed(_SECONDS.items()) if seconds % size == 0)


def years_to_seconds(count: int) -> int:
    """Returns enough seconds to cover `count` calendar years, wherever the leap days fall."""
    return (365 * count + (count + 3) // 4) * DAY_SECONDS


def format_duration(seconds: float) -> str:
    """Renders seconds as people read them: "850 ms", "12.3 s", "4 min 5 s", "30 min", "3 h 20 min"."""
    if round(seconds * 1000) < 1000:
        return f"{seconds * 1000:.0f} ms"
    if round(seconds, 1) < 60:
        return f"{seconds:.1f} s"
    minutes, rest = divmod(round(seconds), 60)
    if minutes < 60:
        return f"{minutes} min" + (f" {rest} s" if rest else "")
    hours, minutes = divmod(minutes, 60)
    return f"{hours} h" + (f" {minutes} min" if minutes else "")


def floor_percent(share: float, digits: int) -> float:
    """Converts a fraction to a percentage, rounded down to `digits` decimals.

    Rounding down ensures that 100 means all, and that a missed target never appears to be met.
    """
    scale = 10.0**digits
    return math.floor(round(share * 100 * scale, 6)) / scale


def format_time_left(seconds: float) -> str:
    """Renders the time left as people read it: "62 days", "3 h 5 min", "expired"."""
    if seconds <= 0:
        return "expired"
    return f"{seconds / DAY_SECONDS:.0f} days" if seconds >= DAYS_FROM else format_duration(seconds)


def format_time(unix_ms: int) -> str:
    """Renders a time to the second: "2026-03-01 12:00:00Z"."""
    return f"{datetime.fromtimestamp(unix_ms // 1000, UTC):%Y-%m-%d %H:%M:%SZ}"


def format_instant(unix_ms: int) -> str:
    """Formats a time to the millisecond and without spaces, for use in a command: "2026-03-01T12:00:00.250Z"."""
    return f"{datetime.fromtimestamp(unix_ms // 1000, UTC):%Y-%m-%dT%H:%M:%S}.{unix_ms % 1000:03}Z"


def counted(number: int, what: str, plural: str = "", *, commas: bool = False) -> str:
    """Renders "1 backup" or "2000 backups", and with `commas` "2,000 backups".

    Pass `plural` if adding an "s" is not enough: "entry" and "entries", or "block is" and "blocks are".
    """
    words = what if number == 1 else plural or f"{what}s"
    return f"{number:{',' if commas else ''}} {words}"


def join_first_few(names: Iterable[object], most: int = 6) -> str:
    """Joins the first `most` names and counts the rest: "n1, n2, n3 and 4 more"."""
    labels = [str(name) for name in names]
    more = len(labels) - most
    return ", ".join(labels[:most]) + (f" and {more:,} more" if more > 0 else "")


def natural_sort_key(name: str) -> str:
    """Returns a natural sort key, which puts n2 before n10."""
    return re.sub("[0-9]+", lambda number: number[0].zfill(20), name)

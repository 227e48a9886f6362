"""Sizes, counts and times, and how people read and write them."""

from __future__ import annotations

import math
import re
from collections.abc import Iterable
from datetime import UTC, datetime
from decimal import Decimal

from dwd.base.errors import InvalidArgument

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

_SCALE = {"": 1, "B": 1, "KIB": KIB, "MIB": MIB, "GIB": GIB, "TIB": TIB}
_SCALE |= {"KB": 10**3, "MB": 10**6, "GB": 10**9, "TB": 10**12}
DAYS_FROM = 2 * DAY_SECONDS
"""Seconds, from which on what is left is told in days."""
_SIZE = re.compile(r"(\d+(?:\.\d+)?)\s*([A-Za-z]*)")
_DURATION = re.compile(r"(\d{1,9})(s|m|h|d)")
_DAY = re.compile(r"\d{4}-?\d\d-?\d\d")
_SECONDS = {"s": 1, "m": MINUTE_SECONDS, "h": HOUR_SECONDS, "d": DAY_SECONDS}


def format_bytes(count: int) -> str:
    """`count` bytes in binary units with at most one decimal: "4.5 MiB"."""
    value = float(count)
    unit = "B"
    for larger in ("KiB", "MiB", "GiB", "TiB"):
        if abs(round(value, 1)) < KIB:
            break
        value, unit = value / KIB, larger
    return f"{value:.1f}".removesuffix(".0") + f" {unit}"


def parse_bytes(text: str) -> int:
    """Bytes of "64 MiB", "1GB" or "4096". Raises InvalidArgument."""
    match = _SIZE.fullmatch(text.strip())
    scale = _SCALE.get(match.group(2).upper()) if match else None
    if match is None or scale is None:
        raise InvalidArgument(
            "size.malformed", f"not a size: {text[:40]!r}", hint="write it like 512KiB, 64MiB or 1GiB"
        )
    return int(Decimal(match.group(1)) * scale)


def parse_duration(text: str) -> int:
    """Returns the seconds of "10m". Raises InvalidArgument."""
    found = _DURATION.fullmatch(text)
    if found is None:
        raise InvalidArgument("units.duration", f"not a time: {text[:40]!r}", hint="write it like 30s, 10m, 1h or 1d")
    return int(found[1]) * _SECONDS[found[2]]


def parse_time(text: str, now_unix_ms: int) -> int:
    """Returns the Unix ms of "2h" ago, or of a day or a time of ISO 8601, which is in UTC unless it names a zone.

    Raises InvalidArgument.
    """
    if _DURATION.fullmatch(text):
        return max(1, now_unix_ms - 1000 * parse_duration(text))
    try:
        moment = datetime.fromisoformat(text)
    except ValueError:
        hint = "write it like 2h, 7d, 2026-03-01 or 2026-03-01T22:00Z"
        raise InvalidArgument("units.time", f"not a time: {text[:40]!r}", hint=hint) from None
    return max(1, round(1000 * moment.replace(tzinfo=moment.tzinfo or UTC).timestamp()))


def parse_period(text: str) -> int:
    """Does as `parse_duration`, and also reads years: "6y". A year has 365 days and a quarter, so leap days count."""
    years = re.fullmatch(r"(\d{1,3})y", text)
    return years_seconds(int(years[1])) if years else parse_duration(text)


def format_period(seconds: int) -> str:
    """Renders a time exactly, as `parse_period` reads it."""
    if (years := seconds // (365 * DAY_SECONDS)) and years_seconds(years) == seconds:
        return f"{years}y"
    return next(f"{seconds // size}{unit}" for unit, size in reversed(_SECONDS.items()) if seconds % size == 0)


def years_seconds(count: int) -> int:
    """Returns a span that is no shorter than so many years of the calendar, wherever their leap days fall."""
    return (365 * count + (count + 3) // 4) * DAY_SECONDS


def parse_span(since: str, until: str, now_unix_ms: int) -> dict[str, int]:
    """Returns `from_unix_ms` and `to_unix_ms` of times that `parse_time` reads, and 0 for an empty one.

    A day at the end counts whole. Raises InvalidArgument.
    """
    whole_day = DAY_MS if _DAY.fullmatch(until) else 0
    return {
        "from_unix_ms": parse_time(since, now_unix_ms) if since else 0,
        "to_unix_ms": parse_time(until, now_unix_ms) + whole_day if until else 0,
    }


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


def percent_down(share: float, digits: int) -> float:
    """Returns a share in percent, rounded down. So 100 means all, and a target is never met by rounding."""
    scale = 10.0**digits
    return math.floor(round(share * 100 * scale, 6)) / scale


def time_left(seconds: float) -> str:
    """Renders the time left as people read it: "62 days", "3 h 5 min", "expired"."""
    if seconds <= 0:
        return "expired"
    return f"{seconds / DAY_SECONDS:.0f} days" if seconds >= DAYS_FROM else format_duration(seconds)


def format_time(unix_ms: int) -> str:
    """Renders a time to the second: "2026-03-01 12:00:00Z"."""
    return f"{datetime.fromtimestamp(unix_ms // 1000, UTC):%Y-%m-%d %H:%M:%SZ}"


def format_instant(unix_ms: int) -> str:
    """Renders a time exactly and as one word, so that it can be given to `--at`: "2026-03-01T12:00:00.250Z"."""
    return f"{datetime.fromtimestamp(unix_ms // 1000, UTC):%Y-%m-%dT%H:%M:%S}.{unix_ms % 1000:03}Z"


def counted(number: int, what: str) -> str:
    """Renders "1 backup" or "2 backups"."""
    return f"{number} {what}" + ("" if number == 1 else "s")


def first_few(names: Iterable[object], most: int = 6) -> str:
    """Names the first `most` and counts the rest: "n1, n2, n3 and 4 more"."""
    every = [str(name) for name in names]
    more = len(every) - most
    return ", ".join(every[:most]) + (f" and {more:,} more" if more > 0 else "")


def natural(name: str) -> str:
    """Returns a key that sorts n2 before n10, wherever in the name the number stands."""
    return re.sub("[0-9]+", lambda number: number[0].zfill(20), name)

"""Converts between S3's date formats and Unix time. All dates are UTC.

Source: RFC 9110 section 5.6.7 (HTTP dates), ISO 8601, AWS SigV4 (basic format).
"""

from datetime import UTC, datetime
from email.utils import parsedate_to_datetime
from functools import lru_cache

_DAYS = ("Mon", "Tue", "Wed", "Thu", "Fri", "Sat", "Sun")
_MONTHS = ("Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec")
_EARLIEST_SECONDS = -62_135_596_800
_LATEST_SECONDS = 253_402_300_799


@lru_cache(maxsize=1_024)
def http_date(unix_seconds: int) -> str:
    """Formats an HTTP date, such as "Wed, 28 Oct 2009 22:32:00 GMT"."""
    utc = _to_datetime(unix_seconds)
    return (
        f"{_DAYS[utc.weekday()]}, {utc.day:02} {_MONTHS[utc.month - 1]} {utc.year:04} "
        f"{utc.hour:02}:{utc.minute:02}:{utc.second:02} GMT"
    )


def parse_http_date(text: str) -> int | None:
    """Parses an HTTP date into Unix seconds. Returns None if it is invalid.

    No error is raised, because a conditional header with an invalid date must be ignored (RFC 9110, 13.1.3).
    """
    try:
        parsed = parsedate_to_datetime(text)
        if parsed.tzinfo is None:
            parsed = parsed.replace(tzinfo=UTC)
        return int(parsed.timestamp())
    except ValueError, TypeError, IndexError, OverflowError:
        return None


def iso_date(unix_ms: int) -> str:
    """Formats a date for S3 XML, such as "2009-10-28T22:32:00.000Z"."""
    return f"{_format_iso_second(unix_ms // 1_000)}.{unix_ms % 1_000:03}Z"


@lru_cache(maxsize=1_024)
def _format_iso_second(unix_seconds: int) -> str:
    return _to_datetime(unix_seconds).isoformat().removesuffix("+00:00")


def parse_iso_date(text: str) -> int | None:
    """Parses an ISO 8601 date into Unix milliseconds. The fraction and offset are optional.

    Returns None if it is invalid, or outside the years 1 to 9999 in UTC.
    """
    try:
        parsed = datetime.fromisoformat(text.strip())
        return int(
            (parsed if parsed.tzinfo is not None else parsed.replace(tzinfo=UTC)).astimezone(UTC).timestamp() * 1_000
        )
    except ValueError, OverflowError:
        return None


@lru_cache(maxsize=256)
def parse_sigv4_date(text: str) -> int | None:
    """Parses a SigV4 date, such as "20091028T223200Z", into Unix seconds. Returns None if it is invalid."""
    if len(text) != 16 or text[8] != "T" or text[15] != "Z":
        return None
    digits = text[:8] + text[9:15]
    if not (digits.isascii() and digits.isdigit()):
        return None
    try:
        parsed = datetime(
            int(text[:4]),
            int(text[4:6]),
            int(text[6:8]),
            int(text[9:11]),
            int(text[11:13]),
            int(text[13:15]),
            tzinfo=UTC,
        )
    except ValueError:
        return None
    return int(parsed.timestamp())


def format_sigv4_date(unix_seconds: int) -> str:
    """Formats a SigV4 date, such as "20091028T223200Z"."""
    utc = _to_datetime(unix_seconds)
    return f"{utc.year:04}{utc.month:02}{utc.day:02}T{utc.hour:02}{utc.minute:02}{utc.second:02}Z"


def _to_datetime(unix_seconds: int) -> datetime:
    return datetime.fromtimestamp(min(max(unix_seconds, _EARLIEST_SECONDS), _LATEST_SECONDS), tz=UTC)

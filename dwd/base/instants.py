"""Parses user-entered times. docs/scripting.md#values-and-files gives the grammar."""

import re
from contextlib import suppress
from datetime import UTC, datetime

from dwd.base.errors import InvalidArgument
from dwd.base.quantities import parse_exact_seconds
from dwd.base.units import DAY_MS, UNIX_MS_MAX, format_instant

BAD_TIME = "units.time"
LATEST = "latest"
_DAY = re.compile(r"\d{4}-?\d\d-?\d\d")
_DAYS_AHEAD = {"yesterday": -1, "today": 0, "tomorrow": 1}
_RELATIVE = re.compile(r"(?:now ?)?([+-]) ?(.+)|(in) (.+)|(.+) ago", re.IGNORECASE)


def parse_time(text: str, now_unix_ms: int, *, ahead: bool = False, code: str = BAD_TIME) -> int:
    """Parses an ISO 8601 time, "yesterday" or "2h ago" into Unix milliseconds. The default time zone is UTC.

    A bare duration such as "2h" means that long ago, or that far in the future if `ahead` is set. Times up to the Unix
    epoch give 1, because 0 means "not set". Raises InvalidArgument with `code`.
    """
    with suppress(InvalidArgument):
        if (unix_ms := _parse_unix_ms(" ".join(text.split()), now_unix_ms, ahead=ahead)) <= UNIX_MS_MAX:
            return max(1, unix_ms)
    raise InvalidArgument(
        code, f"invalid time: {text[:40]!r}", hint="use a value like 2h, 7d, 2026-03-01 or 2026-03-01T22:00Z"
    )


def parse_span(since: str, until: str, now_unix_ms: int) -> dict[str, int]:
    """Parses a time range into `from_unix_ms` and `to_unix_ms`. An empty bound becomes 0.

    If `until` is a day, the range includes that whole day. Raises InvalidArgument.
    """
    end = until.strip().lower()
    whole_day = DAY_MS if _DAY.fullmatch(end) or end in _DAYS_AHEAD else 0
    return {
        "from_unix_ms": parse_time(since, now_unix_ms) if since else 0,
        "to_unix_ms": parse_time(until, now_unix_ms) + whole_day if until else 0,
    }


def parse_since(text: str, now_unix_ms: int, *, code: str = BAD_TIME) -> int:
    """Parses the start of a search like `parse_time`, but rejects future times, which would match nothing."""
    if (unix_ms := parse_time(text, now_unix_ms, code=code)) > now_unix_ms:
        hint = f"it is now {format_instant(now_unix_ms)}; a time without a time zone is UTC"
        raise InvalidArgument(code, f"{text[:40]!r} is in the future", hint=hint)
    return unix_ms


def normalize_restore_time(text: str, now_unix_ms: int) -> str:
    """Normalizes a restore time for storage in a job: empty, "latest", or ISO 8601 with a time zone.

    Raises InvalidArgument.
    """
    if text.lower() in {"", LATEST}:
        return text.lower()
    if _has_zone(text):
        return text
    text = re.sub(r"(:\d\d[.,]\d{3})\d+", r"\1", text)  # rounding up would restore later changes
    return format_instant(parse_time(text, now_unix_ms, code="restore.arguments"))


def explain_parsed_time(option: str, text: str, instant: str) -> str:
    """Returns a notice that `text` was interpreted as `instant`, or "" if `text` is unambiguous."""
    if text.lower() in {"", LATEST} or _has_zone(text):
        return ""
    notice, word = f"{option} {text!r} is interpreted as {instant}", text.strip().lower()
    is_date = _DAY.match(word) or word in _DAYS_AHEAD
    return f"{notice}: a time without a time zone is UTC, not local time" if is_date else notice


def _has_zone(text: str) -> bool:
    with suppress(ValueError):
        return datetime.fromisoformat(text).tzinfo is not None
    return False


def _parse_unix_ms(text: str, now_unix_ms: int, *, ahead: bool) -> int:
    word = text.lower()
    if word == "now":
        return now_unix_ms
    if word in _DAYS_AHEAD:
        return (now_unix_ms // DAY_MS + _DAYS_AHEAD[word]) * DAY_MS
    if re.fullmatch(r"@\d{1,12}(\.\d{1,9})?", word):
        return int(parse_exact_seconds(f"{word[1:]}s") * 1000)
    if not re.fullmatch(r"\d{9,}", word):  # Python would read some Unix times as a day and an hour
        with suppress(ValueError):
            moment = datetime.fromisoformat(re.sub(r" ?(UTC|GMT)$", "Z", text.upper()))
            return round(1000 * moment.replace(tzinfo=moment.tzinfo or UTC).timestamp())
    if match := _RELATIVE.fullmatch(text):
        ahead, text = match[1] == "+" or bool(match[3]), match[2] or match[4] or match[5]
    return now_unix_ms + (1 if ahead else -1) * int(parse_exact_seconds(text) * 1000)

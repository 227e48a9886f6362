"""Parses the sizes, rates and durations that people type. docs/scripting.md#values-and-files gives the grammar.

Never store or send the text as typed, so that a new spelling needs no gate. Pass on the parsed number, or
the result of `normalize_rate` or `normalize_duration`.
"""

import re
from fractions import Fraction
from functools import lru_cache

from dwd.base.errors import InvalidArgument
from dwd.base.numbers import NUMBER_MAX
from dwd.base.units import (
    DAY_SECONDS,
    HOUR_SECONDS,
    KIB,
    MINUTE_SECONDS,
    format_bytes,
    format_seconds,
    years_to_seconds,
)

DURATION_SECONDS_MAX = 10**9 * DAY_SECONDS
_CHARACTERS_MAX = 200
_NUMBER = r"(\d+(?:_\d+)*(?:\.\d+)?|\.\d+)"
_SIZE = re.compile(rf"{_NUMBER} ?(?:([kmgtpe])(i?))?(b|bytes?)?")
_PER_SECOND = re.compile(r" ?/ ?s(ec|econd)?$", re.IGNORECASE)
_BITS = re.compile(r"(?i:bits?)$|bps$")
_PART = re.compile(rf"{_NUMBER} ?([a-z]+) ?")
_ISO_DURATION = re.compile(r"p((?:[\d.]+[ywd])*)(?:t((?:[\d.]+[hms])+))?")
_YEAR_SECONDS = 365 * DAY_SECONDS + DAY_SECONDS // 4
UNIT_SECONDS = {
    word: Fraction(seconds)
    for words, seconds in (
        ("ms msec millisecond milliseconds", Fraction(1, 1000)),
        ("s sec secs second seconds", 1),
        ("m min mins minute minutes", MINUTE_SECONDS),
        ("h hr hrs hour hours", HOUR_SECONDS),
        ("d day days", DAY_SECONDS),
        ("w week weeks", 7 * DAY_SECONDS),
        ("y year years", _YEAR_SECONDS),
    )
    for word in words.split()
}


def parse_bytes(text: str) -> int:
    """Parses a size such as "4096", "1.5 TiB", "10G" (binary) or "10GB" (decimal). Raises InvalidArgument.

    The result is in bytes.
    """
    if text.isdecimal() and len(text) < len(str(NUMBER_MAX)):  # settings are stored so, and are read often
        return int(text)
    match = _SIZE.fullmatch(_normalize_text(text))
    if match is None:
        raise _size_error(f"invalid size: {text[:40]!r}")
    number, prefix, binary, unit = match.groups()
    base = 1000 if unit and not binary else KIB
    count = int(Fraction(number) * base ** ("kmgtpe".index(prefix) + 1 if prefix else 0))
    if count > NUMBER_MAX:
        raise _size_error(f"{text[:40]!r} is too large: a size must be below 8 EiB")
    if not count and Fraction(number):  # 0 often stands for no limit
        raise _size_error(f"{text[:40]!r} is less than a byte")
    return count


def format_exact_bytes(count: int) -> str:
    """Formats a size as people type it, such as "500GiB". `parse_bytes` returns the same number for it."""
    rounded = format_bytes(count).replace(" ", "")
    spellings = [rounded] if KIB <= count <= NUMBER_MAX // 2 and parse_bytes(rounded) == count else []
    for power, prefix in enumerate("KMGT", 1):
        units = {f"{prefix}iB": KIB**power, f"{prefix}B": 1000**power}
        spellings += [f"{count // size}{unit}" for unit, size in units.items() if count and not count % size]
    return min(spellings, key=len, default=str(count))


def parse_rate(text: str) -> int:
    """Parses a rate such as "50MiB", "50MiB/s", "400Mbit/s" or "400Mbps" into bytes per second.

    Raises InvalidArgument.
    """
    size, per_second = _PER_SECOND.subn("", text.strip())
    if per_second and size.endswith("b") and not size.endswith("ib"):
        raise _size_error(
            f"{text[:40]!r} is ambiguous: it may mean bits or bytes", "use a value like 50MB/s or 400Mbit/s"
        )
    size, bits = _BITS.subn("B", size)
    return -(-parse_bytes(size) // 8) if bits else parse_bytes(size.replace("Bps", "B"))


@lru_cache(maxsize=256)
def parse_duration(text: str) -> int:
    """Parses a duration such as "90s", "1h30m", "2 weeks" or "P1D" into whole seconds. Raises InvalidArgument."""
    seconds = parse_exact_seconds(text)
    if seconds.denominator != 1:
        raise _duration_error(f"{text[:40]!r} is not a whole number of seconds")
    return int(seconds)


def parse_exact_seconds(text: str) -> Fraction:
    """Like `parse_duration`, but keeps fractions of a second. Whole years include their leap days."""
    parts = _split_duration(text)
    seconds = Fraction(
        sum(
            years_to_seconds(int(count)) if unit == _YEAR_SECONDS and count.denominator == 1 else count * unit
            for unit, count in parts.items()
        )
    )
    if seconds > DURATION_SECONDS_MAX:
        raise _duration_error(f"{text[:40]!r} is too long")
    return seconds


def convert_to_unit(text: str, unit: str) -> str:
    """Converts a value to a bare number in `unit`: "2h" in "minutes" is "120", and "5%" in "percent" is "5".

    The text is returned unchanged if it is already a bare number, or if `unit` is not a time unit, "bytes" or
    "percent". Raises InvalidArgument.
    """
    if unit == "percent":
        return text.removesuffix("%").strip()
    if not (text.strip()[-1:].isalpha() and re.search(r"\d", text)):
        return text
    if unit == "bytes":
        return str(parse_bytes(text))
    if unit not in UNIT_SECONDS:
        return text
    parts, size = _split_duration(text), UNIT_SECONDS[unit]
    number = parts[size] if parts.keys() == {size} else parse_exact_seconds(text) / size
    return str(number if number.denominator == 1 else float(number))


def normalize_rate(text: str) -> str:
    """Rewrites a rate, if necessary, so that every release can parse it. Raises InvalidArgument."""
    count = parse_rate(text)
    return text if re.fullmatch(r"\d+(\.\d+)? *(([kmgt]i?)?b)?", text, re.IGNORECASE) else str(count)


def normalize_duration(text: str) -> str:
    """Rewrites a duration, if necessary, so that every release can parse it. Raises InvalidArgument."""
    return text if re.fullmatch(r"\d{1,9}[smhd]", text) else format_seconds(parse_duration(text))


def _split_duration(text: str) -> dict[Fraction, Fraction]:
    """Splits a duration into a count per unit, keyed by the unit's length in seconds."""
    folded = _normalize_text(text)
    if folded == "0":
        return {}
    if iso := _ISO_DURATION.fullmatch(folded):
        folded = "".join(iso.groups(""))
    matches = _PART.findall(folded)
    parts = {UNIT_SECONDS[unit]: Fraction(count) for count, unit in matches if unit in UNIT_SECONDS}
    if not parts or len(parts) != len(matches) or _PART.sub("", folded):
        raise _duration_error(f"invalid duration: {text[:40]!r}")
    may_be_months = any(unit == "m" for _, unit in matches) and ("M" in text or UNIT_SECONDS["y"] in parts)
    if may_be_months and not iso and parts.keys().isdisjoint({UNIT_SECONDS["s"], UNIT_SECONDS["h"]}):
        raise _duration_error(
            f"{text[:40]!r} is ambiguous: it may mean minutes or months",
            "write minutes like 6min, and months like 180d",
        )
    return parts


def _normalize_text(text: str) -> str:
    return " ".join(text.lower().split()) if len(text) <= _CHARACTERS_MAX else ""


def _size_error(message: str, hint: str = "use a value like 512KiB, 64MiB or 1GiB") -> InvalidArgument:
    return InvalidArgument("size.malformed", message, hint=hint)


def _duration_error(message: str, hint: str = "use a value like 30s, 10m, 1h or 1d") -> InvalidArgument:
    return InvalidArgument("units.duration", message, hint=hint)

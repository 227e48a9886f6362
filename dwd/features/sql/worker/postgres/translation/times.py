"""Translates PostgreSQL's date, time and time zone functions into DuckDB expressions with the same results."""

import re
from collections.abc import Mapping
from typing import LiteralString

from dwd.features.sql.guard.checked import Node
from dwd.features.sql.guard.tree import function_name
from dwd.features.sql.worker.postgres.translation.context import Context, Rules, as_kind, unsupported_error
from dwd.features.sql.worker.syntax.expressions import call, cast, constant, fill

_OFFSET = re.compile(r"(?:UTC|GMT)?([+-]?)(\d\d?)(?::(\d\d))?")
_HOURS_EAST = {"WET": 0, "BST": 1, "CET": 1, "CEST": 2, "EET": 2, "EEST": 3, "MSK": 3, "JST": 9, "HST": -10}
_HOURS_EAST |= {"EST": -5, "EDT": -4, "CST": -6, "CDT": -5, "MST": -7, "MDT": -6, "PST": -8, "PDT": -7}
_FULL_NAME: LiteralString = """CASE WHEN NOT regexp_matches($1, '(?i)/|^(UTC|GMT)$')
    THEN error('a computed time zone needs a full name, such as Europe/Berlin') ELSE $1 END"""
_EPOCH: LiteralString = """CASE WHEN isinf($1) THEN '#range: an infinite time has no epoch'::BIGINT
    ELSE epoch_us($1) END * 0.000001"""
_NUMBERS = {"YYYY": "%Y", "IYYY": "%G", "YY": "%y", "MM": "%m", "DDD": "%j", "DD": "%d", "IW": "%V", "ID": "%u"}
_NUMBERS |= {"HH24": "%H", "HH12": "%I", "HH": "%I", "MI": "%M", "SS": "%S", "MS": "%g", "US": "%f"}
_CODES = _NUMBERS | {"MONTH": "%B", "MON": "%b", "DAY": "%A", "DY": "%a", "AM": "%p", "PM": "%p"}
_COMPUTED: Mapping[str, LiteralString] = {"Q": "quarter($1)::VARCHAR", "D": "(dayofweek($1) + 1)::VARCHAR"}
_FIELD = re.compile(
    rf'(FM)?(?!SSSS|IDDD|YYY(?!Y))({"|".join([*_CODES, *_COMPUTED])})|"([^"\\]*)"|([^a-z"\\]+|T(?![HZM])|Z)|.',
    re.IGNORECASE | re.ASCII,
)


def _translate_date_part(context: Context, field: Node, value: Node) -> Node | None:
    """Translates extract() and date_part().

    Seconds keep their fraction. The result is never treated as an integer, so dividing it is not an integer division.
    """
    name, is_extract = (context.constant_text(field) or "").lower(), context.first_word(context.node) == "extract"
    if "identifier" in field or not name:  # the type must not depend on the value
        template: LiteralString = """CASE WHEN lower($1) IN ('s', 'sec', 'second', 'seconds') THEN microsecond($2) / 1e6
            WHEN lower($1) IN ('ms', 'millisecond', 'milliseconds') THEN microsecond($2) / 1e3
            ELSE date_part($1::VARCHAR, $2) END"""
        return None if context.kind(field) == "array" else fill(template, field, value)
    if re.fullmatch("s|sec(ond)?s?", name):
        return fill("microsecond($1) * 0.000001" if is_extract else "microsecond($1) / 1e6", value)
    if re.fullmatch("ms|(m|milli)sec(ond)?s?", name):
        return fill("microsecond($1) * 0.001" if is_extract else "microsecond($1) / 1e3", value)
    if name == "epoch" and is_extract:
        kind = context.kind(value)
        seconds = fill(_EPOCH, value) if kind.startswith(("timestamp", "date")) else context.node
        return cast(seconds, "DECIMAL(18,0)" if kind == "date" else "DECIMAL(18,6)")
    if name in {"epoch", "julian"}:
        return as_kind("numeric", context.node) if is_extract else None
    return as_kind("decimal" if is_extract else "float", context.node)


def _translate_date_trunc(context: Context, field: Node, value: Node, zone: Node | None = None) -> Node:
    if zone:
        local = _convert_zone(context, zone, cast(value, "TIMESTAMPTZ"))
        return _convert_zone(context, zone, _translate_date_trunc(context, field, local))
    value = cast_date_to_timestamptz(context, value)
    if (context.constant_text(field) or "").lower().startswith(("cent", "millen")) and context.kind(
        value
    ) != "interval":
        return fill("date_trunc($1, $2 - to_years(1)) + to_years(1)", field, value)
    return call("date_trunc", field, value, like=context.node)


def cast_date_to_timestamptz(context: Context, value: Node) -> Node:
    """Casts a date to timestamptz, as PostgreSQL does for functions that accept both timestamp types."""
    return cast(value, "TIMESTAMPTZ") if context.kind(value) == "date" else value


def parse_zone_offset_minutes(zone: str) -> int | None:
    """Returns a zone's fixed offset in minutes east of UTC, or None for a name such as Europe/Berlin.

    A numeric offset in `zone` counts westward, so UTC+2 gives -120. Abbreviations ignore daylight saving time.
    """
    name = zone.upper()
    if offset := _OFFSET.fullmatch(name):
        return (int(offset[2]) * 60 + int(offset[3] or 0)) * (1 if offset[1] == "-" else -1)
    if name in _HOURS_EAST:
        return _HOURS_EAST[name] * 60
    if re.fullmatch(r"(?!UTC|GMT)[A-Z]{3}|\w*[+-]\d.*", name):
        raise unsupported_error(f"the time zone {name[:40]!r}", "use a full name, such as Europe/Berlin")
    return None


def _convert_zone(context: Context, zone: Node, value: Node) -> Node:
    value = cast(value, "TIMESTAMPTZ") if context.is_untyped(value) else cast_date_to_timestamptz(context, value)
    if context.constant_text(zone) is None and context.kind(zone) == "text":
        zone = fill(_FULL_NAME, zone)
    if (east := parse_zone_offset_minutes(context.constant_text(zone) or "")) is None:
        return call("timezone", zone, value)
    minutes = east if context.kind(value) == "timestamptz" else -east
    return fill("timezone('UTC', $1) + $2::INTERVAL", value, context.make_string(f"{minutes} minutes", zone))


def _to_char(context: Context, value: Node, form: Node) -> Node:
    if not (text := context.required_text(form, "format")):
        return cast(constant(None), "VARCHAR")
    parts, moment = [], fill('"#moment"')
    for match in _FIELD.finditer(text):
        trimmed, written = match[1], match[2] or ""
        field = written.upper()
        if field in _COMPUTED:
            part = fill(_COMPUTED[field], moment)
        else:
            part = call("strftime", moment, context.make_string(_to_strftime(match), form))
        if field in _NUMBERS and trimmed and field not in {"MS", "US"}:
            part = fill("$1::INT::VARCHAR", part)
        elif field and field not in _NUMBERS and not written.istitle():
            part = call("upper" if written.isupper() else "lower", part)
        parts.append(fill("rpad($1, 9, ' ')", part) if field in {"MONTH", "DAY"} and not trimmed else part)
    template: LiteralString = """list_transform([$1::TIMESTAMP],
        lambda "#moment": CASE WHEN isfinite("#moment") THEN $2 END)[1]"""
    return fill(template, value, call("concat", *parts))


def _translate_datetime_parse(context: Context, value: Node, form: Node) -> Node:
    text = context.required_text(form, "format")
    codes = text and _FIELD.sub(_to_strftime, text)
    if codes and ("%Y" not in codes or re.search("%[GVu]", codes)):
        raise unsupported_error("reading a date without YYYY, or with ISO weeks,", "use strptime()")
    if codes and "%I" in codes and "%p" not in codes:  # PostgreSQL reads the hour 12 as midnight
        value, codes = fill("$1 || ' AM'", value), f"{codes} %p"
    target = "DATE" if function_name(context.node) == "to_date" else "TIMESTAMPTZ"
    return cast(call("strptime", value, context.make_string(codes, form)), target)


def _to_strftime(match: re.Match[str]) -> str:
    if plain := match[3] or match[4]:
        return plain.replace("%", "%%")
    if code := _CODES.get((match[2] or "").upper()):
        return code
    raise unsupported_error(f"the format {match.string[match.start() :][:20]!r}", "use strftime() or strptime()")


RULES: Rules = {
    "date_part(_, _)": _translate_date_part,
    "date_trunc(_, _, _?)": _translate_date_trunc,
    "timezone(_, _)": _convert_zone,
    "to_char(date|timestamp|timestamptz, _)": _to_char,
    "to_date to_timestamp(_, _)": _translate_datetime_parse,
}

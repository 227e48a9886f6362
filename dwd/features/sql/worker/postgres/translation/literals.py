"""Parses literals and text parameters into typed values by PostgreSQL's rules."""

import json
import re
from decimal import Decimal

from dwd.base.errors import DwError
from dwd.features.sql.core.errors import Failure
from dwd.features.sql.guard.checked import Node
from dwd.features.sql.postgres.core.parameters import BOOLEANS, parse_array
from dwd.features.sql.worker.coercion import DIGITS_MAX, NUMBER
from dwd.features.sql.worker.postgres.translation.context import Context, as_kind, kind_of
from dwd.features.sql.worker.postgres.translation.rounding import DIGITS
from dwd.features.sql.worker.postgres.translation.times import parse_zone_offset_minutes
from dwd.features.sql.worker.syntax.expressions import call, cast, constant, fill, literal_of, operands

_MONTH_FIRST = re.compile(r"\s*(\d\d?)[-/. ](\d\d?)[-/. ](\d{4}|\d\d)\b")
_ROUNDS_UP = re.compile(r":\d\d\.\d{6}[5-9]")
_HALF_DAY = re.compile(r"(?<![\d:])(0?\d|1[0-2])(:\d\d[:.\d]{0,12}) ?([aApP])[mM]\b")
_ZONE = re.compile(r"(:\d\d[:.\d]{0,12}) ([A-Za-z]{2,4}(?:[+-][\d:]++)?)$")
_DIFFERS = re.compile(
    rf"\\|^\s*+(?:[{{\[]|[+-]?\d*+[.eE][-+\deE]++\s*$|{_MONTH_FIRST.pattern})"
    rf"|{_ROUNDS_UP.pattern}|{_HALF_DAY.pattern}|{_ZONE.pattern}"
)
"""Matches the strings that PostgreSQL and DuckDB may parse differently.

Only for those strings does the target type need to be looked up.
"""
_BYTE_ESCAPE = re.compile(rb"\\(\\|[0-3][0-7]{2}|)")
_STRING_ESCAPE = re.compile(r"''|\\(?:[0-7]{1,3}|x[0-9a-fA-F]{1,2}|u[0-9a-fA-F]{4}|U[0-9a-fA-F]{8}|.)", re.DOTALL)
_CONTROLS = {"b": "\b", "f": "\f", "n": "\n", "r": "\r", "t": "\t"}
_EXACT_WITH_EXPONENT = re.compile(r"\d{1,22}|.{1,18}")
"""Matches numbers that are short enough to be held as DECIMALs.

Longer numbers become DOUBLEs, because their products would overflow a DECIMAL.
"""


def translate_literal(context: Context, node: Node) -> Node | None:
    """Translates numbers with an exponent or many digits, and Unicode escapes in E'...' strings."""
    if "e" in (number := (literal_of(node, "NUMERIC") or "").lower()) or len(number.strip("-")) > DIGITS_MAX + 1:
        if NUMBER.fullmatch(number) and _EXACT_WITH_EXPONENT.fullmatch(f"{Decimal(number):f}"):
            return parse_literal(context, number, "DECIMAL(38,0)", node)
        if abs(float(number)) in {0, float("inf")} and float(number.partition("e")[0]):
            raise Failure.OUT_OF_RANGE.error("a number is out of range", hint="use an exponent from -307 to 307")
        if len(number.partition("e")[0].replace(".", "").strip("-0")) > DIGITS:
            return as_kind("float", node)  # a "numeric" would be rounded like a quotient
        context.may_have_numerics = True
        return as_kind("numeric", node)
    if context.first_word(node) == "e" and "\\u" in (written := context.source_text(node)).lower():
        try:
            text = _STRING_ESCAPE.sub(_unescape, written[2:-1])
            return constant(text.encode("utf-16", "surrogatepass").decode("utf-16"))
        except ValueError, OverflowError:
            raise _invalid_literal_error("string", written) from None
    return None


def coerce_operands(context: Context, node: Node) -> None:
    """Parses a node's untyped string operands in place. Each gets the type that DuckDB would implicitly cast it to."""
    strings = [arg for arg in operands(node) if context.is_untyped(arg) and _DIFFERS.search(str(context.value(arg)))]
    if strings and node["class"] == "COMPARISON" and all(context.kind(arg) == "text" for arg in operands(node)):
        return
    for arg, target in zip(strings, context.implicit_casts(node, strings) if strings else (), strict=True):
        if kind_of(target) in {"int", "decimal", "bytea", "array", "date", "timestamp", "timestamptz"}:
            _coerce_in_place(context, arg, target)


def coerce_values(context: Context, table: Node) -> None:
    """Coerces the untyped strings in each column of VALUES to that column's type."""
    for column in zip(*table["values"], strict=False):
        for cell in filter(context.is_untyped, column) if any(map(context.is_jsonb, column)) else ():
            _coerce_in_place(context, cell, "JSONB")
        if not all(map(context.is_untyped, column)):
            coerce_operands(context, call("list_value", *column))


def _coerce_in_place(context: Context, node: Node, target: str) -> None:
    new = coerce_untyped(context, dict(node), target)
    node.clear()
    node.update(new)


def coerce_untyped(context: Context, node: Node, target: str) -> Node:
    """Gives an untyped string a type, and returns any other node as it is."""
    return (
        parse_literal(context, str(context.value(node)), target, node) if target and context.is_untyped(node) else node
    )


def parse_literal(context: Context, text: str, target: str, origin: Node) -> Node:
    """Parses `text` into a node of DuckDB's type `target`. A decimal gets the scale that it needs."""
    kind = kind_of(target)
    try:
        if kind == "array" and text.lstrip().startswith("{"):
            return build_typed_array(context, parse_array(text, len(text)), target.rpartition("[")[0], origin)
        if kind == "bytea":
            return call("unhex", context.make_string(_parse_bytea(text).hex(), origin))
        if kind == "jsonb":
            document = json.loads(text, parse_float=Decimal, parse_int=Decimal, parse_constant=int)
            return as_kind(kind, cast(context.make_string(_format_jsonb(document), origin), "JSON"))
        plain = _normalize(text, kind)
    except ValueError, ArithmeticError:
        raise _invalid_literal_error(kind, text) from None
    value = cast(context.make_string(plain, origin), _choose_decimal_type([plain]) if kind == "decimal" else target)
    return fill("$1 + to_microseconds(1)", value) if kind.startswith("time") and _ROUNDS_UP.search(text) else value


def build_typed_array(context: Context, texts: list[str | None], element: str, origin: Node) -> Node:
    kind = kind_of(element)
    if kind in {"bytea", "jsonb"}:
        items = (constant(None) if text is None else parse_literal(context, text, element, origin) for text in texts)
        return cast(call("list_value", *items), "BLOB[]" if kind == "bytea" else "JSON[]")
    plain = [text and _normalize(text, kind) for text in texts]
    node = context.make_parameter(tuple(plain)) if "identifier" in origin else call("list_value", *map(constant, plain))
    if kind == "text" and any(plain):
        return node  # without a cast, system tables can push it down
    return cast(node, f"{_choose_decimal_type(plain) if kind == 'decimal' else element}[]")


def _normalize(text: str, kind: str) -> str:
    """Rewrites a literal so that DuckDB parses the same value as PostgreSQL."""
    if kind == "int" and NUMBER.fullmatch(text) and not set(text).isdisjoint(".eE"):
        raise _invalid_literal_error("integer", text)
    if kind == "decimal":
        if not NUMBER.fullmatch(text):
            raise _invalid_literal_error("finite number", text)
        return f"{Decimal(text):f}"
    if kind == "bool":
        return str(BOOLEANS.get(text.strip().lower(), text))
    if kind == "interval":
        return re.sub(r"\+\s*", "", re.sub(r"-\s+", "-", text))
    return _normalize_datetime(text) if kind in {"date", "time", "timestamp", "timestamptz"} else text


def _normalize_datetime(text: str) -> str:
    if match := _MONTH_FIRST.match(text):
        month, day, year = match.groups()
        century = "" if len(year) == 4 else "20" if year < "70" else "19"
        text = f"{century}{year}-{month}-{day}{text[match.end() :]}"
    text = _HALF_DAY.sub(lambda clock: f"{int(clock[1]) % 12 + 12 * (clock[3] in 'pP'):02}{clock[2]}", text)
    text = re.sub(r"^(\S++)(.*) BC$", r"\1 (BC)\2", text)
    if (zone := _ZONE.search(text)) and (east := parse_zone_offset_minutes(zone[2])) is not None:
        hours, minutes = divmod(abs(east), 60)
        seconds = "" if zone[1].count(":") > 1 else ":00"
        text = f"{text[: zone.end(1)]}{seconds}{'-' if east < 0 else '+'}{hours:02}:{minutes:02}"
    return re.sub(r"^(\d{4})(\d\d)(\d\d)$", r"\1-\2-\3", text)


def _choose_decimal_type(texts: list[str | None]) -> str:
    parts = [(part or "0").lstrip("-").partition(".") for part in (*texts, "0")]
    whole, scale = max(len(part[0]) for part in parts), max(len(part[2]) for part in parts)
    if whole + scale > DIGITS_MAX:
        raise Failure.OUT_OF_RANGE.error(f"a numeric has more than {DIGITS_MAX} digits", hint="cast it to float8")
    return f"DECIMAL({whole + scale},{scale})"


def _parse_bytea(text: str) -> bytes:
    if text.startswith("\\x"):
        return bytes.fromhex(text.replace("\\x", ""))  # DuckDB repeats the prefix for each byte
    return _BYTE_ESCAPE.sub(lambda match: b"\\" if match[1] == b"\\" else bytes([int(match[1], 8)]), text.encode())


def _format_jsonb(value: object) -> str:
    if isinstance(value, dict):
        keys = sorted(value, key=lambda key: (len(key.encode()), key))
        return "{" + ", ".join(f"{_format_jsonb(key)}: {_format_jsonb(value[key])}" for key in keys) + "}"
    if isinstance(value, list):
        return "[" + ", ".join(map(_format_jsonb, value)) + "]"
    if isinstance(value, Decimal):
        return _normalize(str(value), "decimal")
    return json.dumps(value, ensure_ascii=False).encode().decode()  # half a surrogate pair is an error


def _unescape(match: re.Match[str]) -> str:
    escape = match[0][1:]
    if escape[0] in "01234567":
        return bytes([int(escape, 8)]).decode()
    if escape[0] == "x" and escape[1:]:
        return bytes([int(escape[1:], 16)]).decode()
    return chr(int(escape[1:], 16)) if escape[0] in "uU" else _CONTROLS.get(escape, escape)


def _invalid_literal_error(kind: str, text: str) -> DwError:
    hint = "check the value, or cast it to the type that you mean"
    return Failure.CONVERSION.error(f"{text[:80]!r} is not a valid {kind}", hint=hint)

"""Decodes the parameters of a PostgreSQL Bind message into Python values.

A value that Python cannot hold exactly, such as an interval with months, stays text. The query worker casts it later.
The binary forms of numerics and arrays are, with each field's size in bytes:

    binary numeric   [2 count][2 weight][2 sign][2 scale] count x [2 digit of base 10,000]
    binary array     [4 dimensions][4 has NULL][4 element's oid] dimensions x [4 length][4 lower bound], then values

Source: PostgreSQL manual, "Data Types" for the text forms; the send functions of each type for the binary ones.
"""

import datetime as dt
import re
import struct
from collections.abc import Callable, Mapping, Sequence
from decimal import Decimal

from dwd.base.errors import DwError
from dwd.base.units import KIB, counted, format_bytes
from dwd.features.sql.core.errors import Failure
from dwd.features.sql.core.statements import Value
from dwd.features.sql.core.typed_values import parse_float
from dwd.features.sql.postgres.core.frontend import Bind, Cursor, decode_utf8, expand_formats, protocol_error
from dwd.features.sql.postgres.core.types import BY_OID, NUMERIC_NEGATIVE, TEXT, PgType

ELEMENTS_MAX, ARRAY_BYTES_MAX = 5_000, 256 * KIB
"""The most array elements and array bytes in one Bind message, across all parameters.

They are limited because arrays are parsed on the event loop.
"""
NUMBER_CHARACTERS_MAX = 400
BOOLEANS = {
    **dict.fromkeys(("t", "true", "y", "yes", "on", "1"), True),
    **dict.fromkeys(("f", "false", "n", "no", "off", "0"), False),
}

_EPOCH = dt.datetime(2000, 1, 1, tzinfo=dt.UTC)
_NUMERIC_HEAD = struct.Struct("!HhHH")
_NOT_NUMBERS = {0xC000: "NaN", 0xD000: "Infinity", 0xF000: "-Infinity"}
_ELEMENT = re.compile(r'\s*+(?:"((?>[^"\\]++|\\.)*+)"\s*+|([^,"{}\\]++))(,|\Z)', re.DOTALL)


def decode_parameters(bind: Bind, oids: Sequence[int]) -> dict[str, Value]:
    """Decodes the parameters, keyed by number. Raises InvalidArgument, which never includes a value."""
    if len(bind.values) < len(oids):
        raise protocol_error(
            f"Bind supplies {counted(len(bind.values), 'parameter')}, but the statement requires {len(oids)}"
        )
    values: dict[str, Value] = {}
    room, array_bytes = ELEMENTS_MAX, 0
    for index, (raw, binary) in enumerate(
        zip(bind.values, expand_formats(bind.binary_values, len(bind.values)), strict=True)
    ):
        oid = oids[index] if index < len(oids) else 0
        if binary and oid and oid not in BY_OID and raw is not None:
            raise Failure.NOT_SUPPORTED.error(f"the type of ${index + 1} is not supported", hint="send it as text")
        kind = BY_OID.get(oid, TEXT)
        array_bytes += len(raw) if raw and kind.element else 0
        if array_bytes > ARRAY_BYTES_MAX:
            raise _array_limit_error()
        try:
            value = (
                None
                if raw is None
                else _decode_binary(raw, kind, room)
                if binary
                else _decode_text(decode_utf8(raw), kind, room)
            )
        except ValueError, KeyError, ArithmeticError, struct.error:
            hint = "check the value; arrays must be one-dimensional"
            raise Failure.CONVERSION.error(f"${index + 1} is not a valid {kind.spelled}", hint=hint) from None
        room -= len(value) if isinstance(value, tuple) else 0
        values[str(index + 1)] = value
    return values


def parse_array(text: str, room: int = ELEMENTS_MAX) -> list[str | None]:
    """Parses a one-dimensional array, such as {a,"b c",NULL}.

    Raises ValueError if it is malformed, and InvalidArgument if it has more than `room` elements.
    """
    text = text.strip()
    if not (text.startswith("{") and text.endswith("}")):
        raise ValueError("an array must be enclosed in braces")
    inside, offset = text[1:-1].strip(), 0
    elements: list[str | None] = []
    while inside:
        if (match := _ELEMENT.match(inside, offset)) is None:
            raise ValueError("invalid array element")
        if len(elements) == room:
            raise _array_limit_error()
        quoted, bare, comma = match.groups()
        if quoted is not None:
            elements.append("\\".join(piece.replace("\\", "") for piece in quoted.split("\\\\")))
        else:
            elements.append(None if bare.strip().upper() == "NULL" else bare.strip())
        if not comma:
            break
        offset = match.end()
    return elements


def _decode_text(text: str, kind: PgType, room: int) -> Value:
    if kind.element is not None:
        return tuple(None if item is None else _decode_text(item, kind.element, 0) for item in parse_array(text, room))
    if kind.category == "N" and len(text) > NUMBER_CHARACTERS_MAX:
        raise ValueError("the number is too long")
    return _FROM_TEXT.get(kind.name, str)(text)


def _decode_binary(raw: bytes, kind: PgType, room: int) -> Value:
    if kind.element is None:
        if kind.name not in _FROM_BINARY:
            return decode_utf8(raw)
        if kind.size > 0 and len(raw) != kind.size:
            raise ValueError("the value has the wrong size")
        return _FROM_BINARY[kind.name](raw)
    cursor = Cursor(raw)
    dimensions, _, _ = cursor.read_number(), cursor.read_number(), cursor.read_number()
    if dimensions not in {0, 1}:
        raise ValueError("the array has several dimensions")
    count, _ = (cursor.read_number(), cursor.read_number()) if dimensions else (0, 0)
    if count > room:
        raise _array_limit_error()
    elements = [cursor.read_value() for _ in range(count)]
    cursor.end()
    return tuple(None if item is None else _decode_binary(item, kind.element, 0) for item in elements)


def _array_limit_error() -> DwError:
    hint = "store a long list as an object and join with it using read()"
    most = f"{ELEMENTS_MAX} elements and {format_bytes(ARRAY_BYTES_MAX)}"
    return Failure.TOO_LONG.error(f"the arrays of one query can contain at most {most}", hint=hint)


def _decode_bytea(text: str) -> bytes:
    if text.startswith("\\x"):
        return bytes.fromhex(text[2:])
    if "\\" in text:
        raise ValueError("escapes are supported only in the hex format")
    return text.encode()


def _decode_numeric(raw: bytes) -> Decimal:
    count, weight, sign, scale = _NUMERIC_HEAD.unpack_from(raw)
    if sign in _NOT_NUMBERS:
        return Decimal(_NOT_NUMBERS[sign])
    if max(4 * count, 4 * abs(weight), scale) > NUMBER_CHARACTERS_MAX or sign not in {0, NUMERIC_NEGATIVE}:
        raise ValueError("the number is too long")
    digits = struct.unpack(f"!{count}H", raw[_NUMERIC_HEAD.size :])
    if max(digits, default=0) > 9_999:
        raise ValueError("a digit is too large")
    whole, shift = int("0" + "%04d" * count % digits), 4 * (weight + 1 - count) + scale
    scaled = whole * 10**shift if shift >= 0 else whole // 10**-shift
    return Decimal(f"{'-' if sign else ''}{scaled}E-{scale}")


def _decode_integer(raw: bytes) -> int:
    return int.from_bytes(raw, signed=True)


def _decode_date_or_timestamp(raw: bytes, unit: dt.timedelta, convert: Callable[[dt.datetime], Value]) -> Value:
    """Decodes a date or timestamp. The largest and smallest integers represent the infinities."""
    count, largest = _decode_integer(raw), (1 << 8 * len(raw) - 1) - 1
    if count in {largest, -largest - 1}:
        return "infinity" if count > 0 else "-infinity"
    return convert(_EPOCH + count * unit)


def _decode_time(raw: bytes) -> str:
    seconds, microseconds = divmod(int.from_bytes(raw), 1_000_000)
    return f"{seconds // 3_600:02}:{seconds // 60 % 60:02}:{seconds % 60:02}.{microseconds:06}"


def _decode_interval(raw: bytes) -> str:
    microseconds, days, months = struct.unpack("!qii", raw)
    return f"{months} months {days} days {microseconds} microseconds"


_FROM_TEXT: Mapping[str, Callable[[str], Value]] = {
    "bool": lambda text: BOOLEANS[text.strip().lower()],
    "bytea": _decode_bytea,
    **dict.fromkeys(("int2", "int4", "int8", "oid"), int),
    **dict.fromkeys(("float4", "float8"), parse_float),
    "numeric": Decimal,
}
_FROM_BINARY: Mapping[str, Callable[[bytes], Value]] = {
    "bool": any,
    "bytea": bytes,
    **dict.fromkeys(("int2", "int4", "int8"), _decode_integer),
    "oid": int.from_bytes,
    "float4": lambda raw: struct.unpack("!f", raw)[0],
    "float8": lambda raw: struct.unpack("!d", raw)[0],
    "numeric": _decode_numeric,
    "date": lambda raw: _decode_date_or_timestamp(raw, dt.date.resolution, dt.datetime.date),
    "time": _decode_time,
    "timestamp": lambda raw: _decode_date_or_timestamp(
        raw, dt.datetime.resolution, lambda moment: moment.replace(tzinfo=None)
    ),
    "timestamptz": lambda raw: _decode_date_or_timestamp(raw, dt.datetime.resolution, lambda moment: moment),
    "interval": _decode_interval,
    "uuid": bytes.hex,
    "jsonb": lambda raw: decode_utf8(raw[1:]),
}

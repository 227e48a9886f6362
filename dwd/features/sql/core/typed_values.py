"""Parses a query parameter from a type name and a string, which is how gRPC and REST send it."""

import base64
import datetime as dt
import math
from collections.abc import Callable, Mapping
from decimal import Decimal

from dwd.base.choices import match_spelling
from dwd.base.errors import InvalidArgument
from dwd.base.quantities import convert_to_unit
from dwd.features.sql.core.errors import Failure
from dwd.features.sql.core.statements import Value

LIST = "list"
NUMBER_CHARACTERS_MAX = 80
_BOOLEANS = {"true": True, "false": False}


def _check_number_length(text: str) -> str:
    if len(text) > NUMBER_CHARACTERS_MAX:
        raise ValueError
    return text


def parse_float(text: str) -> float:
    """Parses a float. Raises ValueError if it is invalid, or so large that `float` would return infinity."""
    number = float(text)
    if math.isinf(number) and "inf" not in text.lower():
        raise ValueError
    return number


def _parse_decimal(text: str) -> Decimal:
    number = Decimal(_check_number_length(text))
    if not number.is_finite() or abs(number.adjusted()) > NUMBER_CHARACTERS_MAX:
        raise ValueError
    return number


def _parse_interval(text: str) -> dt.timedelta:
    return dt.timedelta(seconds=float(convert_to_unit(_check_number_length(text), "seconds")))


_TYPES: Mapping[str, tuple[Callable[[str], Value], str]] = {
    "text": (str, "anything"),
    "int": (lambda text: int(_check_number_length(text)), "42"),
    "float": (lambda text: parse_float(_check_number_length(text)), "2.5e3"),
    "decimal": (_parse_decimal, "19.99"),
    "bool": (lambda text: _BOOLEANS[match_spelling(text, _BOOLEANS)], "true or false"),
    "date": (dt.date.fromisoformat, "2026-03-01"),
    "time": (dt.time.fromisoformat, "22:15:00"),
    "timestamp": (dt.datetime.fromisoformat, "2026-03-01T22:15:00Z"),
    "interval": (_parse_interval, "7d, or 1.5 for seconds"),
    "blob": (lambda text: base64.b64decode(text, validate=True), "aGVsbG8=, which is base64"),
    "null": (lambda _: None, "nothing"),
}
"""Each type's parser and an example value."""
TYPES = tuple(_TYPES)


def parse_typed_value(name: str, kind: str, text: str) -> Value:
    """Parses `text` as the type `kind`.

    Raises InvalidArgument sql.invalid_parameter, which names the parameter but never shows its value.
    """
    if kind not in _TYPES:
        message = f"parameter {name[:64]!r} has an unknown type"
        raise Failure.INVALID_PARAMETER.error(message, hint=f"valid types: {', '.join(TYPES)}")
    read, example = _TYPES[kind]
    try:
        return read(text)
    except ValueError, KeyError, ArithmeticError, InvalidArgument:
        message = f"the value of parameter {name[:64]!r} is not a valid {kind}"
        raise Failure.INVALID_PARAMETER.error(message, hint=f"use a value like {example}") from None

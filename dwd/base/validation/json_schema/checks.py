"""Keywords that look at a value alone: its type, its size, its form.

Source: JSON Schema Validation 2020-12, section 6.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from fractions import Fraction
from typing import TypeGuard

from dwd.base.validation.json_read import Json
from dwd.base.validation.json_schema.validator import Check
from dwd.base.validation.json_schema.values import same

NUMBER = (int, float)
SHOWN_CHARACTERS_MAX = 100
CHARACTERS_A_STEP = 20
"""Of a value in the schema that another one is compared with."""


class Unfit(Exception):
    """The value of a keyword in a schema is not of the kind that it wants."""


def _is_number(value: Json) -> TypeGuard[float]:
    return isinstance(value, NUMBER) and not isinstance(value, bool)


_TYPES: Mapping[str, Callable[[Json], bool]] = {
    "null": lambda value: value is None,
    "boolean": lambda value: isinstance(value, bool),
    "object": lambda value: isinstance(value, dict),
    "array": lambda value: isinstance(value, list),
    "string": lambda value: isinstance(value, str),
    "number": _is_number,
    "integer": lambda value: _is_number(value) and value == int(value),
}


def _type(given: Json) -> Check:
    names = given if isinstance(given, list) else [given]
    if not names or not all(isinstance(name, str) and name in _TYPES for name in names):
        raise Unfit(f"one of {', '.join(_TYPES)}, or a list of them")
    checks = [_TYPES[str(name)] for name in names]
    return Check("type", " or ".join(map(str, names)), object, lambda value: any(check(value) for check in checks))


def _enum(given: Json) -> Check:
    if not isinstance(given, list):
        raise Unfit("a list of values")
    single = frozenset((isinstance(one, bool), one) for one in given if not isinstance(one, list | dict))
    others: list[Json] = [one for one in given if isinstance(one, list | dict)]

    def holds(value: Json) -> bool:
        if isinstance(value, list | dict):
            return any(same(one, value) for one in others)
        return (isinstance(value, bool), value) in single

    return Check("enum", f"one of {_shown(given)}", object, holds, _steps_of(others))


def _const(given: Json) -> Check:
    return Check("const", f"the value {_shown(given)}", object, lambda value: same(given, value), _steps_of(given))


def _steps_of(given: Json) -> int:
    """What it costs at most to compare something with `given`."""
    return len(str(given)) // CHARACTERS_A_STEP


def _shown(given: Json) -> str:
    return str(given)[:SHOWN_CHARACTERS_MAX]


def _number(keyword: str, words: str, holds: Callable[[float, float], bool]) -> Callable[[Json], Check]:
    def read(given: Json) -> Check:
        if not _is_number(given):
            raise Unfit("a number")
        return Check(keyword, f"{words} {given}", NUMBER, lambda value: isinstance(value, bool) or holds(value, given))

    return read


def _multiple_of(given: Json) -> Check:
    if not _is_number(given) or given <= 0:
        raise Unfit("a number above 0")
    step = Fraction(str(given))
    return Check(
        "multipleOf",
        f"multiples of {given}",
        NUMBER,
        lambda value: isinstance(value, bool) or (Fraction(str(value)) / step).denominator == 1,
        steps=10,
    )


def _count(keyword: str, kind: type, words: str, *, at_most: bool) -> Callable[[Json], Check]:
    def read(given: Json) -> Check:
        limit = whole(given)
        if at_most:
            return Check(keyword, f"at most {limit} {words}", kind, lambda value: len(value) <= limit)
        return Check(keyword, f"at least {limit} {words}", kind, lambda value: len(value) >= limit)

    return read


def _required(given: Json) -> Check:
    names = texts(given)
    return Check(
        "required", f"objects with {', '.join(names)[:SHOWN_CHARACTERS_MAX]}", dict, _has_all(names), _steps_of(given)
    )


def _dependent_required(given: Json) -> Check:
    if not isinstance(given, dict):
        raise Unfit("an object whose values are lists of names")
    wanted = {name: _has_all(texts(names)) for name, names in given.items()}
    return Check(
        "dependentRequired",
        "objects that have all dependent properties",
        dict,
        lambda value: all(has_all(value) for name, has_all in wanted.items() if name in value),
        _steps_of(given),
    )


def _has_all(names: list[str]) -> Callable[[dict[str, Json]], bool]:
    wanted = frozenset(names)
    return lambda value: wanted <= value.keys()


def whole(given: Json) -> int:
    """Raises Unfit."""
    if not _is_number(given) or given != int(given) or given < 0:
        raise Unfit("a non-negative integer")
    return int(given)


def texts(given: Json) -> list[str]:
    """Raises Unfit."""
    if not isinstance(given, list) or not all(isinstance(one, str) for one in given):
        raise Unfit("a list of names")
    return [str(one) for one in given]


CHECKS: Mapping[str, Callable[[Json], Check]] = {
    "type": _type,
    "enum": _enum,
    "const": _const,
    "minimum": _number("minimum", "numbers from", lambda value, limit: value >= limit),
    "maximum": _number("maximum", "numbers up to", lambda value, limit: value <= limit),
    "exclusiveMinimum": _number("exclusiveMinimum", "numbers above", lambda value, limit: value > limit),
    "exclusiveMaximum": _number("exclusiveMaximum", "numbers below", lambda value, limit: value < limit),
    "multipleOf": _multiple_of,
    "minLength": _count("minLength", str, "characters", at_most=False),
    "maxLength": _count("maxLength", str, "characters", at_most=True),
    "minItems": _count("minItems", list, "items", at_most=False),
    "maxItems": _count("maxItems", list, "items", at_most=True),
    "minProperties": _count("minProperties", dict, "members", at_most=False),
    "maxProperties": _count("maxProperties", dict, "members", at_most=True),
    "required": _required,
    "dependentRequired": _dependent_required,
}

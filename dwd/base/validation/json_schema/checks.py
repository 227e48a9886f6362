"""Implements the JSON Schema keywords that have no subschemas. They check a value's type, size or range.

Source: JSON Schema Validation 2020-12, section 6.
"""

from collections.abc import Callable, Mapping
from fractions import Fraction
from typing import TypeGuard

from dwd.base.validation.json_read import Json
from dwd.base.validation.json_schema.validator import Check
from dwd.base.validation.json_schema.values import is_json_equal

NUMBER = (int, float)
SHOWN_CHARACTERS_MAX = 100
CHARACTERS_A_STEP = 20
"""The number of characters that can be compared in one validation step. It is used to estimate a check's cost."""


class Unfit(Exception):
    """A schema keyword has an invalid value. The message says what is expected."""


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


def _compile_type(spec: Json) -> Check:
    names = spec if isinstance(spec, list) else [spec]
    if not names or not all(isinstance(name, str) and name in _TYPES for name in names):
        raise Unfit(f"one of {', '.join(_TYPES)}, or a list of them")
    checks = [_TYPES[str(name)] for name in names]
    return Check("type", " or ".join(map(str, names)), object, lambda value: any(check(value) for check in checks))


def _compile_enum(spec: Json) -> Check:
    if not isinstance(spec, list):
        raise Unfit("a list of values")
    scalars = frozenset((isinstance(item, bool), item) for item in spec if not isinstance(item, list | dict))
    containers: list[Json] = [item for item in spec if isinstance(item, list | dict)]

    def is_listed(value: Json) -> bool:
        if isinstance(value, list | dict):
            return any(is_json_equal(item, value) for item in containers)
        return (isinstance(value, bool), value) in scalars

    return Check("enum", f"one of {_abbreviate(spec)}", object, is_listed, _estimate_steps(containers))


def _compile_const(spec: Json) -> Check:
    return Check(
        "const",
        f"the value {_abbreviate(spec)}",
        object,
        lambda value: is_json_equal(spec, value),
        _estimate_steps(spec),
    )


def _estimate_steps(value: Json) -> int:
    """Returns the maximum cost, in steps, of a comparison with the value."""
    return len(str(value)) // CHARACTERS_A_STEP


def _abbreviate(value: Json) -> str:
    return str(value)[:SHOWN_CHARACTERS_MAX]


def _define_bound(keyword: str, words: str, holds: Callable[[float, float], bool]) -> Callable[[Json], Check]:
    def compile_check(limit: Json) -> Check:
        if not _is_number(limit):
            raise Unfit("a number")
        return Check(keyword, f"{words} {limit}", NUMBER, lambda value: isinstance(value, bool) or holds(value, limit))

    return compile_check


def _compile_multiple_of(divisor: Json) -> Check:
    if not _is_number(divisor) or divisor <= 0:
        raise Unfit("a number above 0")
    step = Fraction(str(divisor))
    return Check(
        "multipleOf",
        f"multiples of {divisor}",
        NUMBER,
        lambda value: isinstance(value, bool) or (Fraction(str(value)) / step).denominator == 1,
        steps=10,
    )


def _define_size_limit(keyword: str, kind: type, words: str, *, at_most: bool) -> Callable[[Json], Check]:
    def compile_check(spec: Json) -> Check:
        limit = require_count(spec)
        if at_most:
            return Check(keyword, f"at most {limit} {words}", kind, lambda value: len(value) <= limit)
        return Check(keyword, f"at least {limit} {words}", kind, lambda value: len(value) >= limit)

    return compile_check


def _compile_required(spec: Json) -> Check:
    names = require_strings(spec)
    return Check(
        "required",
        f"objects with {', '.join(names)[:SHOWN_CHARACTERS_MAX]}",
        dict,
        _build_required_check(names),
        _estimate_steps(spec),
    )


def _compile_dependent_required(spec: Json) -> Check:
    if not isinstance(spec, dict):
        raise Unfit("an object whose values are lists of names")
    dependencies = {name: _build_required_check(require_strings(names)) for name, names in spec.items()}
    return Check(
        "dependentRequired",
        "objects that have all dependent properties",
        dict,
        lambda value: all(has_all(value) for name, has_all in dependencies.items() if name in value),
        _estimate_steps(spec),
    )


def _build_required_check(names: list[str]) -> Callable[[dict[str, Json]], bool]:
    wanted = frozenset(names)
    return lambda value: wanted <= value.keys()


def require_count(given: Json) -> int:
    """Returns the value as a non-negative integer, or raises Unfit."""
    if not _is_number(given) or given != int(given) or given < 0:
        raise Unfit("a non-negative integer")
    return int(given)


def require_strings(given: Json) -> list[str]:
    """Returns the value as a list of strings, or raises Unfit."""
    if not isinstance(given, list) or not all(isinstance(item, str) for item in given):
        raise Unfit("a list of names")
    return [str(item) for item in given]


CHECKS: Mapping[str, Callable[[Json], Check]] = {
    "type": _compile_type,
    "enum": _compile_enum,
    "const": _compile_const,
    "minimum": _define_bound("minimum", "numbers from", lambda value, limit: value >= limit),
    "maximum": _define_bound("maximum", "numbers up to", lambda value, limit: value <= limit),
    "exclusiveMinimum": _define_bound("exclusiveMinimum", "numbers above", lambda value, limit: value > limit),
    "exclusiveMaximum": _define_bound("exclusiveMaximum", "numbers below", lambda value, limit: value < limit),
    "multipleOf": _compile_multiple_of,
    "minLength": _define_size_limit("minLength", str, "characters", at_most=False),
    "maxLength": _define_size_limit("maxLength", str, "characters", at_most=True),
    "minItems": _define_size_limit("minItems", list, "items", at_most=False),
    "maxItems": _define_size_limit("maxItems", list, "items", at_most=True),
    "minProperties": _define_size_limit("minProperties", dict, "members", at_most=False),
    "maxProperties": _define_size_limit("maxProperties", dict, "members", at_most=True),
    "required": _compile_required,
    "dependentRequired": _compile_dependent_required,
}

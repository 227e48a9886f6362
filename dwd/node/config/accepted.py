"""Derives the rules for a setting's valid values from its declaration."""

from collections.abc import Iterator, Mapping
from enum import Enum
from pathlib import Path
from typing import get_args, get_origin

from pydantic.fields import FieldInfo

from dwd.base.units import format_bytes
from dwd.runtime.config.values import Address, Auto

_KINDS: Mapping[object, str] = {
    tuple: "a list of host:port (comma-separated in an environment variable)",
    bool: "true or false",
    int: "a whole number",
    float: "a number",
    Path: "a path",
    Address: "host:port",
}
_RULES_OF_ERRORS = {
    "greater_than": "range",
    "greater_than_equal": "range",
    "less_than_equal": "range",
    "string_pattern_mismatch": "pattern",
}


def find_violated_rule(field: FieldInfo, error_type: str) -> tuple[str, str]:
    """Returns the name of the rule that a pydantic error violates, and the values that the rule allows."""
    rules = tuple(list_field_rules(field))
    name = _RULES_OF_ERRORS.get(error_type, error_type)
    return next((rule for rule in rules if rule[0] == name), rules[0])


def describe_range(field: FieldInfo) -> str:
    """Describes a setting's bounds, such as "from 20 to 1000". Returns an empty string if it has none."""
    low = next((m.ge for m in field.metadata if getattr(m, "ge", None) is not None), None)
    high = next((m.le for m in field.metadata if getattr(m, "le", None) is not None), None)
    above = next((m.gt for m in field.metadata if getattr(m, "gt", None) is not None), None)
    if above is not None:
        return f"above {_format_bound(above, field)}" + (
            "" if high is None else f", up to {_format_bound(high, field)}"
        )
    if low is None:
        return "" if high is None else f"up to {_format_bound(high, field)}"
    return f"from {_format_bound(low, field)}" + ("" if high is None else f" to {_format_bound(high, field)}")


def is_automatic(field: FieldInfo) -> bool:
    return any(isinstance(constraint, Auto) for constraint in field.metadata)


def is_size(field: FieldInfo) -> bool:
    return any("_size" in repr(m) for m in field.metadata)


def _format_bound(bound: float, field: FieldInfo) -> str:
    if is_size(field):
        return format_bytes(int(bound))
    return f"{bound:g}" if isinstance(bound, float) else str(bound)


def list_field_rules(field: FieldInfo) -> Iterator[tuple[str, str]]:
    """Yields the name of each rule and what it allows, the rule about the type first."""
    kinds = (field.annotation, get_origin(field.annotation), *get_args(field.annotation))
    choices = next((kind for kind in kinds if isinstance(kind, type) and issubclass(kind, Enum)), None)
    if choices is not None:
        yield "choice", " or ".join(str(choice.value) for choice in choices)
    elif is_size(field):
        yield "size", "bytes, or a size like 64MiB"
    else:
        yield "type", next((words for kind, words in _KINDS.items() if kind in kinds), "a string")
    for constraint in field.metadata:
        for rule in getattr(constraint, "rules", ()):
            yield rule.name, rule.allowed
        if getattr(constraint, "pattern", None):
            yield "pattern", constraint.pattern
    if describe_range(field):
        yield "range", describe_range(field)

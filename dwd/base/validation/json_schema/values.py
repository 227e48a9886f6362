"""Compares values by JSON Schema's rules: 1 equals 1.0, but true does not equal 1."""

from collections.abc import Hashable

from dwd.base.validation.json_read import Json
from dwd.base.validation.json_schema.validator import Validator
from dwd.base.work import Work


def is_json_equal(one: Json, other: Json) -> bool:
    """Returns whether two values are equal, in time proportional to the smaller one."""
    if isinstance(one, bool) or isinstance(other, bool):
        return one is other
    if isinstance(one, list) and isinstance(other, list):
        return len(one) == len(other) and all(map(is_json_equal, one, other, strict=True))
    if isinstance(one, dict) and isinstance(other, dict):
        return one.keys() == other.keys() and all(is_json_equal(value, other[name]) for name, value in one.items())
    return one == other


def all_differ(validator: Validator, values: list[Json]) -> Work[bool]:
    """Returns whether all values are distinct."""
    numbers: dict[Hashable, int] = {}
    """Maps each distinct value to an ID. Arrays and objects are compared by the IDs of their elements."""
    seen: set[int] = set()
    for value in values:
        number = yield from _intern_value(validator, value, numbers)
        if number in seen:
            return False
        seen.add(number)
    return True


def _intern_value(validator: Validator, value: Json, numbers: dict[Hashable, int]) -> Work[int]:
    if validator.count_steps():
        yield
    key: Hashable
    if isinstance(value, list):
        items: list[int] = []
        for item in value:
            number = yield from _intern_value(validator, item, numbers)
            items.append(number)
        key = ("array", tuple(items))
    elif isinstance(value, dict):
        members: set[tuple[str, int]] = set()
        for name, member in value.items():
            number = yield from _intern_value(validator, member, numbers)
            members.add((name, number))
        key = ("object", frozenset(members))
    else:
        key = (isinstance(value, bool), value)
    return numbers.setdefault(key, len(numbers))

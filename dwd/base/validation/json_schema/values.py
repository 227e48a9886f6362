"""JSON values compared as JSON Schema does: 1 and 1.0 are one number, true and 1 are not the same."""

from __future__ import annotations

from collections.abc import Hashable

from dwd.base.validation.json_read import Json
from dwd.base.validation.json_schema.validator import Validator
from dwd.base.work import Work


def same(one: Json, other: Json) -> bool:
    """Takes no longer than the smaller of both has values."""
    if isinstance(one, bool) or isinstance(other, bool):
        return one is other
    if isinstance(one, list) and isinstance(other, list):
        return len(one) == len(other) and all(map(same, one, other))
    if isinstance(one, dict) and isinstance(other, dict):
        return one.keys() == other.keys() and all(same(value, other[name]) for name, value in one.items())
    return one == other


def all_differ(validator: Validator, values: list[Json]) -> Work[bool]:
    """Whether no two are the same."""
    numbers: dict[Hashable, int] = {}
    """By what a value is made of: equal values get one number, so that comparing goes no deeper than a level."""
    seen: set[int] = set()
    for value in values:
        number = yield from _numbered(validator, value, numbers)
        if number in seen:
            return False
        seen.add(number)
    return True


def _numbered(validator: Validator, value: Json, numbers: dict[Hashable, int]) -> Work[int]:
    if validator.step():
        yield
    made_of: Hashable
    if isinstance(value, list):
        items: list[int] = []
        for item in value:
            number = yield from _numbered(validator, item, numbers)
            items.append(number)
        made_of = ("array", tuple(items))
    elif isinstance(value, dict):
        members: set[tuple[str, int]] = set()
        for name, member in value.items():
            number = yield from _numbered(validator, member, numbers)
            members.add((name, number))
        made_of = ("object", frozenset(members))
    else:
        made_of = (isinstance(value, bool), value)
    return numbers.setdefault(made_of, len(numbers))

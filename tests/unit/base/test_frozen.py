"""`frozen` makes classes that behave like the standard library's frozen dataclasses."""

from __future__ import annotations

import copy
import gc
import weakref
from dataclasses import FrozenInstanceError, dataclass, field, replace
from itertools import product
from typing import Any

import pytest

from dwd.base.frozen import frozen

STANDARD = dataclass(frozen=True, slots=True, kw_only=True)


def plain(names: str, **members: object) -> Any:
    return type("Row", (), {"__annotations__": dict.fromkeys(names, int), **members})


@pytest.mark.parametrize("names", ["", "a", "ab", "abc"])
@pytest.mark.parametrize("options", [{}, {"repr": False}, {"compare": False}, {"hash": False}])
def test_values_print_compare_hash_and_copy_as_standard_ones_do(names: str, options: Any) -> None:
    def observed(declare: Any) -> object:
        kind = declare(plain(names, **{name: field(**options) for name in names[:1]}))
        rows = [kind(**dict(zip(names, values, strict=True))) for values in product((0, 1), repeat=len(names))]
        others = [*map(replace, rows), *map(copy.deepcopy, rows), declare(plain(names))(**dict.fromkeys(names, 0))]
        return [(repr(row), hash(row), [row == other for other in others]) for row in rows]

    assert observed(frozen) == observed(STANDARD)


def test_field_can_be_neither_set_nor_deleted() -> None:
    row = frozen(plain("a"))(a=1)
    with pytest.raises(FrozenInstanceError):
        row.a = 2
    with pytest.raises(FrozenInstanceError):
        del row.a


def test_methods_are_kept_when_the_class_defines_them() -> None:
    kind = frozen(plain("a", __repr__=lambda _: "masked", __eq__=lambda *_: True))
    assert (repr(kind(a=1)), kind(a=1), hash(kind(a=1))) == ("masked", kind(a=2), hash((1,)))


@pytest.mark.parametrize(("above", "below"), [(frozen, frozen), (frozen, STANDARD), (STANDARD, frozen)])
def test_subclass_compares_inherited_and_own_fields(above: Any, below: Any) -> None:
    kind = below(type("Child", (above(plain("a")),), {"__annotations__": {"b": int}}))
    assert kind(a=0, b=1) != kind(a=1, b=1) == kind(a=1, b=1) != kind(a=1, b=0)


def test_first_copy_of_the_class_is_freed() -> None:
    kind = plain("a")
    first, kind = weakref.ref(kind), frozen(kind)
    gc.collect()
    assert first() is None

"""Declares frozen dataclasses that are cheap to define (ADR 0070).

`dataclasses` compiles six methods for each class, and two of them keep a discarded copy of the class alive. A daemon
defines about a thousand such classes, so here they share the code of all methods but `__init__`.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import FrozenInstanceError, dataclass, field, fields
from operator import attrgetter
from reprlib import recursive_repr
from typing import Any, TypeVar, cast, dataclass_transform

T = TypeVar("T")


@dataclass_transform(frozen_default=True, kw_only_default=True, field_specifiers=(field,))
def frozen(kind: type[T]) -> type[T]:
    """Behaves like `dataclass(frozen=True, slots=True, kw_only=True)`. Methods that the class defines are kept."""
    made: Any = dataclass(frozen=True, slots=True, kw_only=True, repr=False, eq=False)(kind)
    compared = _values([one.name for one in fields(made) if one.compare])
    hashed = _values([one.name for one in fields(made) if (one.compare if one.hash is None else one.hash)])

    def equals(self: object, other: object) -> object:
        return compared(self) == compared(other) if other.__class__ is self.__class__ else NotImplemented

    for name, method in (("__eq__", equals), ("__hash__", lambda self: hash(hashed(self))), ("__repr__", _repr)):
        if vars(made).get(name) is None:
            setattr(made, name, method)
    made.__setattr__ = made.__delattr__ = _refuse_change
    if "__weakref__" in vars(made):  # early releases of 3.11 leave this reference to the discarded copy
        del made.__weakref__
    return cast("type[T]", made)


def _values(names: list[str]) -> Callable[[object], tuple[object, ...]]:
    """Returns a function that reads these attributes. `attrgetter` gives a tuple only for two or more."""
    match names:
        case []:
            return lambda _: ()
        case [name]:
            return lambda value: (getattr(value, name),)
        case _:
            return attrgetter(*names)


@recursive_repr()
def _repr(self: Any) -> str:
    shown = ", ".join(f"{one.name}={getattr(self, one.name)!r}" for one in fields(self) if one.repr)
    return f"{type(self).__qualname__}({shown})"


def _refuse_change(_self: object, name: str, _value: object = None) -> None:
    raise FrozenInstanceError(f"cannot change field {name!r}")

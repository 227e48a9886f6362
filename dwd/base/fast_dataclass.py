"""Declares dataclasses that are cheap to build, for values that every request creates.

A frozen dataclass sets each field by a call, which makes it twice as slow to build. These values are frozen only for
the type checker, which refuses every assignment to them.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TypeVar, dataclass_transform

T = TypeVar("T")


@dataclass_transform(frozen_default=True, kw_only_default=True, field_specifiers=(field,))
def fast_dataclass(kind: type[T]) -> type[T]:
    """Makes a dataclass with slots that is built by keywords, and compared and hashed by its fields."""
    return dataclass(slots=True, kw_only=True, unsafe_hash=True)(kind)

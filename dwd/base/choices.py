"""Reads a word that must be one of a few."""

from __future__ import annotations

from collections.abc import Collection
from enum import StrEnum
from typing import TypeVar

from dwd.base.errors import InvalidArgument

Choice = TypeVar("Choice", bound=StrEnum)


def parse_choice(choices: type[Choice], text: str, what: str, code: str, *, unsaid: Collection[str] = ()) -> Choice:
    """Raises InvalidArgument with that code. Its hint names the choices, but for those that are `unsaid`."""
    try:
        return choices(text)
    except ValueError:
        hint = f"say {', '.join(one for one in choices if one not in unsaid)}"
        raise InvalidArgument(code, f"there is no {what} {text[:40]!r}", hint=hint) from None

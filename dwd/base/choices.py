"""Parses enum values and booleans, ignoring case."""

from collections.abc import Collection, Iterable
from enum import StrEnum

from dwd.base.errors import InvalidArgument

_BOOLEANS = dict.fromkeys(("true", "yes", "on", "enabled", "t", "y", "1"), True)
_BOOLEANS |= dict.fromkeys(("false", "no", "off", "disabled", "f", "n", "0"), False)


def parse_choice[Choice: StrEnum](
    choices: type[Choice], text: str, what: str, code: str, *, unsaid: Collection[str] = ()
) -> Choice:
    """Returns the matching member, or raises InvalidArgument with `code`. The hint omits the choices in `unsaid`."""
    try:
        return choices(match_spelling(text, choices))
    except ValueError:
        hint = f"use one of: {', '.join(choice for choice in choices if choice not in unsaid)}"
        raise InvalidArgument(code, f"unknown {what} {text[:40]!r}", hint=hint) from None


def parse_boolean(text: str) -> bool | None:
    """Parses a word such as "yes" or "off" as a boolean. Returns None for unrecognized text."""
    return _BOOLEANS.get(text.strip().lower())


def match_spelling(text: str, words: Iterable[str]) -> str:
    """Returns the matching word, or the text unchanged. "True" matches "on", and "KEY_USE" matches "key-use"."""
    normalized = _normalize(text)
    matches = [word for word in words if _normalize(word) == normalized]
    return str(matches[0]) if len(matches) == 1 else text


def _normalize(text: str) -> str | bool:
    word = text.strip().lower().replace("_", "-")
    return _BOOLEANS.get(word, word)

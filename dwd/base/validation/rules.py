"""Rules that a text from outside has to keep. Each has a name, says what it allows, and judges.

Invariant: a judgement takes time in proportion to the text, whatever the text is.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping

from dwd.base.frozen import frozen


def _no_facts(_: str) -> Mapping[str, int]:
    return {}


@frozen
class Rule:
    """`name` is one of few and labels metrics. `allowed` is what a refusal tells people: "3 to 63 characters"."""

    name: str
    allowed: str
    holds: Callable[[str], bool]
    facts: Callable[[str], Mapping[str, int]] = _no_facts
    """Figures about a refused text that its refusal carries."""


def length(at_least: int, at_most: int) -> Rule:
    """Counts characters."""
    return Rule(
        name="length",
        allowed=f"{at_least} to {at_most:,} characters" if at_least else f"at most {at_most:,} characters",
        holds=lambda text: at_least <= len(text) <= at_most,
    )


def utf8_bytes(at_most: int) -> Rule:
    """Counts bytes of UTF-8. To stand behind UTF8: it judges nothing that cannot be encoded."""
    return Rule(
        name="length",
        allowed=f"at most {at_most:,} bytes of UTF-8",
        holds=lambda text: len(text) * 4 <= at_most or len(text.encode()) <= at_most,
        facts=lambda text: {"size": len(text.encode()), "max_size_allowed": at_most},
    )


def form(allowed: str, pattern: str) -> Rule:
    """The whole text matches `pattern`, which must be one that never goes back."""
    matches = re.compile(pattern).fullmatch
    return Rule(name="characters", allowed=allowed, holds=lambda text: matches(text) is not None)


def _is_utf8(text: str) -> bool:
    if text.isascii():
        return True
    try:
        text.encode()
    except UnicodeEncodeError:
        return False
    return True


UTF8 = Rule(name="encoding", allowed="valid UTF-8", holds=_is_utf8)
"""Refuses what was no UTF-8 when it was decoded: overlong forms, halves of surrogate pairs, cut characters."""
NO_NUL = Rule(name="characters", allowed="no NUL characters", holds=lambda text: "\0" not in text)
NO_CONTROLS = form("no control characters", r"[^\x00-\x1f\x7f]*+")
"""Refuses what ends a header, a line of a log or a name in C before its writer meant it to."""
ONE_LINE = form("no control characters except tabs", r"[^\x00-\x08\x0a-\x1f\x7f]*+")
"""What can be sent as the value of a header and is one still."""

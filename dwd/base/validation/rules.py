"""Validation rules for untrusted strings. Each has a name, a description and a predicate.

Invariant: every rule runs in linear time, whatever the input.
"""

import re
from collections.abc import Callable, Mapping

from dwd.base.frozen import frozen


def _no_error_fields(_: str) -> Mapping[str, int]:
    return {}


@frozen
class Rule:
    """A validation rule for strings. `holds` returns whether a string is valid.

    `name` is used as a metric label, so there must be few distinct names. `allowed` describes valid input in error
    messages, such as "3 to 63 characters".
    """

    name: str
    allowed: str
    holds: Callable[[str], bool]
    facts: Callable[[str], Mapping[str, int]] = _no_error_fields
    """Returns numeric details about a rejected string, for its error."""


def length_rule(at_least: int, at_most: int) -> Rule:
    """Returns a rule that limits the length in characters."""
    return Rule(
        name="length",
        allowed=f"{at_least} to {at_most:,} characters" if at_least else f"at most {at_most:,} characters",
        holds=lambda text: at_least <= len(text) <= at_most,
    )


def byte_length_rule(at_most: int) -> Rule:
    """Returns a rule that limits the length in UTF-8 bytes.

    This rule cannot check text that fails to encode, so list it after the `UTF8` rule.
    """
    return Rule(
        name="length",
        allowed=f"at most {at_most:,} bytes of UTF-8",
        holds=lambda text: len(text) * 4 <= at_most or len(text.encode()) <= at_most,
        facts=lambda text: {"size": len(text.encode()), "max_size_allowed": at_most},
    )


def pattern_rule(allowed: str, pattern: str) -> Rule:
    """Returns a rule that requires a full match of `pattern`, which must not backtrack."""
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
"""Rejects text decoded from invalid UTF-8: overlong forms, lone surrogates and truncated characters."""
NO_NUL = Rule(name="characters", allowed="no NUL characters", holds=lambda text: "\0" not in text)
NO_CONTROLS = pattern_rule("no control characters", r"[^\x00-\x1f\x7f]*+")
"""Rejects characters that could end a header, a log line or a C string early."""
ONE_LINE = pattern_rule("no control characters except tabs", r"[^\x00-\x08\x0a-\x1f\x7f]*+")
"""Accepts text that is safe as a single header value."""

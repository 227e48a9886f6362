"""Defines label matchers, with which channels and silences select alerts."""

import re
from collections.abc import Iterable, Mapping

from dwd.base.errors import InvalidArgument
from dwd.base.frozen import frozen

MATCHERS_MAX = 16
_FORM = re.compile(r"([a-zA-Z_][a-zA-Z0-9_]{0,63})(=~|!~|!=|=)([^\x00-\x1f\x7f]{0,256})")
_REGULAR = re.compile(r"\.[*+]|\||^\^|\$$")
"""Detects regular expressions, which users of Prometheus or `dwctl metrics` may write after "=~"."""


@frozen
class Matcher:
    """A test on one label of an alert. A missing label counts as the empty string.

    With the operators "=~" and "!~", a * in `value` matches any text.
    """

    label: str
    operator: str
    value: str

    def matches(self, labels: Mapping[str, str]) -> bool:
        actual = labels.get(self.label, "")
        matches = _matches_wildcard(actual, self.value) if self.operator.endswith("~") else actual == self.value
        return matches != self.operator.startswith("!")

    def __str__(self) -> str:
        return f"{self.label}{self.operator}{self.value}"


def parse_matchers(texts: Iterable[str]) -> tuple[Matcher, ...]:
    """Reads matchers such as "node=n1" and "node=~edge-*". Raises InvalidArgument alert.matcher."""
    matchers = tuple(map(_parse, texts))
    if len(matchers) > MATCHERS_MAX:
        raise InvalidArgument("alert.matcher", "too many matchers", hint=f"specify at most {MATCHERS_MAX}")
    return matchers


def all_match(matchers: Iterable[Matcher], labels: Mapping[str, str]) -> bool:
    return all(matcher.matches(labels) for matcher in matchers)


def _matches_wildcard(text: str, pattern: str) -> bool:
    """Returns whether the text matches a pattern with * wildcards.

    `fnmatch` is avoided because it would compile patterns on the event loop, and cache thousands of them.
    """
    first, *rest = pattern.split("*")
    if not rest or not text.startswith(first):
        return text == pattern
    position = len(first)
    for piece in rest[:-1]:
        if (position := text.find(piece, position)) < 0:
            return False
        position += len(piece)
    return text.endswith(rest[-1], position)


def _parse(text: str) -> Matcher:
    if (match := _FORM.fullmatch(text)) is None:
        hint = "use the form node=n1, rule!=NodeDown or 'node=~edge-*'"
        raise InvalidArgument("alert.matcher", f"{text[:64]!r} is not a valid matcher", hint=hint)
    if match[2].endswith("~") and _REGULAR.search(match[3]):
        message = f"{text[:64]!r} looks like a regular expression, which matchers do not support"
        raise InvalidArgument("alert.matcher", message, hint="use * as the only wildcard, as in 'node=~edge-*'")
    return Matcher(label=match[1], operator=match[2], value=match[3])

"""Conditions on the labels of alerts. Channels and silences choose their alerts with them."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping

from dwd.base.errors import InvalidArgument
from dwd.base.frozen import frozen

MATCHERS_MAX = 16
_FORM = re.compile(r"([a-zA-Z_][a-zA-Z0-9_]{0,63})(=~|!~|!=|=)([^\x00-\x1f\x7f]{0,256})")
_REGULAR = re.compile(r"\.[*+]|\||^\^|\$$")
"""What people write after "=~" who know it from Prometheus, or from `dwctl metrics`."""


@frozen
class Matcher:
    """Compares one label. With "=~" and "!~" a * in `value` stands for any text. A missing label is empty."""

    label: str
    operator: str
    value: str

    def holds(self, labels: Mapping[str, str]) -> bool:
        found = labels.get(self.label, "")
        same = _fits(found, self.value) if self.operator.endswith("~") else found == self.value
        return same != self.operator.startswith("!")

    def __str__(self) -> str:
        return f"{self.label}{self.operator}{self.value}"


def parse_matchers(texts: Iterable[str]) -> tuple[Matcher, ...]:
    """Reads matchers such as "node=n1" and "node=~edge-*". Raises InvalidArgument alert.matcher."""
    matchers = tuple(map(_parse, texts))
    if len(matchers) > MATCHERS_MAX:
        raise InvalidArgument("alert.matcher", "too many matchers", hint=f"specify at most {MATCHERS_MAX}")
    return matchers


def all_match(matchers: Iterable[Matcher], labels: Mapping[str, str]) -> bool:
    return all(matcher.holds(labels) for matcher in matchers)


def _fits(text: str, pattern: str) -> bool:
    """Compiles nothing: `fnmatch` would do that on the event loop, and keep thousands of any reader's patterns."""
    first, *rest = pattern.split("*")
    if not rest or not text.startswith(first):
        return text == pattern
    at = len(first)
    for piece in rest[:-1]:
        if (at := text.find(piece, at)) < 0:
            return False
        at += len(piece)
    return text.endswith(rest[-1], at)


def _parse(text: str) -> Matcher:
    if (found := _FORM.fullmatch(text)) is None:
        hint = "use the form node=n1, rule!=NodeDown or 'node=~edge-*'"
        raise InvalidArgument("alert.matcher", f"{text[:64]!r} is not a valid matcher", hint=hint)
    if found[2].endswith("~") and _REGULAR.search(found[3]):
        message = f"{text[:64]!r} looks like a regular expression, which matchers do not support"
        raise InvalidArgument("alert.matcher", message, hint="use * as the only wildcard, as in 'node=~edge-*'")
    return Matcher(label=found[1], operator=found[2], value=found[3])

"""Checks the matchers that a person typed against the rules. One that no alert can fit is corrected or refused."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Mapping
from dataclasses import replace
from difflib import get_close_matches

from dwd.base.choices import spelled_as
from dwd.base.errors import InvalidArgument
from dwd.features.alerting.core.matchers import Matcher, all_match, parse_matchers
from dwd.features.alerting.core.rule import Rule, Severity

_NAMES = frozenset({"node", "region", "channel"})
"""The values of these labels are names, which have no capitals. The thing itself may be made later."""
_QUOTED = re.compile(r"""(["'])(.*)\1""")


def checked_matchers(texts: Iterable[str], rules: Mapping[str, Rule]) -> tuple[Matcher, ...]:
    """Returns the matchers as alerts spell their labels and values. Raises InvalidArgument alert.matcher."""
    matchers = tuple(_checked(one, rules) for one in parse_matchers(texts))
    for one in matchers:
        same = [other for other in matchers if other.label == one.label]
        if one.operator == "=" and not all_match(same, {one.label: one.value}):
            hint = "an alert must match all matchers, so specify one value at a time"
            raise _refused(f"no alert can match {' and '.join(map(str, same))}", hint)
    needed = {one.label for one in matchers if not one.holds({})}
    of_rule = [one for one in matchers if one.label == "rule"]
    if needed and not any(
        needed <= _labels(rule) for name, rule in rules.items() if all_match(of_rule, {"rule": name})
    ):
        message = f"no alert has all the labels in {' '.join(map(str, matchers))}"
        raise _refused(message, "remove a matcher; `dwctl alert list` shows the labels of each alert")
    return matchers


def spelled_label(text: str, rules: Mapping[str, Rule]) -> str:
    """Returns the name of a label as alerts spell it, or else the text."""
    return "rule" if text == "alertname" else spelled_as(text, _all_labels(rules))  # Alertmanager calls it so


def _checked(matcher: Matcher, rules: Mapping[str, Rule]) -> Matcher:
    label = spelled_label(matcher.label, rules)
    value = quoted[2] if (quoted := _QUOTED.fullmatch(matcher.value)) else matcher.value
    matcher = replace(matcher, label=label, value=value.lower() if label in {*_NAMES, "severity"} else value)
    if label == "rule":
        return _one_of(matcher, rules, "see `dwctl alert rules list`")
    if label == "severity":
        return _one_of(matcher, [one.name.lower() for one in Severity], "use one of: info, warning, critical")
    if matcher.holds({}):  # every alert without that label fits
        return matcher
    if label not in (known := _all_labels(rules)):
        raise _refused(f"unknown alert label {label!r}", f"use one of: {', '.join(sorted(known))}")
    if label in _NAMES and re.search(r"[,|=/\s]" if matcher.operator.endswith("~") else r"[,|=/\s*]", value):
        raise _refused(
            f"{value!r} is not a valid {label} name", f"specify one name, or a pattern such as '{label}=~a*'"
        )
    return matcher


def _one_of(matcher: Matcher, values: Collection[str], hint: str) -> Matcher:
    matcher = replace(matcher, value=spelled_as(matcher.value, values))
    close = get_close_matches(matcher.value, values, n=1)
    # A mistyped exception would fit every alert, also the one that it should spare.
    is_mistyped = matcher.operator == "!=" and matcher.value not in values and close
    if not is_mistyped and any(matcher.holds({matcher.label: value}) for value in values):
        return matcher
    raise _refused(f"no {matcher.label} matches {matcher.value!r}", f"did you mean {close[0]}?" if close else hint)


def _all_labels(rules: Mapping[str, Rule]) -> set[str]:
    return {label for rule in rules.values() for label in _labels(rule)}


def _labels(rule: Rule) -> set[str]:
    return {"rule", "severity", *rule.condition.labels}


def _refused(message: str, hint: str) -> InvalidArgument:
    return InvalidArgument("alert.matcher", message, hint=hint)

"""Validates user-entered matchers against the rules, and corrects or rejects those that no alert can match."""

import re
from collections.abc import Collection, Iterable, Mapping
from dataclasses import replace
from difflib import get_close_matches

from dwd.base.choices import match_spelling
from dwd.base.errors import InvalidArgument
from dwd.features.alerting.core.matchers import Matcher, all_match, parse_matchers
from dwd.features.alerting.core.rule import Rule, Severity

_NAMES = frozenset({"node", "region", "channel"})
"""The labels whose values are lowercase resource names. The named resource need not exist yet."""
_QUOTED = re.compile(r"""(["'])(.*)\1""")


def parse_alert_matchers(texts: Iterable[str], rules: Mapping[str, Rule]) -> tuple[Matcher, ...]:
    """Parses the matchers, and normalizes their spelling. Raises InvalidArgument alert.matcher."""
    matchers = tuple(_normalize(matcher, rules) for matcher in parse_matchers(texts))
    for matcher in matchers:
        same_label = [sibling for sibling in matchers if sibling.label == matcher.label]
        if matcher.operator == "=" and not all_match(same_label, {matcher.label: matcher.value}):
            hint = "an alert must match all matchers, so specify one value at a time"
            raise _make_error(f"no alert can match {' and '.join(map(str, same_label))}", hint)
    needed = {matcher.label for matcher in matchers if not matcher.matches({})}
    rule_matchers = [matcher for matcher in matchers if matcher.label == "rule"]
    if needed and not any(
        needed <= _list_labels(rule) for name, rule in rules.items() if all_match(rule_matchers, {"rule": name})
    ):
        message = f"no alert has all the labels in {' '.join(map(str, matchers))}"
        raise _make_error(message, "remove a matcher; `dwctl alert list` shows the labels of each alert")
    return matchers


def normalize_label(text: str, rules: Mapping[str, Rule]) -> str:
    """Returns the canonical spelling of a label name. Unknown names are returned unchanged."""
    return "rule" if text == "alertname" else match_spelling(text, _list_all_labels(rules))  # Alertmanager calls it so


def _normalize(matcher: Matcher, rules: Mapping[str, Rule]) -> Matcher:
    label = normalize_label(matcher.label, rules)
    value = quoted[2] if (quoted := _QUOTED.fullmatch(matcher.value)) else matcher.value
    matcher = replace(matcher, label=label, value=value.lower() if label in {*_NAMES, "severity"} else value)
    if label == "rule":
        return _require_known_value(matcher, rules, "see `dwctl alert rules list`")
    if label == "severity":
        return _require_known_value(
            matcher, [level.name.lower() for level in Severity], "use one of: info, warning, critical"
        )
    if matcher.matches({}):  # every alert without that label fits
        return matcher
    if label not in (known := _list_all_labels(rules)):
        raise _make_error(f"unknown alert label {label!r}", f"use one of: {', '.join(sorted(known))}")
    if label in _NAMES and re.search(r"[,|=/\s]" if matcher.operator.endswith("~") else r"[,|=/\s*]", value):
        raise _make_error(
            f"{value!r} is not a valid {label} name", f"specify one name, or a pattern such as '{label}=~a*'"
        )
    return matcher


def _require_known_value(matcher: Matcher, values: Collection[str], hint: str) -> Matcher:
    matcher = replace(matcher, value=match_spelling(matcher.value, values))
    close = get_close_matches(matcher.value, values, n=1)
    # A mistyped exception would fit every alert, also the one that it should spare.
    is_mistyped = matcher.operator == "!=" and matcher.value not in values and close
    if not is_mistyped and any(matcher.matches({matcher.label: value}) for value in values):
        return matcher
    raise _make_error(f"no {matcher.label} matches {matcher.value!r}", f"did you mean {close[0]}?" if close else hint)


def _list_all_labels(rules: Mapping[str, Rule]) -> set[str]:
    return {label for rule in rules.values() for label in _list_labels(rule)}


def _list_labels(rule: Rule) -> set[str]:
    return {"rule", "severity", *rule.condition.labels}


def _make_error(message: str, hint: str) -> InvalidArgument:
    return InvalidArgument("alert.matcher", message, hint=hint)

"""Applies operators' overrides to the built-in rules."""

import math
from collections.abc import Mapping
from dataclasses import fields, replace
from difflib import get_close_matches

from dwd.base.choices import match_spelling
from dwd.base.errors import InvalidArgument, NotFound
from dwd.base.units import DAY_SECONDS
from dwd.features.alerting.core.rule import Rule
from dwd.features.alerting.engine.core import events
from dwd.features.alerting.engine.core.engine_state import Draft
from dwd.features.alerting.engine.core.values import RuleOverride

SECONDS_MAX = 7 * DAY_SECONDS


def apply_override(rule: Rule, tuning: RuleOverride | None) -> Rule:
    if tuning is None:
        return rule
    return replace(
        rule if tuning.threshold is None else rule.with_threshold(tuning.threshold),
        severity=tuning.severity or rule.severity,
        for_seconds=rule.for_seconds if tuning.for_seconds is None else tuning.for_seconds,
        clear_seconds=rule.clear_seconds if tuning.clear_seconds is None else tuning.clear_seconds,
    )


def effective_rules(shipped: Mapping[str, Rule], tunings: Mapping[str, RuleOverride]) -> dict[str, Rule]:
    """Returns the enabled rules, with their overrides applied."""
    disabled = {name for name, tuning in tunings.items() if tuning.disabled}
    return {name: apply_override(rule, tunings.get(name)) for name, rule in shipped.items() if name not in disabled}


def rule_named(shipped: Mapping[str, Rule], name: str) -> Rule:
    """Returns the built-in rule of that name. Raises NotFound."""
    if (name := match_spelling(name, shipped)) in shipped:
        return shipped[name]
    close = get_close_matches(name[:64], shipped, n=1)
    hint = f"did you mean {close[0]}?" if close else "see `dwctl alert rules list`"
    raise NotFound("alert.no_rule", f"rule {name[:64]!r} not found", hint=hint)


def set_rule_override(draft: Draft, rule: Rule, change: RuleOverride, *, reset: bool) -> None:
    """Merges `change` into the rule's override. If `reset` is true, `change` replaces the override instead.

    Raises InvalidArgument.
    """
    if not all(0 <= (seconds or 0) <= SECONDS_MAX for seconds in (change.for_seconds, change.clear_seconds)):
        raise InvalidArgument(
            "alert.tuning", "rule durations must be between 0 and 7 days", hint="specify a shorter duration"
        )
    if change.threshold is not None and (rule.threshold is None or not math.isfinite(change.threshold)):
        message = f"{rule.name} {'has no threshold' if rule.threshold is None else 'requires a finite threshold'}"
        raise InvalidArgument("alert.tuning", message, hint=f"see `dwctl alert rules show {rule.name}`")
    before = draft.tunings.get(rule.name)
    given = {field.name: value for field in fields(change) if (value := getattr(change, field.name)) is not None}
    after = change if reset or before is None else replace(before, **given)
    after = replace(after, disabled=after.disabled or None)
    result = apply_override(rule, after)
    if after == RuleOverride(rule=rule.name, by=change.by):
        draft.tunings.pop(rule.name, None)
        text = "was reset to its defaults"
    else:
        draft.tunings[rule.name] = after
        figures = f"now fires as {result.severity.name.lower()} after {result.for_seconds} s when {result.condition}"
        text = "was disabled" if after.disabled else figures
    if draft.tunings.get(rule.name) != before:
        events.add_event(draft, "rule", f"Rule {rule.name} {text}", by=change.by)

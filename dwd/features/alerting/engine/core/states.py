"""Moves alerts between the states pending, firing, acknowledged and resolved.

* An alert becomes pending when its rule's condition becomes true. It is dropped if the condition becomes false again.
* A pending alert fires once the condition has been true for `for_seconds`.
* A firing alert becomes acknowledged when an operator acknowledges it.
* A firing or acknowledged alert is resolved once the condition has been false for `clear_seconds`, or by an operator.

Invariant: missing data changes no state. If a rule cannot be evaluated, its alerts neither fire nor are resolved.
"""

import json
import math
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import takewhile
from typing import assert_never

from dwd.base.errors import Conflict, InvalidArgument, NotFound
from dwd.base.work import Work, collect
from dwd.features.alerting.core.conditions.condition import ConditionState, Instance
from dwd.features.alerting.core.rule import Rule
from dwd.features.alerting.core.rule_result import RuleResult
from dwd.features.alerting.engine.core import events
from dwd.features.alerting.engine.core.engine_state import Draft
from dwd.features.alerting.engine.core.values import Alert, State, parse_prefixed_id, validate_comment

ALERTS_PER_RULE_MAX = 1_000
ALERTS_MAX = 3_000
ALERTS_PER_RULE_SURE = 20
"""The number of alerts guaranteed to each rule, even beyond ALERTS_MAX.

This keeps one rule's alert storm from crowding out the other rules.
"""
EXPLANATION_CHARACTERS_MAX = 300
EXPLAIN_MS = 5 * 60 * 1000
"""The minimum interval between updates to a fired alert's value and explanation."""
EXPLAIN_PENDING_MS = 20 * 1000
"""The minimum interval between updates to a pending alert's value and explanation.

It is shorter than EXPLAIN_MS, because most alerts do not stay pending for that long.
"""
ALERT_BYTES = 560
"""The size of an alert's record without its texts."""
PIECE = 100


def update_states(draft: Draft, result: RuleResult, own: Sequence[Alert]) -> Work[None]:
    """Updates the states of one rule's alerts from its result. `own` are the rule's existing alerts."""
    rule, holding = result.rule, result.findings.holding
    room = max(ALERTS_PER_RULE_SURE - len(own), min(ALERTS_PER_RULE_MAX - len(own), ALERTS_MAX - len(draft.alerts)))
    new = [labels for labels in holding if (rule.name, labels) not in draft.alerts][: max(0, room)]
    moved: list[Alert] = []
    for count, labels in enumerate((*(alert.labels for alert in own), *new), start=1):
        if draft.is_full():
            break
        before = draft.alerts.get((rule.name, labels))
        alert = before or Alert(
            rule=rule.name,
            labels=labels,
            severity=rule.severity,
            since_unix_ms=draft.unix_ms,
            since_steady_ms=draft.steady_ms,
        )
        after = _advance_state(draft, rule, alert, result.state_for(labels), holding.get(labels))
        if after is None:
            del draft.alerts[alert.key]
        elif after is not before:
            store_alert(draft, after)
            moved += [after] * (after.state is not alert.state)
        if not count % PIECE:
            yield
    events.add_state_events(draft, moved, {rule.name: rule})


def end_rule_alerts(draft: Draft, own: Iterable[Alert], rules: Mapping[str, Rule]) -> Work[None]:
    """Ends the alerts of a rule that is disabled or no longer exists."""

    def end_alerts() -> Iterator[Alert]:
        for alert in takewhile(lambda _: not draft.is_full(), own):
            if alert.state is State.PENDING:
                del draft.alerts[alert.key]
            else:
                yield store_alert(
                    draft, replace(_mark_resolved(draft, alert), comment=alert.comment or "the rule is disabled")
                )

    events.add_state_events(draft, (yield from collect(end_alerts(), PIECE)), rules)


def acknowledge(
    draft: Draft, names: Sequence[str], rules: Mapping[str, Rule], *, by: str, comment: str
) -> Work[list[Alert]]:
    """Acknowledges the named alerts that are firing. Returns every named alert, whether or not it changed.

    Raises the same errors as `find_open_alerts`.
    """
    chosen, comment = find_open_alerts(draft, names, rules), validate_comment(comment)
    changed = (
        replace(
            alert,
            state=State.ACKNOWLEDGED,
            acknowledged_unix_ms=draft.unix_ms,
            acknowledged_after_ms=max(0, draft.steady_ms - alert.fired_steady_ms),
            acknowledged_by=by,
            comment=comment,
        )
        for alert in chosen
        if alert.state is State.FIRING
    )
    events.add_state_events(draft, (yield from _store_all(draft, changed)), rules, by=by)
    return [draft.alerts[alert.key] for alert in chosen]


def resolve(
    draft: Draft, names: Sequence[str], rules: Mapping[str, Rule], *, by: str, comment: str
) -> Work[list[Alert]]:
    """Resolves alerts at an operator's request, and returns them. Raises the same errors as `find_open_alerts`."""
    chosen, comment = find_open_alerts(draft, names, rules), validate_comment(comment)
    changed = (
        replace(_mark_resolved(draft, alert), resolved_by=by, comment=comment or alert.comment) for alert in chosen
    )
    ended = yield from _store_all(draft, changed)
    events.add_state_events(draft, ended, rules, by=by)
    numbers = {alert.number for alert in ended}
    for incident in list(draft.incidents.values()):
        if numbers.issuperset(incident.alerts):
            draft.incidents[incident.number] = replace(incident, resolved_by=by)
    return ended


def find_open_alerts(draft: Draft, names: Sequence[str], rules: Mapping[str, Rule]) -> list[Alert]:
    """Returns the open alerts that `names` selects. Each name is an alert ID or a rule name.

    Raises NotFound, Conflict or InvalidArgument.
    """
    if not 0 < len(names) <= ALERTS_PER_RULE_MAX:
        raise InvalidArgument("alert.ids", "name 1 to 1,000 alerts", hint="see `dwctl alert list`")
    fired = {alert.number: alert for alert in draft.alerts.values() if alert.number}
    chosen: dict[int, Alert] = {}
    for name in dict.fromkeys(names):
        if name in rules:
            matches = {number: alert for number, alert in fired.items() if alert.rule == name}
        elif (number := parse_prefixed_id(name, "a", "an alert ID or rule name")) in fired:
            matches = {number: fired[number]}
        elif number <= draft.head.numbers.get("alert", 0):
            raise Conflict("alert.resolved", f"{name} is already resolved", hint=f"see `dwctl alert show {name}`")
        else:
            matches = {}
        if not matches:
            raise NotFound("alert.not_found", f"no firing alert matches {name}", hint="see `dwctl alert list`")
        chosen |= matches
    return [chosen[number] for number in sorted(chosen)]


def store_alert(draft: Draft, alert: Alert) -> Alert:
    """Stores the alert as open, or moves it to the history if it is resolved."""
    draft.spent_bytes += ALERT_BYTES + len(json.dumps((alert.labels, alert.explanation, alert.comment)))
    if alert.state is State.RESOLVED:
        draft.alerts.pop(alert.key, None)
        draft.history[draft.allocate_number("history")] = alert
    else:
        draft.alerts[alert.key] = alert
    return alert


def _store_all(draft: Draft, alerts: Iterable[Alert]) -> Work[list[Alert]]:
    """Stores the alerts. Raises InvalidArgument if they exceed the draft's size limit."""
    stored = yield from collect((store_alert(draft, alert) for alert in alerts), PIECE)
    if draft.is_full(urgent=True):
        raise InvalidArgument("alert.too_many", "too many alerts to change at once", hint="specify fewer alerts, by ID")
    return stored


def _advance_state(
    draft: Draft, rule: Rule, alert: Alert, verdict: ConditionState, instance: Instance | None
) -> Alert | None:
    """Returns the updated alert: the same object if nothing changes, or None if a pending alert is dropped."""
    now, pending = draft.steady_ms, alert.state is State.PENDING
    match verdict:
        case ConditionState.HOLDS:
            if pending and now - alert.since_steady_ms >= rule.for_seconds * 1000:
                return _mark_firing(draft, rule, _update_explanation(draft, alert, instance))
            stale = now - alert.explained_steady_ms >= (EXPLAIN_PENDING_MS if pending else EXPLAIN_MS)
            if stale or not alert.explanation:
                alert = _update_explanation(draft, alert, instance)
            return alert if alert.clear_steady_ms is None else replace(alert, clear_steady_ms=None)
        case ConditionState.UNKNOWN:
            return alert if alert.clear_steady_ms is None else replace(alert, clear_steady_ms=None)
        case ConditionState.CLEAR:
            if pending:
                return None
            alert = replace(alert, clear_steady_ms=now) if alert.clear_steady_ms is None else alert
            lasted = now - (alert.clear_steady_ms or 0)
            return _mark_resolved(draft, alert) if lasted >= rule.clear_seconds * 1000 else alert
        case _:
            assert_never(verdict)


def _update_explanation(draft: Draft, alert: Alert, instance: Instance | None) -> Alert:
    if instance is None or (text := instance.explanation[:EXPLANATION_CHARACTERS_MAX]) == alert.explanation:
        return alert
    value = instance.value if math.isfinite(instance.value) else 0.0  # JSON has no infinity
    return replace(alert, value=value, explanation=text, explained_steady_ms=draft.steady_ms)


def _mark_firing(draft: Draft, rule: Rule, alert: Alert) -> Alert:
    return replace(
        alert,
        state=State.FIRING,
        number=draft.allocate_number("alert"),
        severity=rule.severity,
        fired_unix_ms=draft.unix_ms,
        fired_steady_ms=draft.steady_ms,
    )


def _mark_resolved(draft: Draft, alert: Alert) -> Alert:
    after_ms = max(0, draft.steady_ms - alert.fired_steady_ms)
    return replace(alert, state=State.RESOLVED, resolved_unix_ms=draft.unix_ms, resolved_after_ms=after_ms)

"""The states of an alert: pending, firing, acknowledged, resolved.

    (none) --holds--> pending --held for `for_seconds`--> firing --operator--> acknowledged
    pending --clear--> (none)      firing, acknowledged --clear for `clear_seconds`, or operator--> resolved

Invariant: only a verdict moves an alert. Where a rule cannot be judged, its alerts neither fire nor are resolved.
"""

from __future__ import annotations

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
from dwd.features.alerting.engine.core.values import Alert, State, checked_comment, number_of

ALERTS_PER_RULE_MAX = 1_000
ALERTS_MAX = 3_000
ALERTS_PER_RULE_SURE = 20
"""Each rule may have so many whatever the total is, so that a storm crowds out no other alert."""
EXPLANATION_CHARACTERS_MAX = 300
EXPLAIN_MS = 5 * 60 * 1000
"""The figures of an alert that has fired are written anew at most so often."""
EXPLAIN_PENDING_MS = 20 * 1000
"""Most alerts are pending for less than EXPLAIN_MS, and would show their first figures all the while."""
ALERT_BYTES = 560
"""What the record of an alert takes beside its texts."""
PIECE = 100


def follow(draft: Draft, result: RuleResult, own: Sequence[Alert]) -> Work[None]:
    """Moves the alerts of one rule, which are `own`, as its judgement says."""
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
        after = _next(draft, rule, alert, result.verdict(labels), holding.get(labels))
        if after is None:
            del draft.alerts[alert.key]
        elif after is not before:
            keep(draft, after)
            moved += [after] * (after.state is not alert.state)
        if not count % PIECE:
            yield
    events.add_state_events(draft, moved, {rule.name: rule})


def retire(draft: Draft, own: Iterable[Alert], rules: Mapping[str, Rule]) -> Work[None]:
    """Ends the alerts of a rule that is disabled, or exists no more."""

    def ended() -> Iterator[Alert]:
        for alert in takewhile(lambda _: not draft.is_full(), own):
            if alert.state is State.PENDING:
                del draft.alerts[alert.key]
            else:
                yield keep(draft, replace(_resolved(draft, alert), comment=alert.comment or "the rule is disabled"))

    events.add_state_events(draft, (yield from collect(ended(), PIECE)), rules)


def acknowledge(
    draft: Draft, names: Sequence[str], rules: Mapping[str, Rule], *, by: str, comment: str
) -> Work[list[Alert]]:
    """Returns the alerts as they are now. One that is acknowledged already stays as it is. Raises as `named` does."""
    chosen, comment = named(draft, names, rules), checked_comment(comment)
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
    events.add_state_events(draft, (yield from _keep_all(draft, changed)), rules, by=by)
    return [draft.alerts[alert.key] for alert in chosen]


def resolve(
    draft: Draft, names: Sequence[str], rules: Mapping[str, Rule], *, by: str, comment: str
) -> Work[list[Alert]]:
    """Ends alerts by hand, and returns them. Raises as `named` does."""
    chosen, comment = named(draft, names, rules), checked_comment(comment)
    changed = (replace(_resolved(draft, one), resolved_by=by, comment=comment or one.comment) for one in chosen)
    ended = yield from _keep_all(draft, changed)
    events.add_state_events(draft, ended, rules, by=by)
    numbers = {alert.number for alert in ended}
    for incident in list(draft.incidents.values()):
        if numbers.issuperset(incident.alerts):
            draft.incidents[incident.number] = replace(incident, resolved_by=by)
    return ended


def named(draft: Draft, names: Sequence[str], rules: Mapping[str, Rule]) -> list[Alert]:
    """Returns the open alerts with these ids, or of these rules. Raises NotFound, Conflict, InvalidArgument."""
    if not 0 < len(names) <= ALERTS_PER_RULE_MAX:
        raise InvalidArgument("alert.ids", "name 1 to 1,000 alerts", hint="see `dwctl alert list`")
    fired = {alert.number: alert for alert in draft.alerts.values() if alert.number}
    chosen: dict[int, Alert] = {}
    for name in dict.fromkeys(names):
        if name in rules:
            found = {number: alert for number, alert in fired.items() if alert.rule == name}
        elif (number := number_of(name, "a", "an alert ID or rule name")) in fired:
            found = {number: fired[number]}
        elif number <= draft.head.numbers.get("alert", 0):
            raise Conflict("alert.resolved", f"{name} is already resolved", hint=f"see `dwctl alert show {name}`")
        else:
            found = {}
        if not found:
            raise NotFound("alert.not_found", f"no firing alert matches {name}", hint="see `dwctl alert list`")
        chosen |= found
    return [chosen[number] for number in sorted(chosen)]


def keep(draft: Draft, alert: Alert) -> Alert:
    """Writes the alert: among the open ones, or into the history."""
    draft.spent_bytes += ALERT_BYTES + len(json.dumps((alert.labels, alert.explanation, alert.comment)))
    if alert.state is State.RESOLVED:
        draft.alerts.pop(alert.key, None)
        draft.history[draft.next_number("history")] = alert
    else:
        draft.alerts[alert.key] = alert
    return alert


def _keep_all(draft: Draft, alerts: Iterable[Alert]) -> Work[list[Alert]]:
    """Raises InvalidArgument where they fit no single change."""
    kept = yield from collect((keep(draft, alert) for alert in alerts), PIECE)
    if draft.is_full(urgent=True):
        raise InvalidArgument("alert.too_many", "too many alerts to change at once", hint="specify fewer alerts, by ID")
    return kept


def _next(draft: Draft, rule: Rule, alert: Alert, verdict: ConditionState, instance: Instance | None) -> Alert | None:
    """Returns the same object where nothing changes, and None for a pending alert that is forgotten."""
    now, pending = draft.steady_ms, alert.state is State.PENDING
    match verdict:
        case ConditionState.HOLDS:
            if pending and now - alert.since_steady_ms >= rule.for_seconds * 1000:
                return _fired(draft, rule, _explained(draft, alert, instance))
            stale = now - alert.explained_steady_ms >= (EXPLAIN_PENDING_MS if pending else EXPLAIN_MS)
            if stale or not alert.explanation:
                alert = _explained(draft, alert, instance)
            return alert if alert.clear_steady_ms is None else replace(alert, clear_steady_ms=None)
        case ConditionState.UNKNOWN:
            return alert if alert.clear_steady_ms is None else replace(alert, clear_steady_ms=None)
        case ConditionState.CLEAR:
            if pending:
                return None
            alert = replace(alert, clear_steady_ms=now) if alert.clear_steady_ms is None else alert
            lasted = now - (alert.clear_steady_ms or 0)
            return _resolved(draft, alert) if lasted >= rule.clear_seconds * 1000 else alert
        case _:
            assert_never(verdict)


def _explained(draft: Draft, alert: Alert, instance: Instance | None) -> Alert:
    if instance is None or (text := instance.explanation[:EXPLANATION_CHARACTERS_MAX]) == alert.explanation:
        return alert
    value = instance.value if math.isfinite(instance.value) else 0.0  # JSON has no infinity
    return replace(alert, value=value, explanation=text, explained_steady_ms=draft.steady_ms)


def _fired(draft: Draft, rule: Rule, alert: Alert) -> Alert:
    return replace(
        alert,
        state=State.FIRING,
        number=draft.next_number("alert"),
        severity=rule.severity,
        fired_unix_ms=draft.unix_ms,
        fired_steady_ms=draft.steady_ms,
    )


def _resolved(draft: Draft, alert: Alert) -> Alert:
    after_ms = max(0, draft.steady_ms - alert.fired_steady_ms)
    return replace(alert, state=State.RESOLVED, resolved_unix_ms=draft.unix_ms, resolved_after_ms=after_ms)

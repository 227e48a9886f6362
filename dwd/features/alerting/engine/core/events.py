"""Records changes of alerts as cluster events."""

from collections.abc import Iterator, Mapping, Sequence

from dwd.base import subjects
from dwd.base.units import format_duration, join_first_few
from dwd.features.alerting.core.rule import Rule, Severity
from dwd.features.alerting.engine.core.engine_state import Draft
from dwd.features.alerting.engine.core.values import Alert, State
from dwd.meta.core.control.events import commands as events
from dwd.meta.core.control.events.table import SUBJECTS_MAX, is_subject

APART_MAX = 5
"""The most alerts that get separate events when they change at once. A larger batch shares one event."""
CAUSE_MS = 15 * 60 * 1000
_SUBJECTS = {"device": "device", "job_id": "job", "group": "group", "bucket": "bucket", "node": "node"}
"""Maps alert labels to the kinds of subjects that a cluster event can be about, the most specific first."""
_CAUSE_KINDS = ("node.down", "device.failed", "job.failed")
"""The kinds of events that cause alerts."""


def add_event(draft: Draft, kind: str, text: str, *, by: str = "", warning: bool = False) -> None:
    severity = events.Severity.WARNING if warning else events.Severity.INFO
    draft.events.append(events.RecordEvent(kind=f"alert.{kind}", text=text, by=by, severity=severity))


def add_state_events(draft: Draft, alerts: Sequence[Alert], rules: Mapping[str, Rule], *, by: str = "") -> None:
    """Records that each alert has entered its current state."""
    for state in (State.FIRING, State.ACKNOWLEDGED, State.RESOLVED):
        same = [alert for alert in alerts if alert.state is state]
        for batch in [same] if len(same) > APART_MAX else [[alert] for alert in same]:
            draft.events.append(_make_event(batch, rules, by))


def summarize_alert(alert: Alert, rules: Mapping[str, Rule]) -> str:
    """Summarizes the alert. If its rule no longer exists, returns the rule's name and the alert's labels."""
    if rule := rules.get(alert.rule):
        return rule.summary_of(alert.labels)
    return " ".join((alert.rule, *(f"{name}={value}" for name, value in alert.labels)))


def subjects_of(alert: Alert) -> Iterator[str]:
    """Yields the event subjects that the alert's labels name."""
    labels = dict(alert.labels)
    return filter(is_subject, (f"{kind}/{labels[name]}" for name, kind in _SUBJECTS.items() if labels.get(name)))


def _make_event(alerts: Sequence[Alert], rules: Mapping[str, Rule], by: str) -> events.RecordEvent:
    first, firing = alerts[0], alerts[0].state is State.FIRING
    if len(alerts) > 1:
        names = join_first_few(dict.fromkeys(alert.rule for alert in alerts), 3)
        text = f"{len(alerts):,} alerts of {names} are {first.state}"
    else:
        lasted = f" after {format_duration(first.resolved_after_ms / 1000)}" if first.state is State.RESOLVED else ""
        text = f"Alert {first.name} is {first.state}{lasted}: {summarize_alert(first, rules)}"
    alert_subjects = [subjects.alert(alert.name) for alert in alerts]
    label_subjects = dict.fromkeys(subject for alert in alerts for subject in subjects_of(alert))
    if firing:
        causes = tuple(
            events.Cause(about=subject, kinds=_CAUSE_KINDS, within_ms=CAUSE_MS) for subject in subjects_of(first)
        )
    else:
        causes = (events.Cause(about=alert_subjects[0], kinds=("alert.firing",)),)
    return events.RecordEvent(
        kind=f"alert.{first.state}",
        text=text,
        about=(*alert_subjects, *label_subjects)[:SUBJECTS_MAX],
        severity=events.Severity(firing and first.severity > Severity.INFO),
        causes=causes,
        by=by,
    )

"""Explains for `dwctl why` what an alert waits for before it fires, is delivered, or is resolved."""

from collections.abc import Iterator

from dwd.api.admin.snapshot import ClusterSnapshot
from dwd.api.admin.why.explanation import Explanation, Reason
from dwd.base import subjects
from dwd.base.errors import InvalidArgument, NotFound
from dwd.base.units import format_duration
from dwd.features.alerting.engine.core import events
from dwd.features.alerting.engine.core.overrides import effective_rules
from dwd.features.alerting.engine.core.values import Alert, State
from dwd.features.alerting.engine.service import AlertSnapshot
from dwd.features.alerting.wiring import alert_service
from dwd.features.context import FeatureContext


async def explain(context: FeatureContext, _seen: ClusterSnapshot, name: str) -> Explanation | None:
    """Explains an alert, or returns None. `name` is an ID like a17, or a rule that has an open alert."""
    snapshot = await alert_service(context).snapshot()
    try:
        return explain_alert(snapshot, await alert_service(context).find(snapshot, name))
    except InvalidArgument, NotFound:
        return None


def explain_alert(snapshot: AlertSnapshot, alert: Alert) -> Explanation:
    by = alert.resolved_by if alert.state is State.RESOLVED else alert.acknowledged_by
    status = f"{alert.severity.name.lower()}, {alert.state}{by and ' by '}{by}"
    alert_subjects = (subjects.alert(alert.name),) if alert.number else ()
    return Explanation(
        id=alert.name or alert.rule,
        what="alert",
        standing=f"{status}: {events.summarize_alert(alert, snapshot.config.rules)}",
        reasons=()
        if alert.state is State.RESOLVED
        else (*_explain_condition(snapshot, alert), *_explain_delivery(snapshot, alert)),
        subjects=(*alert_subjects, *events.subjects_of(alert)),
    )


def _explain_condition(snapshot: AlertSnapshot, alert: Alert) -> Iterator[Reason]:
    rule = effective_rules(snapshot.config.rules, snapshot.stored.tunings).get(alert.rule)
    if rule is None:
        yield Reason(about="resolution", waits_for="the control group leader, because the rule is disabled")
    elif alert.clear_steady_ms is not None:
        yield Reason(
            about="resolution", waits_for=f"the condition to stay clear for {format_duration(rule.clear_seconds)}"
        )
    else:
        if alert.state is State.PENDING:
            yield Reason(
                about="the pending alert", waits_for=f"the condition to last {format_duration(rule.for_seconds)}"
            )
        what = f"the condition to clear: {alert.explanation.removesuffix('.')}"
        yield Reason(about="resolution", waits_for=what, next=rule.command_of(alert.labels))


def _explain_delivery(snapshot: AlertSnapshot, alert: Alert) -> Iterator[Reason]:
    if not alert.number:
        return
    incident = snapshot.incident_of(alert)
    for delivery in snapshot.stored.deliveries.values():
        if incident is not None and delivery.dedup_key == incident.dedup_key and delivery.error:
            refused = delivery.dead and not delivery.due_steady_ms
            what = f"{'an operator, because it failed permanently' if refused else 'a retry'}: {delivery.error}"
            yield Reason(about=f"delivery to {delivery.channel}", waits_for=what, next="dwctl alert outbox list")
    if alert.state is not State.FIRING:
        return
    if muted := snapshot.muting.find_mute_reason(alert):
        command = "dwctl alert list" if muted.startswith("alert ") else "dwctl alert silence list"
        yield Reason(about="the notification", waits_for=f"{muted} to end", next=command)
    elif incident is None:
        yield Reason(about="the notification", waits_for="a matching channel", next="dwctl alert channels list")
    else:
        sent_to = f"; sent to {', '.join(incident.told)}" if incident.told else ""
        yield Reason(about="the alert", waits_for=f"acknowledgment{sent_to}", next=f"dwctl alert ack {alert.name}")


FINDERS = {"alert": explain}

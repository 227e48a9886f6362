"""Converts the alert engine's values to admin API messages."""

from collections.abc import Iterable, Iterator

from dwd.base.work import Work, collect
from dwd.features.alerting.core.matchers import all_match
from dwd.features.alerting.core.rule import Rule
from dwd.features.alerting.engine.core import events, outbox, policies
from dwd.features.alerting.engine.core.overrides import apply_override
from dwd.features.alerting.engine.core.response import ResponseTimes
from dwd.features.alerting.engine.core.values import Alert, Delivery, Policy, Silence, State
from dwd.features.alerting.engine.service import AlertSnapshot
from dwd.pb.admin.v1 import alerts_pb2 as pb

PIECE = 100


def alert_infos(snapshot: AlertSnapshot, alerts: Iterable[Alert]) -> Work[list[pb.AlertInfo]]:
    keys = {number: incident.dedup_key for incident in snapshot.stored.incidents.values() for number in incident.alerts}

    def convert_alerts() -> Iterator[pb.AlertInfo]:
        for alert in alerts:
            is_outage = alert.state is State.FIRING and not alert.number
            key = outbox.dedup_key(snapshot.config.cluster_id, alert.rule) if is_outage else keys.get(alert.number, "")
            yield _build_alert_info(snapshot, alert, key)

    return collect(convert_alerts(), PIECE)


def rule_info(snapshot: AlertSnapshot, shipped: Rule) -> pb.AlertRuleInfo:
    tuning = snapshot.stored.tunings.get(shipped.name)
    rule = apply_override(shipped, tuning)
    return pb.AlertRuleInfo(
        name=rule.name,
        severity=rule.severity.name.lower(),
        condition=str(rule.condition),
        for_seconds=rule.for_seconds,
        resolve_seconds=rule.clear_seconds,
        meaning=rule.meaning,
        impact=rule.impact,
        command=rule.command_of(()),
        runbook=rule.runbook,
        disabled=bool(tuning and tuning.disabled),
        tuned_by=tuning.by if tuning else "",
        alerts=sum(alert.rule == rule.name for alert in snapshot.alerts),
        threshold=rule.threshold,
    )


def silence_info(snapshot: AlertSnapshot, silence: Silence) -> pb.SilenceInfo:
    return pb.SilenceInfo(
        id=silence.name,
        matchers=map(str, silence.matchers),
        author=silence.author,
        comment=silence.comment,
        starts_unix_ms=silence.starts_unix_ms,
        ends_unix_ms=silence.ends_unix_ms,
        maintenance=silence.maintenance,
        alerts=sum(all_match(silence.matchers, alert.all_labels()) for alert in snapshot.alerts),
    )


def escalation_info(policy: Policy) -> pb.EscalationInfo:
    return pb.EscalationInfo(
        name=policy.name,
        matchers=map(str, policy.matchers),
        steps=[pb.EscalationStep(after_seconds=step.after_seconds, channels=step.channels) for step in policy.steps],
        remind_seconds=policy.remind_seconds,
        group_by=policy.group_by,
        built_in=policy is policies.BUILT_IN,
    )


def delivery_info(snapshot: AlertSnapshot, delivery: Delivery) -> pb.DeliveryInfo:
    wait_ms = max(0, outbox.due_steady_ms(snapshot.stored, delivery) - snapshot.stored.steady_ms(snapshot.unix_ms))
    return pb.DeliveryInfo(
        id=delivery.name,
        channel=delivery.channel,
        dedup_key=delivery.dedup_key,
        action=delivery.action.value,
        title=delivery.title,
        queued_unix_ms=delivery.queued_unix_ms,
        attempts=delivery.attempts,
        due_unix_ms=0 if delivery.dead else snapshot.unix_ms + wait_ms,
        error=delivery.error,
        dead=delivery.dead,
    )


def response_times_info(rule: str, times: ResponseTimes) -> pb.ResponseTimes:
    return pb.ResponseTimes(
        rule=rule,
        alerts=times.alerts,
        acknowledged=times.acknowledged,
        mtta_seconds=times.mtta_seconds,
        mttr_seconds=times.mttr_seconds,
    )


def _build_alert_info(snapshot: AlertSnapshot, alert: Alert, dedup_key: str) -> pb.AlertInfo:
    rule = snapshot.config.rules.get(alert.rule)
    return pb.AlertInfo(
        id=alert.name,
        rule=alert.rule,
        labels=dict(alert.labels),
        severity=alert.severity.name.lower(),
        state=alert.state.value,
        summary=events.summarize_alert(alert, snapshot.config.rules),
        explanation=alert.explanation,
        destructive=rule is not None and rule.reports_destruction,
        value=alert.value,
        command=rule.command_of(alert.labels) if rule else "",
        since_unix_ms=alert.since_unix_ms,
        fired_unix_ms=alert.fired_unix_ms,
        acknowledged_unix_ms=alert.acknowledged_unix_ms,
        resolved_unix_ms=alert.resolved_unix_ms,
        acknowledged_by=alert.acknowledged_by,
        resolved_by=alert.resolved_by,
        comment=alert.comment,
        muted_by="" if alert.state is State.RESOLVED else snapshot.muting.find_mute_reason(alert),
        dedup_key=dedup_key,
    )

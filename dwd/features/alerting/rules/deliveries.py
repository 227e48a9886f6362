"""Rules about the delivery of alerts."""

from dwd.features.alerting.core.conditions.limits import Threshold
from dwd.features.alerting.core.rule import Rule, Severity
from dwd.features.alerting.rules.signals import build_gauge_signal

RULES = (
    Rule(
        name="AlertDeliveryFailed",
        condition=Threshold(
            build_gauge_signal("dwd.alerting.dead_letters", "channel", of_leader=True),
            says="Undeliverable notifications: {value}",
        ),
        severity=Severity.CRITICAL,
        for_seconds=0,
        clear_seconds=0,
        summary="Alert delivery to channel {channel} is failing",
        meaning="The channel rejected a notification, or all delivery attempts failed.",
        impact="Recipients on this channel have missed an alert.",
        diagnosis="Check the error that the channel returned.",
        command="dwctl alert outbox list --channel {channel}",
        mitigation="Fix the channel's key or address, then retry or drop the failed deliveries.",
        runbook="docs/monitoring.md#send-alerts-to-a-pager",
        group_by=("channel",),
    ),
)

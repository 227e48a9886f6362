"""Rules about the delivery of alerts."""

from dwd.features.alerting.core.conditions.limits import Threshold
from dwd.features.alerting.core.rule import Rule, Severity
from dwd.features.alerting.rules.signals import level

RULES = (
    Rule(
        name="AlertDeliveryFailed",
        condition=Threshold(
            level("dwd.alerting.dead_letters", "channel", of_leader=True), says="Messages given up: {value}"
        ),
        severity=Severity.CRITICAL,
        for_seconds=0,
        clear_seconds=0,
        summary="Alerts do not reach the channel {channel}",
        meaning="The channel refused a message, or did not take it however often it was tried.",
        impact="Whoever relies on that channel has missed an alert.",
        diagnosis="Read what the channel answered.",
        command="dwctl alert outbox list --channel {channel}",
        mitigation="Mend the channel's key or address. Then retry the deliveries, or drop them.",
        runbook="docs/how-to/alerting.md#send-alerts-to-a-pager",
        group_by=("channel",),
    ),
)

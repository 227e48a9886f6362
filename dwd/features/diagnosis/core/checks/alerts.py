"""Checks that somebody would hear of trouble."""

from __future__ import annotations

from collections.abc import Iterator

from dwd.base.units import counted, first_few
from dwd.features.diagnosis.core.check import DoctorFinding, advice, check, warning
from dwd.features.diagnosis.core.facts import Facts, Source


@check(
    "no-alert-channel",
    "Alerts reach nobody",
    "A failure is noticed only when somebody looks, or when a second one follows.",
    Source.ALERTS,
)
def no_alert_channel(facts: Facts) -> Iterator[DoctorFinding]:
    if (alerting := facts.alerting) is None:
        return
    if not alerting.channels:
        finding = warning if facts.objects else advice
        yield finding(
            "cluster",
            "there is no channel for alerts",
            "dwctl alert channels add pager pagerduty --secret-file key.txt",
        )
    elif alerting.unheard:
        evidence = f"no channel takes the critical alerts of {first_few(alerting.unheard, 3)}"
        yield warning("cluster", evidence, "dwctl alert channels list")


@check(
    "undelivered-alerts",
    "Messages about alerts were given up",
    "Whoever relies on the channel has missed an alert, or still sees one that is over.",
    Source.ALERTS,
)
def undelivered_alerts(facts: Facts) -> Iterator[DoctorFinding]:
    for channel, count in facts.alerting.dead_letters.items() if facts.alerting else ():
        evidence = f"it has {counted(count, 'dead letter')}"
        yield warning(f"channel {channel}", evidence, f"dwctl alert outbox list --channel {channel}")


CHECKS = (no_alert_channel, undelivered_alerts)

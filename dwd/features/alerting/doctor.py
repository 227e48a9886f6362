"""Checks that alerts would reach someone."""

from collections.abc import Iterator, Mapping
from dataclasses import field

from dwd.base.frozen import frozen
from dwd.base.units import counted, join_first_few
from dwd.features.alerting.engine.core.outbox import count_dead_letters
from dwd.features.alerting.wiring import alert_service
from dwd.features.context import FeatureContext
from dwd.features.diagnosis.core.check import DoctorFinding, FeatureChecks, advice, check, warning
from dwd.features.diagnosis.core.facts import Facts

SOURCE = "alerts"


@frozen
class Alerting:
    """The facts about alert delivery that the checks use."""

    channels: int = 0
    unheard: tuple[str, ...] = ()
    """The critical rules whose alerts are routed to no channel."""
    dead_letters: Mapping[str, int] = field(default_factory=dict)
    """For each channel, the number of notifications that could not be delivered (dead letters)."""


async def _gather_facts(context: FeatureContext) -> Alerting:
    snapshot = await alert_service(context).snapshot(nearby=True)
    dead = count_dead_letters(snapshot.stored.deliveries.values())
    return Alerting(channels=len(snapshot.config.channels), unheard=snapshot.list_unrouted_rules(), dead_letters=dead)


@check(
    "no-alert-channel",
    "Alerts are not sent to anyone",
    "Failures go unnoticed until someone checks the cluster or a second failure causes an outage.",
    SOURCE,
)
def no_alert_channel(facts: Facts) -> Iterator[DoctorFinding]:
    if (alerting := facts.of_features.get(SOURCE)) is None:
        return
    if not alerting.channels:
        finding = warning if facts.objects else advice
        yield finding(
            "cluster",
            "no alert channel is configured",
            "dwctl alert channels add pager pagerduty --secret-file key.txt",
        )
    elif alerting.unheard:
        evidence = f"no channel receives the critical alerts of {join_first_few(alerting.unheard, 3)}"
        yield warning("cluster", evidence, "dwctl alert channels list")


@check(
    "undelivered-alerts",
    "Alert notifications could not be delivered",
    "Recipients have missed an alert, or still see one that is resolved.",
    SOURCE,
)
def undelivered_alerts(facts: Facts) -> Iterator[DoctorFinding]:
    for channel, count in facts.of_features[SOURCE].dead_letters.items() if SOURCE in facts.of_features else ():
        evidence = f"{counted(count, 'dead letter')} in the outbox"
        yield warning(f"channel {channel}", evidence, f"dwctl alert outbox list --channel {channel}")


CHECKS = FeatureChecks(checks=(no_alert_channel, undelivered_alerts), sources={SOURCE: _gather_facts})

"""Notifications, and channels that lead to the stand-ins."""

from dataclasses import replace
from typing import Any

from dwd.features.alerting.channels.core.channel import Channel, Kind, Secrets
from dwd.features.alerting.channels.core.checks import validate_channel
from dwd.features.alerting.channels.core.notification import Action, AlertLine, Attachment, Notification, Outcome
from dwd.features.alerting.channels.sender import deliver
from dwd.features.alerting.core.rule import Severity
from tests.support.fakes.manual_clock import EPOCH_MS, ManualClock
from tests.support.fakes.vendors import Vendor

PATIENT_SECONDS = 120.0
DOWN = Notification(
    action=Action.TRIGGER,
    dedup_key="dwd-7-a1",
    delivery_id="d1",
    cluster="lab",
    title="Node n2 is down",
    severity=Severity.CRITICAL,
    at_unix_ms=EPOCH_MS,
    text="The node does not answer.",
    labels={"node": "n2"},
    alerts=(AlertLine(rule="NodeDown", labels={"node": "n2"}, explanation="silent for 9 s", since_unix_ms=EPOCH_MS),),
    command="dwctl why n2",
    runbook="docs/alerts.md#nodedown",
)
ACKNOWLEDGED = replace(DOWN, action=Action.ACKNOWLEDGE, delivery_id="d2", by="operator/ann")
RESOLVED = replace(DOWN, action=Action.RESOLVE, delivery_id="d3")
PDF = Attachment(name="slo-2026-03.pdf", media_type="application/pdf", content=b"%PDF\r\n.\r\n" + bytes(range(256)))
REPORT = Notification(
    action=Action.MESSAGE,
    dedup_key="report/2026-03",
    delivery_id="d4",
    cluster="lab",
    title="SLOs of March",
    severity=Severity.INFO,
    at_unix_ms=EPOCH_MS,
    text="All were met.",
    attachments=(PDF,),
)


def filled(text: str, alerts: int = 1) -> Notification:
    """Returns a trigger that has the text wherever users or operators can put one."""
    labels = {f"label{number}": text for number in range(40)}
    line = AlertLine(rule="BucketFull", labels={"bucket": text}, explanation=text)
    texts: dict[str, Any] = dict.fromkeys(("dedup_key", "cluster", "title", "text", "command", "runbook", "by"), text)
    return replace(DOWN, labels={**labels, "node": text}, alerts=(line,) * alerts, **texts)


def channel_to(vendor: Vendor, **changes: Any) -> tuple[Channel, Secrets]:
    secrets = Secrets(url=vendor.url, key=vendor.key)
    endpoint = "" if vendor.url else vendor.endpoint
    channel = Channel(name=vendor.kind, kind=Kind(vendor.kind), endpoint=endpoint, networks=("127.0.0.1",))
    return replace(validate_channel(channel, secrets), **changes), secrets


async def send(vendor: Vendor, notification: Notification, seconds: float = PATIENT_SECONDS, **changes: Any) -> Outcome:
    return await deliver(*channel_to(vendor, **changes), notification, clock=ManualClock(), seconds=seconds)

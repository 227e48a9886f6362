"""Builds PagerDuty requests.

An alert becomes an event under its dedup key. A plain message becomes a change event, which pages nobody.

Source: PagerDuty, "Events API v2" and its OpenAPI document.
"""

import hashlib

from dwd.base.units import format_instant
from dwd.features.alerting.channels.core import message_text
from dwd.features.alerting.channels.core.channel import Channel, Secrets
from dwd.features.alerting.channels.core.exchange import Request, encode_json
from dwd.features.alerting.channels.core.message_text import fit_text, format_title, name_sender
from dwd.features.alerting.channels.core.notification import Action, Notification

ENDPOINT = "https://events.pagerduty.com"
ENDPOINT_EU = "https://events.eu.pagerduty.com"
SUMMARY_MAX = 1_024
NAME_MAX = 255
"""The maximum size in bytes of a dedup key, and of the source, component and class of an event."""
DETAILS_MAX = 32_000
LABELS_MAX = 32


def build_request(channel: Channel, secrets: Secrets, notification: Notification) -> Request:
    event: dict[str, object] = {"routing_key": secrets.key}
    path = "/v2/change/enqueue"
    if notification.action is Action.MESSAGE:
        event["payload"] = _build_payload(notification)
    else:
        path = "/v2/enqueue"
        event |= {"event_action": notification.action.value, "dedup_key": _fit_dedup_key(notification.dedup_key)}
    if notification.action is Action.TRIGGER:
        event |= {"client": "dwd", "payload": _build_payload(notification) | _build_routing_fields(notification)}
    return Request(
        url=channel.endpoint + path,
        body=encode_json(event),
        confirms=lambda answer: answer.status == 202 and answer.json_field("status") == "success",
    )


def _build_payload(notification: Notification) -> dict[str, object]:
    labels = sorted(notification.labels.items())[:LABELS_MAX]
    details = {
        "command": fit_text(notification.command, DETAILS_MAX),
        "details": fit_text(message_text.format_details_without_files(notification), DETAILS_MAX),
        "labels": {fit_text(name, NAME_MAX): fit_text(value, NAME_MAX) for name, value in labels},
    }
    return {
        "summary": fit_text(format_title(notification), SUMMARY_MAX),
        "source": fit_text(f"dwd cluster {name_sender(notification)}", NAME_MAX),
        "timestamp": format_instant(notification.at_unix_ms),
        "custom_details": {name: value for name, value in details.items() if value},
    }


def _build_routing_fields(notification: Notification) -> dict[str, object]:
    """Returns the fields that PagerDuty's own rules route by."""
    fields = {
        "severity": notification.severity.name.lower(),
        "class": notification.alerts[0].rule if notification.alerts else "",
        "component": notification.labels.get("node", ""),
    }
    return {name: fit_text(value, NAME_MAX) for name, value in fields.items() if value}


def _fit_dedup_key(key: str) -> str:
    """Returns the key, or its hash if it does not fit. Truncating it could merge two incidents."""
    return key if fit_text(key, NAME_MAX) == key else hashlib.sha256(key.encode(errors="replace")).hexdigest()

"""Builds OpsGenie requests. An incident's deduplication key is used as the OpsGenie alias.

A notification without an incident, such as a report, becomes an alert of the lowest priority.

Hazard: OpsGenie answers 202 before it processes a request. A delivery therefore looks successful even if it names a
team or schedule that does not exist.
Source: Atlassian, "Alert API" and "Heartbeat API" of OpsGenie.
"""

import hashlib
import re
from urllib.parse import quote

from dwd.features.alerting.channels.core import message_text
from dwd.features.alerting.channels.core.channel import Channel, Secrets
from dwd.features.alerting.channels.core.exchange import Request, encode_json
from dwd.features.alerting.channels.core.message_text import fit_text, format_title, name_sender
from dwd.features.alerting.channels.core.notification import Action, Notification

ENDPOINT = "https://api.opsgenie.com"
ENDPOINT_EU = "https://api.eu.opsgenie.com"
ENDPOINT_JSM = "https://api.atlassian.com/jsm/ops/integration"
"""The base URL of Jira Service Management, the successor of OpsGenie. It serves the same alert API."""
PRIORITIES = {"critical": "P1", "warning": "P3", "info": "P5"}
MESSAGE_MAX = 130
DESCRIPTION_MAX = 15_000
ENTITY_MAX = 512
USER_MAX = 100
TAG_MAX = 50
TAGS_MAX = 20
COMMAND_MAX = 2_000
LABELS_MAX = 16
LABEL_MAX = 180
"""The size limit of one label. With the limits above, an alert's details stay below OpsGenie's 8,000 characters."""
_HTML = str.maketrans({"<": "&lt;"})
"""Escapes "<", because OpsGenie renders HTML tags. Nothing else is escaped, because the text is also sent as SMS."""
_ALIAS = re.compile(r"[A-Za-z0-9][A-Za-z0-9._:-]{0,511}")


def build_request(channel: Channel, secrets: Secrets, notification: Notification) -> Request:
    verb = {Action.ACKNOWLEDGE: "acknowledge", Action.RESOLVE: "close"}.get(notification.action)
    if verb is None:
        return _build_request(channel, secrets, "/v2/alerts", _build_alert(channel, notification))
    path = f"/v2/alerts/{_make_alias(notification.dedup_key)}/{verb}?identifierType=alias"
    return _build_request(
        channel, secrets, path, {"source": "dwd", "user": fit_text(notification.by or "dwd", USER_MAX)}
    )


def build_heartbeat_request(channel: Channel, secrets: Secrets) -> Request:
    return _build_request(channel, secrets, f"/v2/heartbeats/{quote(channel.genie.heartbeat, safe='')}/ping", {})


def _build_request(channel: Channel, secrets: Secrets, path: str, document: object) -> Request:
    return Request(
        url=channel.endpoint + path,
        body=encode_json(document),
        headers={"Authorization": f"GenieKey {secrets.key}"},
        confirms=lambda answer: (
            answer.status == 202 and bool(answer.json_field("requestId") or answer.json_field("result"))
        ),
    )


def _build_alert(channel: Channel, notification: Notification) -> dict[str, object]:
    genie, severity = channel.genie, notification.severity.name.lower()
    labels = sorted(notification.labels.items())[:LABELS_MAX]
    tags = dict.fromkeys(fit_text(tag, TAG_MAX, _HTML) for tag in (*genie.tags, "dwd", *map(":".join, labels)))
    details = {fit_text(name, LABEL_MAX, _HTML): fit_text(value, LABEL_MAX, _HTML) for name, value in labels}
    description = message_text.format_details_without_files(notification)
    if notification.command:
        details["command"] = fit_text(notification.command, COMMAND_MAX, _HTML)
        description = f"Run: {notification.command}\n\n{description}"
    responders = [{"type": "team", "name": name} for name in genie.teams]
    return {
        "message": fit_text(format_title(notification), MESSAGE_MAX, _HTML),
        "alias": _make_alias(notification.dedup_key),
        "description": fit_text(description, DESCRIPTION_MAX, _HTML),
        "responders": responders + [{"type": "schedule", "name": name} for name in genie.schedules],
        "tags": list(tags)[:TAGS_MAX],
        "details": details,
        "entity": fit_text(f"dwd cluster {name_sender(notification)}", ENTITY_MAX, _HTML),
        "source": "dwd",
        "priority": "P5" if notification.action is Action.MESSAGE else {**PRIORITIES, **genie.priorities}[severity],
    }


def _make_alias(key: str) -> str:
    """Returns the deduplication key, or its hash if the key is not safe in a URL path."""
    return key if _ALIAS.fullmatch(key) else hashlib.sha256(key.encode(errors="replace")).hexdigest()

"""JSON schemas of what the vendors take, written from their published references.

They are stricter than the vendors in one way: a member that the reference does not name is refused.
Sources: PagerDuty's OpenAPI document of the Events API v2; OpsGenie's "Alert API"; Slack's Block Kit reference;
the schema of Adaptive Cards 1.4; Discord's "Execute Webhook" and "Embed Limits"; docs/monitoring.md#alerting-design.
"""

from typing import Any

Schema = dict[str, Any]


def text(most: int, least: int = 1) -> Schema:
    return {"type": "string", "minLength": least, "maxLength": most}


def record(required: Schema, optional: Schema | None = None) -> Schema:
    members = {**required, **(optional or {})}
    return {"type": "object", "properties": members, "required": list(required), "additionalProperties": False}


def items(each: Schema, most: int, least: int = 0) -> Schema:
    return {"type": "array", "items": each, "minItems": least, "maxItems": most}


def one_of(*values: object) -> Schema:
    return {"enum": list(values)}


FLAG = {"type": "boolean"}
STRING = {"type": "string"}
STRINGS = {"type": "object", "additionalProperties": STRING}
TIME = {"type": "string", "pattern": r"^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?(Z|[+-]\d\d:?\d\d)$"}

_ROUTING_KEY = {"routing_key": text(32, 32)}
_ABOUT = {"timestamp": TIME, "custom_details": {"type": "object"}}
_ALERT = record(
    {"summary": text(1024), "source": text(255), "severity": one_of("critical", "error", "warning", "info")},
    {**_ABOUT, "component": text(255), "group": text(255), "class": text(255)},
)
PAGERDUTY_EVENT = {
    "oneOf": [
        record(
            {**_ROUTING_KEY, "event_action": one_of("trigger"), "payload": _ALERT},
            {"dedup_key": text(255), "client": STRING, "client_url": STRING},
        ),
        record({**_ROUTING_KEY, "event_action": one_of("acknowledge", "resolve"), "dedup_key": text(255)}),
    ]
}
PAGERDUTY_CHANGE = record({**_ROUTING_KEY, "payload": record({"summary": text(1024)}, {**_ABOUT, "source": text(255)})})

_ACTOR = {"user": text(100), "source": text(100), "note": text(25_000)}
OPSGENIE_ACTION = record({}, _ACTOR)
OPSGENIE_ALERT = record(
    {"message": text(130)},
    {
        **_ACTOR,
        "alias": text(512),
        "description": text(15_000, 0),
        "responders": items(record({"type": one_of("team", "escalation", "schedule"), "name": text(100)}), 50),
        "tags": items(text(50), 20),
        "details": STRINGS,
        "entity": text(512),
        "priority": one_of("P1", "P2", "P3", "P4", "P5"),
    },
)


def _plain(most: int) -> Schema:
    return record({"type": one_of("plain_text"), "text": text(most)}, {"emoji": FLAG})


_SLACK_TEXT = {"oneOf": [_plain(3000), record({"type": one_of("mrkdwn"), "text": text(3000)}, {"verbatim": FLAG})]}
_BLOCKS = [
    record({"type": one_of("header"), "text": _plain(150)}),
    record({"type": one_of("section"), "text": _SLACK_TEXT}),
    record({"type": one_of("context"), "elements": items(_SLACK_TEXT, 10, 1)}),
]
SLACK = record(
    {"text": text(40_000)},
    {"blocks": items({"oneOf": _BLOCKS}, 50), "mrkdwn": FLAG, "unfurl_links": FLAG, "unfurl_media": FLAG},
)

_RUN = record(
    {"type": one_of("TextRun"), "text": STRING},
    {
        "color": one_of("Default", "Dark", "Light", "Accent", "Good", "Warning", "Attention"),
        "fontType": one_of("Default", "Monospace"),
        "isSubtle": FLAG,
        "size": one_of("Default", "Small", "Medium", "Large", "ExtraLarge"),
        "weight": one_of("Default", "Lighter", "Bolder"),
    },
)
_CARD = record(
    {
        "type": one_of("AdaptiveCard"),
        "version": one_of("1.2", "1.3", "1.4"),
        "body": items(record({"type": one_of("RichTextBlock"), "inlines": items(_RUN, 100, 1)}), 1000, 1),
    },
    {"msteams": record({"width": one_of("Full")})},
)
_ATTACHMENT = record(
    {"contentType": one_of("application/vnd.microsoft.card.adaptive"), "contentUrl": one_of(None), "content": _CARD}
)
TEAMS = record({"type": one_of("message"), "attachments": items(_ATTACHMENT, 1, 1)})

_EMBED = record(
    {},
    {
        "title": text(256),
        "description": text(4096),
        "color": {"type": "integer", "minimum": 0, "maximum": 0xFFFFFF},
        "footer": record({"text": text(2048)}),
        "fields": items(record({"name": text(256), "value": text(1024)}, {"inline": FLAG}), 25),
    },
)
DISCORD = record(
    {"embeds": items(_EMBED, 10, 1)},
    {"allowed_mentions": record({"parse": items(one_of("roles", "users", "everyone"), 3)})},
)

WEBHOOK = record(
    {
        "version": one_of(1),
        "action": one_of("trigger", "acknowledge", "resolve", "message"),
        "severity": one_of("info", "warning", "critical"),
        "time": TIME,
        **dict.fromkeys(("id", "dedup_key", "cluster", "region", "title", "text", "command", "runbook", "by"), STRING),
        "labels": STRINGS,
        "alerts": items(
            record(
                {"rule": STRING, "labels": STRINGS, "explanation": STRING, "since": {"oneOf": [TIME, one_of(None)]}}
            ),
            1000,
        ),
        "alerts_left_out": {"type": "integer", "minimum": 0},
        "attachments": items(record({"name": STRING, "media_type": STRING, "base64": STRING}), 16),
    }
)

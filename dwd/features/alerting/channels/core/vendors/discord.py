"""Builds Discord webhook requests. Each notification is one embed, with Markdown escaped and mentions disabled.

Source: Discord, "Execute Webhook", "Embed Limits" and "Allowed Mentions Object".
"""

from urllib.parse import parse_qsl, urlencode, urlsplit

from dwd.features.alerting.channels.core import message_text
from dwd.features.alerting.channels.core.channel import Secrets
from dwd.features.alerting.channels.core.exchange import Request, encode_json
from dwd.features.alerting.channels.core.message_text import fit_text
from dwd.features.alerting.channels.core.notification import Action, Notification
from dwd.features.alerting.core.rule import Severity

TITLE_MAX = 256
DESCRIPTION_MAX = 4_096
FIELD_MAX = 1_024
FOOTER_MAX = 256
"""The size limit of the footer. With the three limits above, an embed stays below Discord's 6,000 characters."""
_COLOURS = {Severity.CRITICAL: 0xD32F2F, Severity.WARNING: 0xF9A825, Severity.INFO: 0x1976D2}
_GREEN, _GREY = 0x2E7D32, 0x757575
_ESCAPES = str.maketrans({mark: f"\\{mark}" for mark in "\\*_~`|<>[]#@"})
_FENCED = "```\n{}\n```"


def build_request(secrets: Secrets, notification: Notification) -> Request:
    colours = {Action.TRIGGER: _COLOURS[notification.severity], Action.RESOLVE: _GREEN}
    embed: dict[str, object] = {
        "title": fit_text(message_text.headline(notification), TITLE_MAX, _ESCAPES),
        "color": colours.get(notification.action, _GREY),
        "footer": {"text": fit_text(message_text.format_origin(notification), FOOTER_MAX)},
    }
    if details := message_text.format_details_without_files(notification):
        embed["description"] = fit_text(details, DESCRIPTION_MAX, _ESCAPES)
    if command := message_text.suggested_command(notification):
        embed["fields"] = [{"name": "Run", "value": _format_command(command)}]
    return Request(
        url=_add_wait_parameter(secrets.url),
        body=encode_json({"embeds": [embed], "allowed_mentions": {"parse": []}}),
        confirms=lambda answer: answer.json_field("id") is not None,
    )


def _format_command(command: str) -> str:
    """Formats a command as a code block, or as escaped text if it has a backtick, which could end the block."""
    if "`" in command:
        return fit_text(command, FIELD_MAX, _ESCAPES)
    return _FENCED.format(fit_text(command, FIELD_MAX - len(_FENCED)))


def _add_wait_parameter(url: str) -> str:
    """Adds `wait=true`, without which Discord reports no error for a message that it drops."""
    parts = urlsplit(url)
    return parts._replace(query=urlencode({**dict(parse_qsl(parts.query)), "wait": "true"})).geturl()

"""Builds requests for Slack's incoming webhooks.

All text is sent as plain text, so a user-chosen name cannot mention a channel or hide a link.

Source: Slack, "Sending messages using incoming webhooks", "Formatting message text" and the Block Kit reference.
"""

from dwd.features.alerting.channels.core import message_text
from dwd.features.alerting.channels.core.channel import Secrets
from dwd.features.alerting.channels.core.exchange import Request, encode_json
from dwd.features.alerting.channels.core.message_text import fit_text
from dwd.features.alerting.channels.core.notification import Notification

HEADER_MAX = 150
TEXT_MAX = 3_000
_FENCE = "```"
_ESCAPES = str.maketrans({"&": "&amp;", "<": "&lt;", ">": "&gt;"})


def build_request(secrets: Secrets, notification: Notification) -> Request:
    headline = message_text.headline(notification)
    blocks: list[object] = [{"type": "header", "text": _format_plain(headline, HEADER_MAX)}]
    if details := message_text.format_details_without_files(notification):
        blocks.append({"type": "section", "text": _format_plain(details, TEXT_MAX)})
    if command := message_text.suggested_command(notification):
        blocks.append({"type": "section", "text": _format_command(command)})
    blocks.append({"type": "context", "elements": [_format_plain(message_text.format_origin(notification), TEXT_MAX)]})
    message = {
        "text": fit_text(headline, TEXT_MAX, _ESCAPES),
        "mrkdwn": False,
        "unfurl_links": False,
        "unfurl_media": False,
        "blocks": blocks,
    }
    return Request(url=secrets.url, body=encode_json(message), confirms=lambda answer: answer.body.strip() == b"ok")


def _format_plain(text: str, bytes_max: int) -> dict[str, object]:
    return {"type": "plain_text", "text": fit_text(text, bytes_max, _ESCAPES), "emoji": False}


def _format_command(command: str) -> dict[str, object]:
    """Formats a command as code, or as plain text if it has a backtick, which Slack cannot escape."""
    if "`" in command:
        return _format_plain(command, TEXT_MAX)
    code = fit_text(command, TEXT_MAX - 2 * len(_FENCE), _ESCAPES)
    return {"type": "mrkdwn", "text": f"{_FENCE}{code}{_FENCE}", "verbatim": True}

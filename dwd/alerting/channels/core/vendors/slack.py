"""Slack's incoming webhooks. All text is plain, so no name can mention a channel or hide a link.

Source: Slack, "Sending messages using incoming webhooks", "Formatting message text" and the Block Kit reference.
"""

from __future__ import annotations

from dwd.alerting.channels.core import wording
from dwd.alerting.channels.core.channel import Secrets
from dwd.alerting.channels.core.exchange import Request, encoded
from dwd.alerting.channels.core.notification import Notification
from dwd.alerting.channels.core.wording import fitted

HEADER_MAX = 150
TEXT_MAX = 3_000
_FENCE = "```"
_ESCAPES = str.maketrans({"&": "&amp;", "<": "&lt;", ">": "&gt;"})


def request(secrets: Secrets, notification: Notification) -> Request:
    headline = wording.headline(notification)
    blocks: list[object] = [{"type": "header", "text": _plain(headline, HEADER_MAX)}]
    if details := wording.details_without_files(notification):
        blocks.append({"type": "section", "text": _plain(details, TEXT_MAX)})
    if command := wording.command_of(notification):
        blocks.append({"type": "section", "text": _code(command)})
    blocks.append({"type": "context", "elements": [_plain(wording.origin(notification), TEXT_MAX)]})
    message = {
        "text": fitted(headline, TEXT_MAX, _ESCAPES),
        "mrkdwn": False,
        "unfurl_links": False,
        "unfurl_media": False,
        "blocks": blocks,
    }
    return Request(url=secrets.url, body=encoded(message), confirms=lambda answer: answer.body.strip() == b"ok")


def _plain(text: str, bytes_max: int) -> dict[str, object]:
    return {"type": "plain_text", "text": fitted(text, bytes_max, _ESCAPES), "emoji": False}


def _code(command: str) -> dict[str, object]:
    """Slack cannot escape a backtick, so a command that has one is shown as plain text."""
    if "`" in command:
        return _plain(command, TEXT_MAX)
    code = fitted(command, TEXT_MAX - 2 * len(_FENCE), _ESCAPES)
    return {"type": "mrkdwn", "text": f"{_FENCE}{code}{_FENCE}", "verbatim": True}

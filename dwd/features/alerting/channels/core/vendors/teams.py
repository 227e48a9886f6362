"""Builds Adaptive Cards for a Microsoft Teams workflow. All text is in `TextRun` elements, which ignore Markdown.

Source: Microsoft, "Create incoming webhooks with Workflows" and the schema of Adaptive Cards 1.4.
"""

from dwd.features.alerting.channels.core import message_text
from dwd.features.alerting.channels.core.channel import Secrets
from dwd.features.alerting.channels.core.exchange import Answer, Request, encode_json
from dwd.features.alerting.channels.core.message_text import fit_text
from dwd.features.alerting.channels.core.notification import Action, Notification
from dwd.features.alerting.core.rule import Severity

LINE_MAX = 1_000
DETAILS_MAX = 7_000
"""The size limit of a card's details, in UTF-8 bytes.

Teams accepts 28 KB, counted in UTF-16, which can take twice the space. The details and the card's other three lines
must therefore stay below 14 KB.
"""
_COLOURS = {Severity.CRITICAL: "Attention", Severity.WARNING: "Warning", Severity.INFO: "Accent"}


def build_request(secrets: Secrets, notification: Notification) -> Request:
    colour = {Action.TRIGGER: _COLOURS[notification.severity], Action.RESOLVE: "Good"}.get(notification.action)
    body = [_make_line(message_text.headline(notification), size="Medium", weight="Bolder", color=colour or "Default")]
    bytes_left = DETAILS_MAX
    for text in filter(str.strip, message_text.format_details_without_files(notification).splitlines()):
        bytes_left -= len(encode_json(line := _make_line(text)))
        body.append(line if bytes_left >= 0 else _make_line(message_text.ELLIPSIS))
        if bytes_left < 0:
            break
    if command := message_text.suggested_command(notification):
        body.append(_make_line(command, fontType="Monospace"))
    body.append(_make_line(message_text.format_origin(notification), size="Small", isSubtle=True))
    card = {"type": "AdaptiveCard", "version": "1.4", "msteams": {"width": "Full"}, "body": body}
    attachment = {"contentType": "application/vnd.microsoft.card.adaptive", "contentUrl": None, "content": card}
    return Request(
        url=secrets.url,
        body=encode_json({"type": "message", "attachments": [attachment]}),
        confirms=_is_confirmed,
    )


def _is_confirmed(answer: Answer) -> bool:
    """Returns whether Teams accepted the card. Workflows return 202 without HTML, and older connectors return "1"."""
    body = answer.body.strip()
    return body == b"1" or (answer.status == 202 and not body.startswith(b"<"))


def _make_line(text: str, **style: object) -> dict[str, object]:
    return {"type": "RichTextBlock", "inlines": [{"type": "TextRun", "text": fit_text(text, LINE_MAX), **style}]}

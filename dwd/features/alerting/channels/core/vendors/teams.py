"""Microsoft Teams, through a workflow that posts Adaptive Cards. Text stands in text runs, which know no Markdown.

Source: Microsoft, "Create incoming webhooks with Workflows" and the schema of Adaptive Cards 1.4.
"""

from __future__ import annotations

from dwd.features.alerting.channels.core import message_text
from dwd.features.alerting.channels.core.channel import Secrets
from dwd.features.alerting.channels.core.exchange import Answer, Request, encoded
from dwd.features.alerting.channels.core.message_text import fitted
from dwd.features.alerting.channels.core.notification import Action, Notification
from dwd.features.alerting.core.rule import Severity

LINE_MAX = 1_000
DETAILS_MAX = 7_000
"""Teams takes 28 KB, which it counts in UTF-16. With the other three lines a card stays below half of that."""
_COLOURS = {Severity.CRITICAL: "Attention", Severity.WARNING: "Warning", Severity.INFO: "Accent"}


def request(secrets: Secrets, notification: Notification) -> Request:
    colour = {Action.TRIGGER: _COLOURS[notification.severity], Action.RESOLVE: "Good"}.get(notification.action)
    body = [_line(message_text.headline(notification), size="Medium", weight="Bolder", color=colour or "Default")]
    room = DETAILS_MAX
    for text in filter(str.strip, message_text.details_without_files(notification).splitlines()):
        room -= len(encoded(line := _line(text)))
        body.append(line if room >= 0 else _line(message_text.ELLIPSIS))
        if room < 0:
            break
    if command := message_text.command_of(notification):
        body.append(_line(command, fontType="Monospace"))
    body.append(_line(message_text.origin(notification), size="Small", isSubtle=True))
    card = {"type": "AdaptiveCard", "version": "1.4", "msteams": {"width": "Full"}, "body": body}
    attachment = {"contentType": "application/vnd.microsoft.card.adaptive", "contentUrl": None, "content": card}
    return Request(
        url=secrets.url,
        body=encoded({"type": "message", "attachments": [attachment]}),
        confirms=_confirms,
    )


def _confirms(answer: Answer) -> bool:
    """A workflow answers 202, and never with a page. The connectors that came before workflows answer "1"."""
    body = answer.body.strip()
    return body == b"1" or (answer.status == 202 and not body.startswith(b"<"))


def _line(text: str, **style: object) -> dict[str, object]:
    return {"type": "RichTextBlock", "inlines": [{"type": "TextRun", "text": fitted(text, LINE_MAX), **style}]}

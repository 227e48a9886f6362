"""Builds the notification text that all channels share, and truncates it to a limit.

Hazard: labels contain names that users chose. This module returns plain text, which the channel must escape.
"""

from collections.abc import Mapping
from types import MappingProxyType

from dwd.base.escaping import escape_invisible
from dwd.base.manual import help_command
from dwd.base.store_names import format_store_name
from dwd.base.units import counted, format_time
from dwd.features.alerting.channels.core.notification import Action, AlertLine, Notification

ALERTS_SHOWN = 20
LINE_BYTES_MAX = 400
ELLIPSIS = "…"
_NO_ESCAPES: Mapping[int, str] = MappingProxyType({})


def fit_text(text: str, bytes_max: int, escapes: Mapping[int, str] = _NO_ESCAPES) -> str:
    """Escapes a text, and truncates it at a character boundary to fit in `bytes_max`.

    The limit is in UTF-8 bytes, because vendors count characters differently, but none counts more than the bytes.
    """
    text = escape_invisible(text[: bytes_max + 1], keep="\n\t")
    if len((whole := text.translate(escapes)).encode()) <= bytes_max:
        return whole
    fits, too_long = 0, len(text)
    while too_long - fits > 1:
        middle = (fits + too_long) // 2
        if len((text[:middle].translate(escapes) + ELLIPSIS).encode()) <= bytes_max:
            fits = middle
        else:
            too_long = middle
    return text[:fits].translate(escapes) + ELLIPSIS


def collapse_whitespace(text: str) -> str:
    return " ".join(text.split())


def name_sender(notification: Notification) -> str:
    return collapse_whitespace(format_store_name(notification.cluster, notification.region))


def format_title(notification: Notification) -> str:
    """Returns the title. That of a region begins with the sender, because regions often share a channel."""
    title = collapse_whitespace(notification.title)
    return f"{name_sender(notification)}: {title}" if notification.region else title


def headline(notification: Notification) -> str:
    """Returns a line such as "[Critical] Node n2 is down" or "[Resolved] Node n2 is down"."""
    title = format_title(notification)
    if notification.action is Action.MESSAGE:
        return title
    states = {Action.ACKNOWLEDGE: "Acknowledged", Action.RESOLVE: "Resolved"}
    return f"[{states.get(notification.action, notification.severity.title)}] {title}"


def suggested_command(notification: Notification) -> str:
    """Returns the suggested command, or an empty string if the incident is resolved."""
    return "" if notification.action is Action.RESOLVE else notification.command


def format_details(notification: Notification) -> str:
    """Returns the message body: who acted, the explanation, and the list of alerts.

    The suggested command and the line that names the sending cluster are not included.
    """
    done = {Action.ACKNOWLEDGE: "Acknowledged", Action.RESOLVE: "Resolved"}.get(notification.action)
    parts = (
        f"{done} by {notification.by}." if done and notification.by else "",
        notification.text.strip(),
        f"Runbook: {help_command(notification.runbook)}" if notification.runbook and not done else "",
        "\n".join(alert_lines(notification)),
    )
    return "\n\n".join(filter(None, parts))


def format_details_without_files(notification: Notification) -> str:
    """Returns the body for a channel that cannot carry attachments. The body names the omitted files."""
    names = ", ".join(attachment.name for attachment in notification.attachments)
    left_out = f"Attachments omitted (not supported by this channel): {names}" if names else ""
    return "\n\n".join(filter(None, (format_details(notification), left_out)))


def alert_lines(notification: Notification) -> list[str]:
    """Returns one line per alert, up to ALERTS_SHOWN. The total comes first, so truncation cannot hide it."""
    total, shown = len(notification.alerts) + notification.alerts_left_out, notification.alerts[:ALERTS_SHOWN]
    count = [f"{counted(total, 'alert')}:"] if total > 1 else []
    rest = [f"and {total - len(shown):,} more: dwctl alert list"] if total > len(shown) else []
    return [*count, *map(_format_alert_line, shown), *rest]


def format_origin(notification: Notification) -> str:
    """Returns the line that says which cluster sent the notification, and when."""
    return f"dwd cluster {name_sender(notification)}, {format_time(notification.at_unix_ms)}"


def _format_alert_line(alert: AlertLine) -> str:
    labels = "".join(f" {name}={value}" for name, value in sorted(alert.labels.items()))
    since = f" (since {format_time(alert.since_unix_ms)})" if alert.since_unix_ms else ""
    explanation = f": {alert.explanation}" if alert.explanation else ""
    return fit_text(collapse_whitespace(f"{alert.rule}{labels}{explanation}{since}"), LINE_BYTES_MAX)

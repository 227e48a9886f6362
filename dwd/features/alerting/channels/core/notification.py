"""Defines notifications and the outcomes of sending them.

Hazard: queued notifications are stored in the control Raft group, so existing records must stay readable. Fields may
only be added, and each new field needs a default.
"""

from collections.abc import Mapping
from dataclasses import field
from enum import Enum

from dwd.base.frozen import frozen
from dwd.features.alerting.core.rule import Severity


class Action(Enum):
    """What a notification does to the incident that its deduplication key identifies.

    A MESSAGE, such as a report, has no incident.
    """

    TRIGGER = "trigger"
    ACKNOWLEDGE = "acknowledge"
    RESOLVE = "resolve"
    MESSAGE = "message"


@frozen
class AlertLine:
    """One of the alerts that a notification is about."""

    rule: str
    labels: Mapping[str, str] = field(default_factory=dict)
    explanation: str = ""
    since_unix_ms: int = 0


@frozen
class Attachment:
    """An attached file. E-mail and the generic webhook send its content. Other channels show only its name."""

    name: str
    media_type: str
    content: bytes = field(repr=False)


@frozen
class Notification:
    """One message to a channel.

    Its texts are plain text. Each channel escapes them, and truncates them to its vendor's limits.
    """

    action: Action
    dedup_key: str
    """The key that identifies the incident. Its triggers, acknowledgment and resolution all carry this key."""
    delivery_id: str
    """The message's ID, which stays the same across retries. Receivers use it to drop duplicates."""
    cluster: str
    title: str
    severity: Severity
    at_unix_ms: int
    text: str = ""
    """What the alert means and what its impact is, or the body of a message."""
    labels: Mapping[str, str] = field(default_factory=dict)
    """The labels that all alerts in the notification share."""
    alerts: tuple[AlertLine, ...] = ()
    alerts_left_out: int = 0
    """How many more alerts this notification is about, besides those listed in `alerts`."""
    command: str = ""
    """The suggested command."""
    runbook: str = ""
    by: str = ""
    """The person who acknowledged or resolved the incident, if any."""
    attachments: tuple[Attachment, ...] = ()
    region: str = ""
    """The region of the sending cluster, if it has a name."""


@frozen(kw_only=False)
class Delivered:
    """The vendor accepted the notification."""


@frozen
class Retry:
    """A temporary failure, which is worth retrying. The notification may have arrived. `reason` contains no secret."""

    reason: str
    after_seconds: float = 0.0
    """The minimum wait that the vendor asked for."""


@frozen
class Refused:
    """A permanent failure: retries cannot succeed until an operator changes something. `reason` contains no secret."""

    reason: str
    hint: str = ""


Outcome = Delivered | Retry | Refused

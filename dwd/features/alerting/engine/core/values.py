"""Defines the records that the alert engine stores in the control Raft group.

There are two kinds of time. Fields that end in `unix_ms` hold wall clock time, for display and for calendar dates.
Fields that end in `steady_ms` are for timers. Steady time is the wall clock plus an offset that cancels its jumps
(`Head.offset_ms`).

Hazard: existing records must stay readable. Fields may only be added, and each new field needs a default.
"""

import re
from collections.abc import Mapping
from dataclasses import field
from enum import StrEnum

from dwd.base.errors import InvalidArgument
from dwd.base.frozen import frozen
from dwd.features.alerting.channels.core.notification import Action
from dwd.features.alerting.core.matchers import Matcher
from dwd.features.alerting.core.rule import Severity
from dwd.runtime.observability.query import Labels

AlertKey = tuple[str, Labels]
COMMENT_CHARACTERS_MAX = 200


class State(StrEnum):
    PENDING = "pending"
    FIRING = "firing"
    ACKNOWLEDGED = "acknowledged"
    RESOLVED = "resolved"


@frozen
class Head:
    """The engine's root record. Every change rewrites it with compare-and-swap, which serializes the changes."""

    evaluator: str = ""
    """The fencing token of the Raft leader that evaluates the alert rules. No other leader may store rule results."""
    offset_ms: int = 0
    steady_ms: int = 0
    """The steady time of the last change. Steady time never drops below this value."""
    numbers: Mapping[str, int] = field(default_factory=dict)
    """The last number assigned to each kind of record."""
    holds: Mapping[str, int] = field(default_factory=dict)
    """The steady time until which each channel is paused by its Retry-After."""
    outage_ended_unix_ms: int = 0
    """The end time of the latest control group quorum loss that the alert history records."""


@frozen
class Alert:
    """An alert: a rule whose condition is true for one set of labels. `number` is assigned when the alert fires."""

    rule: str
    labels: Labels
    severity: Severity
    state: State = State.PENDING
    number: int = 0
    value: float = 0.0
    explanation: str = ""
    since_unix_ms: int
    since_steady_ms: int = 0
    explained_steady_ms: int = 0
    clear_steady_ms: int | None = None
    """The steady time at which the alert's condition became false, or None."""
    fired_unix_ms: int = 0
    fired_steady_ms: int = 0
    acknowledged_unix_ms: int = 0
    acknowledged_by: str = ""
    acknowledged_after_ms: int | None = None
    resolved_unix_ms: int = 0
    resolved_by: str = ""
    resolved_after_ms: int = 0
    comment: str = ""

    @property
    def key(self) -> AlertKey:
        return self.rule, self.labels

    @property
    def name(self) -> str:
        return f"a{self.number}" if self.number else ""

    def all_labels(self) -> dict[str, str]:
        """Returns the labels that matchers test: the alert's own labels, plus "rule" and "severity"."""
        return {**dict(self.labels), "rule": self.rule, "severity": self.severity.name.lower()}


@frozen
class Group:
    """The key by which alerts are grouped. Only alerts with equal keys can share an incident."""

    rule: str
    severity: Severity
    policy: str
    channels: tuple[str, ...]
    """The channels of all steps of the escalation policy."""
    labels: Labels = ()


@frozen
class Incident:
    """Alerts that are sent together, under one dedup key. It ends when the last of them is resolved."""

    number: int
    dedup_key: str
    group: Group
    alerts: tuple[int, ...]
    opened_steady_ms: int
    title: str = ""
    labels: Labels = ()
    """The labels of the last message sent. `title` is that message's title."""
    told: tuple[str, ...] = ()
    told_steady_ms: int = 0
    updates: int = 0
    grown: bool = False
    """Whether alerts have joined since the last update was sent."""
    acknowledged: bool = False
    resolved_by: str = ""


@frozen
class Delivery:
    """An outbox entry: one message to send to one channel.

    `message` is the number of a separate record, which all deliveries of that message share.
    """

    number: int
    channel: str
    message: int
    dedup_key: str
    action: Action
    severity: Severity
    title: str
    queued_unix_ms: int
    attempts: int = 0
    due_steady_ms: int = 0
    """The steady time of the next attempt. For a dead letter, 0 means that it was refused and is not retried."""
    error: str = ""
    dead: bool = False

    @property
    def name(self) -> str:
        return f"d{self.number}"

    @property
    def delivery_id(self) -> str:
        """The ID that receivers see. Like the dedup key, it differs between clusters."""
        return f"{self.dedup_key}-{self.name}"

    @property
    def stream(self) -> tuple[str, str]:
        """The channel and dedup key. Deliveries that share both are made in the order of their numbers."""
        return self.channel, self.dedup_key


@frozen
class Silence:
    """Mutes the alerts that match all its matchers.

    A node in maintenance gets an implicit silence, which has no number and is not stored.
    """

    number: int = 0
    matchers: tuple[Matcher, ...]
    author: str
    comment: str = ""
    starts_unix_ms: int
    ends_unix_ms: int
    maintenance: bool = False

    @property
    def name(self) -> str:
        return f"s{self.number}" if self.number else ""

    def is_active(self, unix_ms: int) -> bool:
        return self.starts_unix_ms <= unix_ms < self.ends_unix_ms


@frozen
class Step:
    after_seconds: int = 0
    channels: tuple[str, ...]


@frozen
class Policy:
    """An escalation policy: which channels receive which alerts, and when."""

    name: str
    matchers: tuple[Matcher, ...] = ()
    steps: tuple[Step, ...]
    remind_seconds: int = 0
    group_by: tuple[str, ...] = ()


@frozen
class RuleOverride:
    """An operator's changes to a rule. None keeps the built-in value."""

    rule: str
    by: str = ""
    disabled: bool | None = None
    severity: Severity | None = None
    for_seconds: int | None = None
    clear_seconds: int | None = None
    threshold: float | None = None


@frozen
class Posted:
    """Records that a report was queued, so that it is queued only once."""

    key: str
    steady_ms: int


def parse_prefixed_id(text: str, letter: str, what: str) -> int:
    """Returns the number of an id like a17. Raises InvalidArgument."""
    if not re.fullmatch(f"{letter}[1-9][0-9]{{0,17}}", text):
        raise InvalidArgument("id.malformed", f"expected {what}, got {text[:40]!r}", hint=f"IDs look like {letter}17")
    return int(text[1:])


def validate_comment(comment: str) -> str:
    """Returns the comment. Raises InvalidArgument unless it is one short, printable line."""
    if len(comment) > COMMENT_CHARACTERS_MAX or not comment.isprintable():
        message = f"a comment must be one line of at most {COMMENT_CHARACTERS_MAX} characters"
        raise InvalidArgument("alert.comment", message, hint="put the details in a ticket and refer to it")
    return comment

"""A channel: where it sends to, and which alerts it takes.

Hazard: channels are records of control. These types may only gain fields, and those need defaults.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import field
from enum import Enum

from dwd.base.frozen import frozen
from dwd.features.alerting.core.matchers import Matcher, all_match
from dwd.features.alerting.core.rule import Severity


class Kind(Enum):
    """The vendor or protocol of a channel."""

    PAGERDUTY = "pagerduty"
    OPSGENIE = "opsgenie"
    SLACK = "slack"
    TEAMS = "teams"
    DISCORD = "discord"
    EMAIL = "email"
    WEBHOOK = "webhook"

    @property
    def keeps_incidents(self) -> bool:
        """The vendor merges triggers by their dedup key, and reminds people itself."""
        return self in {Kind.PAGERDUTY, Kind.OPSGENIE}


@frozen
class OpsGenieOptions:
    """The options specific to OpsGenie. `priorities` maps lower-case severity names to "P1" through "P5"."""

    teams: tuple[str, ...] = ()
    schedules: tuple[str, ...] = ()
    tags: tuple[str, ...] = ()
    priorities: Mapping[str, str] = field(default_factory=dict)
    heartbeat: str = ""


@frozen
class Mail:
    """What only e-mail has."""

    sender: str = ""
    recipients: tuple[str, ...] = ()
    user: str = ""


@frozen
class Channel:
    """All that may be shown of a channel."""

    name: str
    kind: Kind
    endpoint: str = ""
    """Scheme, host and port. OpsGenie and e-mail may have a path. That of a webhook is among its secrets."""
    severities: tuple[Severity, ...] = tuple(Severity)
    """Without any it gets only what names it, as a step of escalation does."""
    matchers: tuple[Matcher, ...] = ()
    reports: bool = False
    """It gets reports, such as the monthly one of SLOs."""
    networks: tuple[str, ...] = ()
    """The private networks that its address may lie in."""
    authority: bytes = b""
    """The authority (PEM) that signed the server's certificate, where the system does not know it."""
    genie: OpsGenieOptions = OpsGenieOptions()
    mail: Mail = Mail()
    changed_unix_ms: int = 0
    changed_by: str = ""

    def takes(self, severity: Severity, labels: Mapping[str, str]) -> bool:
        """Returns whether an alert is routed here. Its labels include "rule" and "severity"."""
        return severity in self.severities and all_match(self.matchers, labels)


@frozen
class Secrets:
    """What is sealed: the whole URL of a webhook, and a routing key, API key, signing key or password."""

    url: str = field(default="", repr=False)
    key: str = field(default="", repr=False)

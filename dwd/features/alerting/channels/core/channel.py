"""Defines a notification channel: its destination, and the alerts that it receives.

Hazard: these types are stored in the control Raft group, so existing records must stay readable. Fields may only be
added, and each new field needs a default.
"""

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
    def tracks_incidents(self) -> bool:
        """Whether the vendor merges triggers by their dedup key, and sends its own reminders."""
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
    """The options specific to e-mail."""

    sender: str = ""
    recipients: tuple[str, ...] = ()
    user: str = ""


@frozen
class Channel:
    """A channel's settings, without its secrets."""

    name: str
    kind: Kind
    endpoint: str = ""
    """The scheme, host and port. OpsGenie and e-mail may add a path. A webhook's path is stored as a secret."""
    severities: tuple[Severity, ...] = tuple(Severity)
    """The severities that the channel receives.

    If empty, the channel receives only notifications addressed to it by name, as in an escalation step.
    """
    matchers: tuple[Matcher, ...] = ()
    reports: bool = False
    """Whether the channel receives reports, such as the monthly SLO report."""
    networks: tuple[str, ...] = ()
    """The private networks (CIDR) that the channel may connect to."""
    authority: bytes = b""
    """The CA certificate (PEM) for the server, if the system does not already trust it."""
    genie: OpsGenieOptions = OpsGenieOptions()
    mail: Mail = Mail()
    changed_unix_ms: int = 0
    changed_by: str = ""

    def accepts_alert(self, severity: Severity, labels: Mapping[str, str]) -> bool:
        """Returns whether an alert is routed to this channel. `labels` includes "rule" and "severity"."""
        return severity in self.severities and all_match(self.matchers, labels)


@frozen
class Secrets:
    """A channel's secrets in plaintext: a webhook's full URL, and a routing key, API key, signing key or password."""

    url: str = field(default="", repr=False)
    key: str = field(default="", repr=False)

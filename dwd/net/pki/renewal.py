"""When a certificate is renewed, and when somebody has to be told that it was not.

A node renews its certificate once a third of its life is left. So an alarm means that renewing has been failing: of 90
days 30 are left when it begins, the first alarm comes at 21, the urgent one at 7. Shorter lives have shorter alarms.
"""

from __future__ import annotations

from datetime import timedelta
from enum import IntEnum

from cryptography import x509

from dwd.base.frozen import frozen

RENEW_AT = 3
"""A certificate is renewed when 1 / RENEW_AT of its lifetime is left."""
WARN = timedelta(days=21)
URGENT = timedelta(days=7)
WHOLE = timedelta(days=90)
"""The lifetime that both alarm thresholds assume."""
SLACK = timedelta(minutes=1)
BACKDATE = timedelta(minutes=10)
"""Clocks of the cluster may be off by minutes; a new certificate must already be valid on all of them."""


class Alarm(IntEnum):
    """How soon a certificate expires."""

    NONE = 0
    SOON = 1
    URGENT = 2
    EXPIRED = 3


@frozen
class Life:
    """How long a certificate is valid: its first and last moment, in Unix milliseconds."""

    begins_unix_ms: int
    ends_unix_ms: int

    def seconds_left(self, now_ms: int) -> float:
        """Returns a negative number once it has expired."""
        return (self.ends_unix_ms - now_ms) / 1000


def life_of(certificate: x509.Certificate) -> Life:
    return Life(
        begins_unix_ms=int(certificate.not_valid_before_utc.timestamp() * 1000),
        ends_unix_ms=int(certificate.not_valid_after_utc.timestamp() * 1000),
    )


def is_due(certificate: Life, authority: Life, lasting: timedelta, now_ms: int) -> bool:
    """Whether a node's certificate is to be renewed now, when one made now would last `lasting`.

    Also when it lasts longer than it should: the setting was shortened, or it predates short lifetimes. Not
    when a new one would expire with its authority as this one does.
    """
    left = timedelta(seconds=certificate.seconds_left(now_ms))
    reachable = min(lasting, timedelta(seconds=authority.seconds_left(now_ms)))
    if left > lasting + SLACK:
        return True
    return left <= lasting / RENEW_AT and left + SLACK / 10 < reachable


def alarm_of(life: Life, now_ms: int) -> Alarm:
    """Returns the alarm level for a certificate or authority with this validity period."""
    left = timedelta(seconds=life.seconds_left(now_ms))
    whole = timedelta(milliseconds=life.ends_unix_ms - life.begins_unix_ms) - BACKDATE
    scale = min(1.0, whole / WHOLE)
    if left <= timedelta(0):
        return Alarm.EXPIRED
    if left <= URGENT * scale:
        return Alarm.URGENT
    return Alarm.SOON if left <= WARN * scale else Alarm.NONE

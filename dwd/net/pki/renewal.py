"""Decides when to renew a certificate, and when to alert that renewal is failing.

A node renews when a third of the lifetime remains. For a 90-day certificate, renewal starts with 30 days left. If
renewal keeps failing, a warning is raised with 21 days left, and an urgent alert with 7. The thresholds scale down for
shorter lifetimes.
"""

from datetime import timedelta
from enum import IntEnum

from cryptography import x509

from dwd.base.frozen import frozen

RENEW_AT = 3
"""A certificate is renewed when 1 / RENEW_AT of its lifetime is left."""
WARN = timedelta(days=21)
URGENT = timedelta(days=7)
WHOLE = timedelta(days=90)
"""The certificate lifetime for which WARN and URGENT are defined. They scale down for shorter lifetimes."""
SLACK = timedelta(minutes=1)
BACKDATE = timedelta(minutes=10)
"""How far a new certificate's validity starts in the past, so that nodes with slow clocks accept it too."""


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
        """Returns the seconds until expiry, which are negative for an expired certificate."""
        return (self.ends_unix_ms - now_ms) / 1000


def get_validity_period(certificate: x509.Certificate) -> Life:
    return Life(
        begins_unix_ms=int(certificate.not_valid_before_utc.timestamp() * 1000),
        ends_unix_ms=int(certificate.not_valid_after_utc.timestamp() * 1000),
    )


def is_renewal_due(certificate: Life, authority: Life, lasting: timedelta, now_ms: int) -> bool:
    """Returns whether to renew a node's certificate now. `lasting` is the configured lifetime.

    A certificate is renewed once 1/RENEW_AT of `lasting` is left, unless the CA expires so soon that a new certificate
    would last no longer. It is also renewed if more than `lasting` is left, for example after the setting was
    shortened.
    """
    left = timedelta(seconds=certificate.seconds_left(now_ms))
    reachable = min(lasting, timedelta(seconds=authority.seconds_left(now_ms)))
    if left > lasting + SLACK:
        return True
    return left <= lasting / RENEW_AT and left + SLACK / 10 < reachable


def get_expiry_alarm(life: Life, now_ms: int) -> Alarm:
    """Returns the alarm level for a certificate or authority with this validity period."""
    left = timedelta(seconds=life.seconds_left(now_ms))
    whole = timedelta(milliseconds=life.ends_unix_ms - life.begins_unix_ms) - BACKDATE
    scale = min(1.0, whole / WHOLE)
    if left <= timedelta(0):
        return Alarm.EXPIRED
    if left <= URGENT * scale:
        return Alarm.URGENT
    return Alarm.SOON if left <= WARN * scale else Alarm.NONE

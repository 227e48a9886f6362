"""Encodes a bucket's object lock configuration, and computes the lock of a new version from it.

The configuration is stored as one line of text, such as:

    enabled
    enabled governance 30 days
    enabled compliance 1 years

The first form only allows versions to be locked. The others also give a default mode and retention period. New versions
get that retention unless their request specifies its own.
"""

from dwd.base.errors import Corrupt
from dwd.base.frozen import frozen
from dwd.base.numbers import parse_number
from dwd.base.units import DAY_MS
from dwd.base.versions import UNLOCKED, Lock, LockMode

_DAYS = {"days": 1, "years": 365}
_MODES = {"governance": LockMode.GOVERNANCE, "compliance": LockMode.COMPLIANCE}


@frozen
class LockRule:
    """The default retention of new versions. There is none if `mode` is NONE."""

    mode: LockMode = LockMode.NONE
    count: int = 0
    unit: str = "days"
    """Either "days" or "years". A year has 365 days."""

    @property
    def days(self) -> int:
        return self.count * _DAYS[self.unit]


def encode_rule(rule: LockRule) -> bytes:
    if rule.mode is LockMode.NONE:
        return b"enabled"
    return f"enabled {rule.mode.name.lower()} {rule.count} {rule.unit}".encode()


def decode_rule(document: bytes) -> LockRule | None:
    """Decodes a bucket's object lock configuration, or returns None if object lock is off. Raises Corrupt."""
    if not document:
        return None
    words = document.decode(errors="replace").split()
    if words == ["enabled"]:
        return LockRule()
    count = parse_number(words[2]) if len(words) == 4 else None
    if count is None or words[0] != "enabled" or words[1] not in _MODES or words[3] not in _DAYS:
        raise Corrupt("objects.lock_damaged", "the bucket's object lock configuration is corrupt")
    return LockRule(mode=_MODES[words[1]], count=count, unit=words[3])


def choose_version_lock(rule: LockRule | None, wanted: Lock | None, now_ms: int) -> Lock:
    """Returns the lock for a new version. If only a legal hold is requested, the default retention still applies."""
    if wanted is not None and wanted.mode is not LockMode.NONE:
        return wanted
    hold = wanted is not None and wanted.hold
    if rule is None or rule.mode is LockMode.NONE:
        return Lock(hold=hold) if hold else UNLOCKED
    return Lock(mode=rule.mode, until_unix_ms=now_ms + rule.days * DAY_MS, hold=hold)

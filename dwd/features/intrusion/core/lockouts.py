"""Lockouts and the allow-list, as control keeps them.

    credential  place       what it does
    key         address     the key is refused there, unless its account is familiar with that network
    key         UNFAMILIAR  the key is refused wherever its account is not familiar
    key         none        the key is refused everywhere; only its own signed requests can bring this about
    none        address     the address is blocked: each key gets one try there, and all failures get the same answer

An address may also be a network.
"""

from __future__ import annotations

from collections.abc import Iterable

from dwd.base.frozen import frozen
from dwd.base.units import DAY_SECONDS
from dwd.features.intrusion.core.cidr import overlap
from dwd.features.intrusion.core.detectors import Action, Detector
from dwd.features.intrusion.core.settings import LOCKOUT_SECONDS_MAX

OIDC_SUBJECT = "oidc/"
UNFAMILIAR = "unfamiliar"
GUESSERS_MAX = 400
MISUSERS_MAX = 100
"""Lockouts of keys that signed have room of their own, so that guessers cannot use it up."""
ALLOWANCES_MAX = 100
REPEAT_MS = DAY_SECONDS * 1000
"""A lockout is remembered for so long after its end."""


@frozen
class Subject:
    """Whom a finding or a lockout is about. With nothing named, that is the whole cluster."""

    who: str = ""
    """The account, as the doors name it: "user/NAME", "token/ID" or "operator/NAME"."""
    credential: str = ""
    place: str = ""

    @property
    def name(self) -> str:
        """What control keeps its lockout under."""
        return f"{self.credential}@{self.place}"

    def is_named(self, target: str) -> bool:
        """Returns whether an operator means this subject by a key, an account, an address or a network."""
        return target in {self.credential, self.who} or overlap(target, self.place)

    def __str__(self) -> str:
        owned = self.who and self.credential and not self.who.endswith(self.credential)
        caller = f"{self.credential} of {self.who}" if owned else self.who
        place = "unfamiliar networks" if self.place == UNFAMILIAR else self.place
        return " at ".join(filter(None, (caller, place))) or "the cluster"


@frozen
class Lockout:
    """A record of control. Its answer is SLOW or LOCK. `strikes` counts it and those that it repeats."""

    subject: Subject
    answer: Action
    detector: Detector
    since_ms: int
    until_ms: int
    strikes: int = 1


@frozen
class Allowance:
    """A record of control. Without detectors it holds for all, and with `until_ms` 0 for ever."""

    target: str
    detectors: tuple[Detector, ...] = ()
    until_ms: int = 0
    comment: str = ""
    author: str = ""

    def holds(self, now_ms: int) -> bool:
        return not 0 < self.until_ms <= now_ms


def is_allowed(allowances: Iterable[Allowance], detector: Detector, subject: Subject, now_ms: int) -> bool:
    return any(
        one.holds(now_ms) and (not one.detectors or detector in one.detectors) and subject.is_named(one.target)
        for one in allowances
    )


class Lockouts:
    """All that control keeps, also those that have ended. `changes` tells what was done to them; None is a removal."""

    def __init__(self, kept: Iterable[Lockout] = ()) -> None:
        self._by_name = {one.subject.name: one for one in kept}
        self.changes: dict[str, Lockout | None] = {}

    def in_force(self, now_ms: int) -> list[Lockout]:
        return [one for one in self._by_name.values() if now_ms < one.until_ms]

    def find(self, credential: str, place: str, now_ms: int) -> Lockout | None:
        """Returns the lockout of exactly this subject, if it is in force."""
        found = self._by_name.get(f"{credential}@{place}")
        return found if found is not None and now_ms < found.until_ms else None

    def impose(self, subject: Subject, answer: Action, detector: Detector, seconds: int, now_ms: int) -> Lockout | None:
        """Returns None where there is no room. A repetition lasts twice as long as the lockout before it."""
        last = self._by_name.get(subject.name)
        if last is None and not self._make_room(subject, now_ms):
            return None
        strikes = last.strikes + 1 if last is not None and now_ms - last.until_ms < REPEAT_MS else 1
        until_ms = now_ms + 1000 * min(seconds << (strikes - 1), LOCKOUT_SECONDS_MAX)
        made = Lockout(
            subject=subject, answer=answer, detector=detector, since_ms=now_ms, until_ms=until_ms, strikes=strikes
        )
        self._by_name[subject.name] = self.changes[subject.name] = made
        return made

    def _make_room(self, subject: Subject, now_ms: int) -> bool:
        alike = [one for one in self._by_name.values() if bool(one.subject.place) is bool(subject.place)]
        if len(alike) < (GUESSERS_MAX if subject.place else MISUSERS_MAX):
            return True
        oldest = min(alike, key=lambda one: one.until_ms)
        if now_ms < oldest.until_ms:
            return False
        del self._by_name[oldest.subject.name]
        self.changes[oldest.subject.name] = None
        return True

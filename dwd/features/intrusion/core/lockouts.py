"""Defines the lockouts and allow-list entries that the control Raft group stores.

A lockout names a credential, a place (an address or network), or both:

    credential  place       effect
    key         address     the key is refused at that address, unless its account has used that network before
    key         UNFAMILIAR  the key is refused in every network that its account has not used before
    key         none        the key is refused everywhere
    none        address     each chosen secret gets one try from there, and all failures get the same error

Only correctly signed requests can get a key refused everywhere, so an attacker without the secret cannot cause that.
"""

from collections.abc import Iterable

from dwd.base.frozen import frozen
from dwd.base.units import DAY_SECONDS
from dwd.features.intrusion.core.cidr import cidrs_overlap
from dwd.features.intrusion.core.detectors import Action, Detector
from dwd.features.intrusion.core.settings import LOCKOUT_SECONDS_MAX, SHORT_LOCKOUT_SECONDS, SHORT_LOCKOUT_SECONDS_MAX

OIDC_SUBJECT = "oidc/"
UNFAMILIAR = "unfamiliar"
GUESSERS_MAX = 400
MISUSERS_MAX = 100
"""The most lockouts for misuse of a valid key. The limit is separate, so that failed sign-ins cannot exhaust it."""
ALLOWANCES_MAX = 100
REPEAT_MS = DAY_SECONDS * 1000
"""How long a lockout is remembered after it ends, so that a repeat can be recognized."""


@frozen
class Subject:
    """The target of a detection or lockout. `place` is an address or network.

    A subject whose fields are all empty stands for the whole cluster.
    """

    who: str = ""
    """The account, as the APIs name it: "user/NAME", "token/ID" or "operator/NAME"."""
    credential: str = ""
    place: str = ""

    @property
    def name(self) -> str:
        """The record name of this subject's lockout in the control group."""
        return f"{self.credential}@{self.place}"

    def matches(self, target: str) -> bool:
        """Returns whether `target`, which is a key, account, address or network, matches this subject."""
        return target in {self.credential, self.who} or cidrs_overlap(target, self.place)

    def __str__(self) -> str:
        owned = self.who and self.credential and not self.who.endswith(self.credential)
        caller = f"{self.credential} of {self.who}" if owned else self.who
        place = "unfamiliar networks" if self.place == UNFAMILIAR else self.place
        return " at ".join(filter(None, (caller, place))) or "the cluster"


@frozen
class Lockout:
    """A stored lockout. `answer` is its action, SLOW or LOCK, and `strikes` counts consecutive lockouts."""

    subject: Subject
    answer: Action
    detector: Detector
    since_ms: int
    until_ms: int
    strikes: int = 1


@frozen
class Allowance:
    """An allow-list entry, which exempts `target` from attack detection.

    An empty `detectors` means all detectors. If `until_ms` is 0, the entry never expires.
    """

    target: str
    detectors: tuple[Detector, ...] = ()
    until_ms: int = 0
    comment: str = ""
    author: str = ""

    def is_active(self, now_ms: int) -> bool:
        return not 0 < self.until_ms <= now_ms


def is_on_allow_list(allowances: Iterable[Allowance], detector: Detector, subject: Subject, now_ms: int) -> bool:
    return any(
        entry.is_active(now_ms)
        and (not entry.detectors or detector in entry.detectors)
        and subject.matches(entry.target)
        for entry in allowances
    )


class Lockouts:
    """All stored lockouts, including expired ones. `changes` collects the updates, with None for a removal."""

    def __init__(self, kept: Iterable[Lockout] = ()) -> None:
        self._by_name = {lockout.subject.name: lockout for lockout in kept}
        self.changes: dict[str, Lockout | None] = {}

    def list_active(self, now_ms: int) -> list[Lockout]:
        return [lockout for lockout in self._by_name.values() if now_ms < lockout.until_ms]

    def find(self, credential: str, place: str, now_ms: int) -> Lockout | None:
        """Returns the lockout of exactly this subject, if it is in force."""
        lockout = self._by_name.get(f"{credential}@{place}")
        return lockout if lockout is not None and now_ms < lockout.until_ms else None

    def impose(self, subject: Subject, answer: Action, detector: Detector, seconds: int, now_ms: int) -> Lockout | None:
        """Adds and returns a lockout, or returns None if too many lockouts are active.

        A repeated lockout of the same subject lasts twice as long as the previous one, up to LOCKOUT_SECONDS_MAX.
        """
        return self._add(subject, answer, detector, seconds, LOCKOUT_SECONDS_MAX, now_ms)

    def impose_short(self, subject: Subject, answer: Action, detector: Detector, now_ms: int) -> Lockout | None:
        """Acts like `impose`, but even a repeated lockout lasts only minutes."""
        return self._add(subject, answer, detector, SHORT_LOCKOUT_SECONDS, SHORT_LOCKOUT_SECONDS_MAX, now_ms)

    def _add(
        self, subject: Subject, answer: Action, detector: Detector, seconds: int, seconds_max: int, now_ms: int
    ) -> Lockout | None:
        last = self._by_name.get(subject.name)
        if last is None and not self._make_room(subject, now_ms):
            return None
        strikes = last.strikes + 1 if last is not None and now_ms - last.until_ms < REPEAT_MS else 1
        until_ms = now_ms + 1000 * min(seconds << min(strikes - 1, seconds_max.bit_length()), seconds_max)
        lockout = Lockout(
            subject=subject, answer=answer, detector=detector, since_ms=now_ms, until_ms=until_ms, strikes=strikes
        )
        self._by_name[subject.name] = self.changes[subject.name] = lockout
        return lockout

    def _make_room(self, subject: Subject, now_ms: int) -> bool:
        same_kind = [
            lockout for lockout in self._by_name.values() if bool(lockout.subject.place) is bool(subject.place)
        ]
        if len(same_kind) < (GUESSERS_MAX if subject.place else MISUSERS_MAX):
            return True
        oldest = min(same_kind, key=lambda lockout: lockout.until_ms)
        if now_ms < oldest.until_ms:
            return False
        del self._by_name[oldest.subject.name]
        self.changes[oldest.subject.name] = None
        return True

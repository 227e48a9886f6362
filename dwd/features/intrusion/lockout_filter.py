"""Refuses the requests that a lockout covers, and limits the rate of throttled keys."""

import math
from collections.abc import Callable, Iterable, Iterator, Sequence

from dwd.base.clock import Clock
from dwd.base.errors import Busy, Unauthenticated
from dwd.base.units import format_time
from dwd.base.validation.rates import Rate, Rates
from dwd.features.intrusion.core.cidr import host_and_network_of
from dwd.features.intrusion.core.detectors import Action, Detector
from dwd.features.intrusion.core.directory import Directory
from dwd.features.intrusion.core.local_guesses import Link, LocalGuesses
from dwd.features.intrusion.core.lockouts import UNFAMILIAR, Allowance, Lockout, Lockouts, Subject, is_on_allow_list
from dwd.features.intrusion.core.settings import Policy

LOCKED_OUT = "security.locked_out"
SLOWED = "security.slowed"
_GUESSING = Detector.BRUTE_FORCE


class LockoutFilter:
    """Enforces the active lockouts on one node. `suspects` holds the credentials that have a lockout.

    A lockout for misuse also covers the keys that the key has created. One for guessing, which anybody can cause, does
    not.
    """

    def __init__(
        self,
        directory: Directory,
        policy: Policy,
        clock: Clock,
        list_children: Callable[[str], Iterable[str]] = lambda _: (),
    ) -> None:
        self._list_children, self._parents = list_children, dict[str, str]()
        self._directory, self._policy, self._clock = directory, policy, clock
        self._lockouts, self._guesses = Lockouts(), LocalGuesses()
        self._stored: Sequence[Lockout] = ()
        self._allowances: Sequence[Allowance] = ()
        self._rate_limiter = _build_rate_limiter(policy)
        self._next_end_ms = math.inf
        self.suspects: frozenset[str] = frozenset()
        self.on_follow: Callable[[frozenset[str]], None] = lambda _: None

    def update(self, policy: Policy, lockouts: Iterable[Lockout], allowances: Sequence[Allowance]) -> None:
        """Replaces the policy, the lockouts and the allow-list that this filter applies."""
        if policy.slow_rate != self._policy.slow_rate:
            self._rate_limiter = _build_rate_limiter(policy)
        self._stored = tuple(lockouts)
        renewed = self._guesses.apply_renewals(self._stored)
        active = [lockout for lockout in renewed if policy.watching and self._clock.unix_ms() < lockout.until_ms]
        subjects = [lockout.subject for lockout in active if lockout.subject.credential]
        misused = (subject.credential for subject in subjects if not subject.place)
        self._parents = {child: parent for parent in misused for child in self._list_children(parent)}
        self._policy, self._lockouts, self._allowances = policy, Lockouts(active), allowances
        self.suspects = frozenset(subject.credential for subject in subjects).union(self._parents)
        self._next_end_ms = min((lockout.until_ms for lockout in active), default=math.inf)
        self.on_follow(self.suspects)

    def count_guess(self, credential: str, address: str, link: Link | None) -> bool:
        """Counts a wrong secret for an existing credential. Returns false if it only repeats an earlier guess."""
        policy, now_ms = self._policy, self._clock.unix_ms()
        if policy.is_strict:
            return True
        if link is not None and not self._guesses.count_signature(credential, link, now_ms):
            return False
        known = self._directory.credential(credential)
        if known is None or known.is_generated:
            return True
        if link is not None:
            self._guesses.count_link(credential, address, link, policy.limits[_GUESSING], now_ms)
        may_lock = policy.answers[_GUESSING] is Action.LOCK
        if may_lock and self._guesses.count_guess(credential, address, policy.limits[_GUESSING], now_ms):
            self.update(policy, self._stored, self._allowances)
        return True

    def is_known_network(self, credential: str, address: str) -> bool:
        known, network = self._directory.credential(credential), host_and_network_of(address)[1]
        return known is not None and self._directory.familiar(known.who).knows(network, self._clock.unix_ms())

    def seconds_to_expiry(self) -> float:
        return (self._next_end_ms - self._clock.unix_ms()) / 1000

    def has_expired_lockout(self) -> bool:
        """Returns whether a lockout has expired since the last `update`.

        An expired lockout no longer applies, but its key stays in `suspects` until the next `update`.
        """
        return self._next_end_ms <= self._clock.unix_ms()

    def admit(self, credential: str, address: str, *, proved: bool) -> None:
        """Applies the lockouts to a request. Raises Unauthenticated or Busy.

        It is called before the credential is verified, and again afterwards with `proved` set.

        A throttle on secret guessing applies before verification. A throttle on a misused key applies after
        verification, so that an attacker without the secret cannot use up the key's allowed rate.
        """
        for lockout in self._find_lockouts(credential, address):
            if lockout.answer is Action.LOCK:
                raise self._find_address_block(credential, address) or _build_lockout_error("the key", lockout)
            of_guesses = bool(lockout.subject.place)
            if proved != of_guesses and self._rate_limiter.take(lockout.subject.name, self._clock.monotonic()):
                hint = "an operator can lift the limit with `dwctl security unlock`"
                raise Busy(SLOWED, "the key is throttled", hint=hint, retry_after_seconds=1)

    def mask_failure(self, credential: str, address: str) -> Unauthenticated | None:
        """Returns the error to send instead of the true reason for a failed sign-in, or None to send the true reason.

        The true reason would tell a blocked address which keys exist. It would also tell a locked-out attacker which
        guess of a secret was right.
        """
        lock = next(
            (lockout for lockout in self._find_lockouts(credential, address) if lockout.answer is Action.LOCK), None
        )
        return self._find_address_block(credential, address) or (
            _build_lockout_error("the key", lock) if lock else None
        )

    def spares_link(self, credential: str, address: str, link: Link) -> bool:
        """Returns whether the presigned URL is exempt from all lockouts of its key."""
        lockouts = self._find_lockouts(credential, address)
        if self._policy.is_strict or any(lockout.detector is not _GUESSING for lockout in lockouts):
            return False
        limit, now_ms = self._policy.limits[_GUESSING], self._clock.unix_ms()
        return self._guesses.may_try_link(credential, address, link, limit, now_ms)

    def _find_lockouts(self, credential: str, address: str) -> Iterator[Lockout]:
        """Yields the credential's lockouts that apply to the address."""
        if credential in self.suspects:
            host, network = host_and_network_of(address)
            for place in dict.fromkeys(("", host, network, UNFAMILIAR)):
                lockout = self._lockouts.find(credential, place, self._clock.unix_ms())
                if lockout is not None and self._applies_to(lockout, lockout.subject.who, credential, address):
                    yield lockout
        if parent := self._parents.get(credential):
            for lockout in self._find_lockouts(parent, address):
                if not lockout.subject.place and self._applies_to(lockout, lockout.subject.who, credential, address):
                    yield lockout

    def _find_address_block(self, credential: str, address: str) -> Unauthenticated | None:
        """Returns the one error that all failed sign-ins from a blocked address get, or None if it is not blocked."""
        for place in host_and_network_of(address):
            if (block := self._lockouts.find("", place, self._clock.unix_ms())) is not None:
                known = self._directory.credential(credential)
                if self._applies_to(block, known.who if known else "", credential, address):
                    return _build_lockout_error("the address", block)
        return None

    def _applies_to(self, lockout: Lockout, who: str, credential: str, address: str) -> bool:
        (host, network), now_ms = host_and_network_of(address), self._clock.unix_ms()
        if is_on_allow_list(
            self._allowances, lockout.detector, Subject(who=who, credential=credential, place=host), now_ms
        ):
            return False
        place = lockout.subject.place
        if not place or not who or (self._policy.lock_familiar and place != UNFAMILIAR):
            return True
        return not self._directory.familiar(who).knows(network, now_ms)


def _build_rate_limiter(policy: Policy) -> Rates:
    return Rates(Rate(per_second=policy.slow_rate, burst=policy.slow_rate))


def _build_lockout_error(what: str, lockout: Lockout) -> Unauthenticated:
    hint = "an operator can lift the lockout early with `dwctl security unlock`"
    return Unauthenticated(LOCKED_OUT, f"{what} is locked out until {format_time(lockout.until_ms)}", hint=hint)

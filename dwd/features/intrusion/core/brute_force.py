"""Detects attacks in failed sign-ins: brute force, spraying, enumeration, and guessing from many addresses.

Invariant: failed sign-ins never lock an account out of a known network, which is one from which it recently signed in.
The setting `security.lock_familiar` turns this protection off. Failures against a generated secret only alert, unless
lockouts are strict.
Source: Microsoft Entra, "smart lockout", for treating known networks separately.
"""

from collections.abc import Hashable

from dwd.base.units import HOUR_SECONDS
from dwd.base.work import Work
from dwd.features.intrusion.core.activity import Failures
from dwd.features.intrusion.core.cidr import host_and_network_of
from dwd.features.intrusion.core.detections import Round, format_window
from dwd.features.intrusion.core.detectors import FAMILIAR_TIMES, TABLE, WIDER, Detector
from dwd.features.intrusion.core.lockouts import UNFAMILIAR, Subject
from dwd.features.intrusion.core.windows import Counts, Members

_GENERATED = "a generated secret cannot be guessed, so see `dwctl why refusals` for a misconfigured client"
_MESSAGES = {
    Detector.SPRAYING: "different keys were tried with wrong secrets",
    Detector.ENUMERATION: "unknown keys were tried",
    Detector.DISTRIBUTED: "addresses failed to sign in",
}


class SignInDetectors:
    """Detects attacks by counting failed sign-ins in sliding windows. A detection resets the count that caused it."""

    def __init__(self) -> None:
        self.by_address = Counts(HOUR_SECONDS)
        """The number of failed sign-ins from each address in the last hour. It is shown to operators."""
        self._wrong = Counts(TABLE[Detector.BRUTE_FORCE].seconds)
        self._different = {detector: Members(TABLE[detector].seconds) for detector in _MESSAGES}

    def analyze(self, round_: Round, failures: Failures) -> Work[None]:
        address = failures.address
        _ = self.by_address.add(address, failures.count, round_.now_ms)
        for claimed, count in failures.keys.items():
            if (credential := round_.directory.credential(claimed)) is not None:
                spared = _GENERATED if credential.is_generated and not round_.policy.is_strict else ""
                caller = Subject(who=credential.who, credential=claimed, place=address)
                self._count_wrong_secret(round_, caller, count, spared)
                yield
        for unknown in failures.unknown:
            self._count_tried_key(round_, Detector.ENUMERATION, Subject(place=address), unknown)
        if failures.unknown:
            self._count_failing_address(round_, Subject(place=address))
        yield

    def _count_wrong_secret(self, round_: Round, caller: Subject, count: int, spared: str) -> None:
        """Counts failures with an existing key. `spared` is the reason why they must not lock anything, if any."""
        address, network = host_and_network_of(caller.place)
        familiar = round_.known_networks(caller.who).knows(network, round_.now_ms)
        locked = round_.lockouts.find(caller.credential, address, round_.now_ms)
        if round_.is_watched(Detector.BRUTE_FORCE, caller) and not locked:
            limit = round_.policy.limits[Detector.BRUTE_FORCE]
            if familiar and not round_.policy.lock_familiar:
                known = "this is a known network for the account"
                self._count_failures(round_, caller, address, count, limit * FAMILIAR_TIMES, known)
            elif spared:
                self._count_failures(round_, caller, address, count, limit, spared)
            else:
                blocked = not familiar and any(
                    round_.lockouts.find("", cidr, round_.now_ms) for cidr in (address, network)
                )
                self._count_failures(round_, caller, address, count, 1 if blocked else limit)
                # A single address must not get its whole network locked out.
                self._count_failures(round_, caller, network, min(count, limit), limit * WIDER)
        if not familiar:
            self._count_tried_key(round_, Detector.SPRAYING, caller, caller.credential, spared)
            self._count_failing_address(round_, caller)

    def _count_failures(
        self, round_: Round, caller: Subject, place: str, count: int, limit: int, spared: str = ""
    ) -> None:
        subject = Subject(who=caller.who, credential=caller.credential, place=place)
        total = self._wrong.add(subject.name, count, round_.now_ms)
        if total >= limit:
            self._wrong.forget(subject.name)
            text = f"{total:,} sign-ins failed {format_window(Detector.BRUTE_FORCE)}"
            text = text if limit > 1 else "a sign-in from a blocked address failed"
            round_.report(Detector.BRUTE_FORCE, subject, text, address=caller.place, spared=spared)

    def _count_tried_key(
        self, round_: Round, detector: Detector, caller: Subject, key: Hashable, spared: str = ""
    ) -> None:
        """Counts a key that an address has tried, both for the address and for its network.

        Nothing is counted once the address is blocked, so that it does not get its whole network blocked too.
        """
        address, network = host_and_network_of(caller.place)
        if round_.is_watched(detector, caller) and not round_.lockouts.find("", address, round_.now_ms):
            self._count_distinct_and_report(round_, detector, Subject(place=address), key, caller.place, spared=spared)
            self._count_distinct_and_report(
                round_, detector, Subject(place=network), key, caller.place, WIDER, spared=spared
            )

    def _count_failing_address(self, round_: Round, caller: Subject) -> None:
        """Counts one more failing address, both for this key and overall."""
        if round_.is_watched(Detector.DISTRIBUTED, caller):
            if caller.credential:
                key = Subject(who=caller.who, credential=caller.credential, place=UNFAMILIAR)
                self._count_distinct_and_report(round_, Detector.DISTRIBUTED, key, caller.place, caller.place)
            self._count_distinct_and_report(round_, Detector.DISTRIBUTED, Subject(), caller.place, caller.place, WIDER)

    def _count_distinct_and_report(
        self,
        round_: Round,
        detector: Detector,
        subject: Subject,
        member: Hashable,
        address: str,
        times: int = 1,
        *,
        spared: str = "",
    ) -> None:
        window = self._different[detector]
        name = f"{subject.name} {bool(spared)}"  # failures that only alert must not reset the count of the others
        total = window.add(name, member, round_.now_ms)
        if total >= round_.policy.limits[detector] * times:
            window.forget(name)
            round_.report(
                detector,
                subject,
                f"{total:,} {_MESSAGES[detector]} {format_window(detector)}",
                address=address,
                spared=spared,
            )

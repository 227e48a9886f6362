"""Runs the attack detectors on the activity reports of all nodes, and limits the rate of recorded detections.

It also contains the detectors for accepted requests, such as floods and mass deletes.
"""

import heapq
from collections.abc import Sequence

from dwd.base.units import HOUR_SECONDS, MINUTE_SECONDS
from dwd.base.validation.rates import Rate, Rates
from dwd.base.work import Work
from dwd.features.intrusion.core.activity import Report, Use
from dwd.features.intrusion.core.brute_force import SignInDetectors
from dwd.features.intrusion.core.cidr import host_and_network_of
from dwd.features.intrusion.core.detections import CHANGES_MAX, Detection, Round, format_window
from dwd.features.intrusion.core.detectors import TABLE, Detector
from dwd.features.intrusion.core.lockouts import OIDC_SUBJECT, Subject
from dwd.features.intrusion.core.windows import Counts, Members

OF_A_SUBJECT = Rate(per_second=1 / (10 * MINUTE_SECONDS), burst=1)
OF_A_DETECTOR = Rate(per_second=1 / 10, burst=30)
"""Rate limits on recorded detections, for each subject (such as a key or address) and for each detector.

A detection that locks out or throttles is always recorded, because the number of lockouts is already bounded.
"""
STEPS_IN_A_PIECE = 16
PRIVILEGE_SECONDS = HOUR_SECONDS
"""Deletes are watched for this long after a change of privileges."""
_MESSAGES = {
    Detector.RATE: "{:,} requests were received",
    Detector.MASS_DELETE: "{:,} objects were deleted",
    Detector.RANSOMWARE: "about {:,} objects were read and overwritten with random bytes",
    Detector.LISTING_SWEEP: "{:,} buckets of other owners were listed or probed",
}


class Analyzer:
    """Runs all detectors, and holds their sliding-window counts for the whole cluster."""

    def __init__(self) -> None:
        self._guessing, self._misuse = SignInDetectors(), Misuse()
        self._of_subjects, self._of_detectors = Rates(OF_A_SUBJECT), Rates(OF_A_DETECTOR)

    def analyze(self, round_: Round, reports: Sequence[Report]) -> Work[None]:
        """Analyzes the reports, and adds the detections and lockouts to `round_`."""
        for step, _ in enumerate(self._analyze_in_steps(round_, reports), 1):
            if not step % STEPS_IN_A_PIECE:
                yield

    def should_record(self, finding: Detection, now_seconds: float) -> bool:
        """Returns whether the rate limits allow recording the detection. `now_seconds` is a monotonic time."""
        if finding.lockout is not None:
            return True
        repeated = self._of_subjects.take(f"{finding.detector} {finding.subject}", now_seconds)
        return not repeated and not self._of_detectors.take(finding.detector, now_seconds)

    def top_failing_addresses(self, now_ms: int, most: int) -> list[tuple[str, int]]:
        """Returns the addresses with the most failed sign-ins in the last hour, and their counts."""
        return heapq.nlargest(most, self._guessing.by_address.totals(now_ms), key=lambda pair: pair[1])

    def _analyze_in_steps(self, round_: Round, reports: Sequence[Report]) -> Work[None]:
        """Analyzes accepted requests first, then failed sign-ins.

        A successful sign-in makes its network a known network of the account, where failures do not cause a lockout by
        default. This order therefore protects a caller who mistyped a secret and then signed in.
        """
        for report in reports:
            for use in report.uses:
                self._misuse.analyze(round_, use)
                yield
        for report in reports:
            for failures in report.failures:
                yield from self._guessing.analyze(round_, failures)


class Misuse:
    """Detects request floods, mass deletes, ransomware and listing sweeps. A detection clears its sliding window."""

    def __init__(self) -> None:
        summed = (Detector.RATE, Detector.MASS_DELETE, Detector.RANSOMWARE)
        self._counts: dict[Detector, Counts] = {kind: Counts(TABLE[kind].seconds) for kind in summed}
        self._listed = Members(TABLE[Detector.LISTING_SWEEP].seconds)
        self._regranted = Counts(PRIVILEGE_SECONDS)

    def analyze(self, round_: Round, use: Use) -> None:
        address, network = host_and_network_of(use.address)
        caller = Subject(who=use.who, credential=use.credential, place=address)
        # Whoever holds a presigned URL has proved nothing about the account's networks.
        is_account = bool(use.who) and not use.who.startswith(OIDC_SUBJECT)  # a provider has unlimited subjects
        new = is_account and bool(network) and not use.presigned and _learn_network(round_, caller, network)
        if use.regranted:
            _ = self._regranted.add(use.bucket, 1, round_.now_ms)
        # Traffic from a new network is counted separately, so the owner's work neither inflates nor hides it.
        account = f"{use.who or address} {new}"
        amounts = (
            (Detector.RATE, f"{account} {use.credential}", use.requests),
            (Detector.MASS_DELETE, account, use.deletes),
            (Detector.RANSOMWARE, account, use.scrambled),
        )
        for detector, counted, amount in amounts:
            if not amount or not round_.is_watched(detector, caller):
                continue
            cause = self._find_privilege_change(round_, use) if detector is Detector.MASS_DELETE else ""
            if cause or detector is not Detector.MASS_DELETE:
                total = self._counts[detector].add(counted, amount, round_.now_ms)
                if _report_if_at_limit(round_, detector, use, total, new=new, cause=cause):
                    self._counts[detector].forget(counted)
        foreign = use.listed and use.bucket and (not use.who or round_.directory.owner(use.bucket) != use.who)
        if foreign and round_.is_watched(Detector.LISTING_SWEEP, caller):
            total = self._listed.add(account, use.bucket, round_.now_ms)
            if _report_if_at_limit(round_, Detector.LISTING_SWEEP, use, total, new=new):
                self._listed.forget(account)

    def _find_privilege_change(self, round_: Round, use: Use) -> str:
        """Describes a recent change to the caller's privileges, or returns "" if there was none."""
        if self._regranted.total(use.bucket, round_.now_ms):
            return "the bucket's permissions were changed"
        credential = round_.directory.credential(use.credential) if use.credential else None
        if credential is None or round_.now_ms - credential.created_ms > PRIVILEGE_SECONDS * 1000:
            return ""
        if 0 < round_.known_networks(use.who).since_ms < credential.created_ms:
            return "this key was added to the account"
        young = round_.now_ms - credential.admin_since_ms <= PRIVILEGE_SECONDS * 1000
        if young and any(admin.admin_since_ms < credential.admin_since_ms for admin in round_.directory.admins()):
            return "this administrator was created"
        return ""


def _learn_network(round_: Round, caller: Subject, network: str) -> bool:
    """Adds the network to the account's known networks, and returns `KnownNetworks.is_new` for it."""
    before = round_.known_networks(caller.who)
    after = before.with_use(network, round_.now_ms)
    new = after.is_new(network, round_.now_ms, learning_seconds=round_.policy.learning_seconds)
    if after is not before and len(round_.learnt) < CHANGES_MAX:
        round_.learnt[caller.who] = after
        if new and not before.knows(network, round_.now_ms) and round_.is_watched(Detector.NEW_NETWORK, caller):
            subject = Subject(who=caller.who, credential=caller.credential, place=network)
            text = "the account was used from this network for the first time"
            round_.report(Detector.NEW_NETWORK, subject, text, address=caller.place)
    return new


def _report_if_at_limit(round_: Round, detector: Detector, use: Use, total: int, *, new: bool, cause: str = "") -> bool:
    """Reports a detection if `total` has reached the detector's limit. Returns whether the limit was reached."""
    if total < round_.policy.limits[detector]:
        return False
    address = host_and_network_of(use.address)[0]
    subject = Subject(who=use.who, credential=use.credential, place="" if use.who else address)
    text = f"{_MESSAGES[detector].format(total)} {format_window(detector)}"
    text += (f" after {cause}" if cause else "") + (", from a network that is new to the account" if new else "")
    round_.report(detector, subject, text, address=address, bucket=use.bucket, new_network=new)
    return True

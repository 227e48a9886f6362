"""Holds the inputs and results of one round of attack analysis, and chooses the action for each detection.

Invariant: the last administrator is never locked out. Neither is a caller that uses no access key or token.
"""

from collections import Counter
from collections.abc import Sequence

from dwd.base.frozen import frozen
from dwd.base.units import format_duration
from dwd.features.intrusion.core.detectors import TABLE, Action, Detector
from dwd.features.intrusion.core.directory import Directory, KnownNetworks
from dwd.features.intrusion.core.lockouts import Allowance, Lockout, Lockouts, Subject, is_on_allow_list
from dwd.features.intrusion.core.settings import Policy

CHANGES_MAX = 50
"""About how many lockouts one round may change. The same limit applies to accounts whose known networks change.

An attack that continues is detected again in a later round.
"""
_BLOCKING = frozenset({Detector.SPRAYING, Detector.ENUMERATION})


@frozen
class Detection:
    """A suspected attack. `answer` is the action taken: NOTE, ALERT, SLOW or LOCK. The last two have a lockout."""

    detector: Detector
    subject: Subject
    text: str
    answer: Action
    address: str = ""
    bucket: str = ""
    lockout: Lockout | None = None


class Round:
    """The inputs and results of one analysis of activity reports.

    `findings` collects the detections, and `lockouts` tracks changed lockouts. `learnt` holds each account's updated
    known networks.
    """

    def __init__(
        self, *, now_ms: int, policy: Policy, directory: Directory, lockouts: Lockouts, allowances: Sequence[Allowance]
    ) -> None:
        self.now_ms, self.policy, self.directory, self.lockouts = now_ms, policy, directory, lockouts
        self._allowances = allowances
        self.findings: list[Detection] = []
        self.learnt: dict[str, KnownNetworks] = {}

    def known_networks(self, who: str) -> KnownNetworks:
        return self.learnt.get(who) or self.directory.familiar(who)

    def is_watched(self, detector: Detector, caller: Subject) -> bool:
        """Returns whether the detector counts what this caller does."""
        return self.policy.answers[detector] is not Action.OFF and not is_on_allow_list(
            self._allowances, detector, caller, self.now_ms
        )

    def report(
        self,
        detector: Detector,
        subject: Subject,
        text: str,
        *,
        address: str = "",
        bucket: str = "",
        new_network: bool = False,
        spared: str = "",
    ) -> None:
        """Records a detection, and takes the action that the policy sets for its detector.

        If `spared` is given, it explains why the subject must not be throttled or locked out. An alert is raised
        instead.
        """
        answer, lockout = self.policy.answers[detector], None
        if answer is Action.AUTO:
            answer = TABLE[detector].strong if new_network else Action.ALERT
        if answer in {Action.SLOW, Action.LOCK}:
            if not spared and (subject.credential or detector in _BLOCKING):
                if answer is Action.LOCK and self._is_last_admin(subject):
                    answer, text = Action.SLOW, f"{text}; the last administrator is never locked out"
                held = self.lockouts.find(subject.credential, subject.place, self.now_ms)
                if held is not None and held.answer in {answer, Action.LOCK}:
                    return
                lockout = self._add_lockout(subject, answer, detector)
                spared = "" if lockout else "the lockout limit has been reached"
            if lockout is None:
                answer, text = Action.ALERT, f"{text}; {spared}" if spared else text
        self.findings.append(
            Detection(
                detector=detector,
                subject=subject,
                text=text,
                answer=answer,
                address=address,
                bucket=bucket,
                lockout=lockout,
            )
        )

    def _add_lockout(self, subject: Subject, answer: Action, detector: Detector) -> Lockout | None:
        if subject.place and len(self.lockouts.changes) >= CHANGES_MAX:
            return None
        if detector is Detector.BRUTE_FORCE and self.policy.has_short_lockouts:
            return self.lockouts.impose_short(subject, answer, detector, self.now_ms)
        return self.lockouts.impose(subject, answer, detector, self.policy.lockout_seconds, self.now_ms)

    def _is_last_admin(self, subject: Subject) -> bool:
        """Returns whether the subject is an administrator, and no other administrator has an unlocked credential.

        Users and tokens are counted separately, because they cannot replace each other. If the subject is to be locked
        out everywhere, another credential counts as locked only if it is also locked out everywhere. Lockouts at
        specific addresses are ignored then, because anyone can cause them by failing to sign in.
        """
        own = self.directory.credential(subject.credential) if subject.credential else None
        if own is None or not own.admin_since_ms:
            return False
        kind = own.who.partition("/")[0]
        held = (lockout.subject for lockout in self.lockouts.list_active(self.now_ms) if lockout.answer is Action.LOCK)
        locked = {target.credential for target in held if target.credential and (subject.place or not target.place)}
        others = Counter(
            admin.who for admin in self.directory.admins() if admin.who.startswith(kind) and admin.who != own.who
        )
        return others <= Counter(key.who for key in map(self.directory.credential, locked) if key is not None)


def format_window(detector: Detector) -> str:
    """Returns the end of a detection's message, such as "within 10 min"."""
    return f"within {format_duration(TABLE[detector].seconds)}"

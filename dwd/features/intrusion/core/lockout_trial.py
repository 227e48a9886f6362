"""Simulates a lockout, so that a compliance self-test can verify that repeated failed sign-ins lock a key.

It applies the real detector and policy to the self-test's temporary access key, and stores nothing.
"""

from collections.abc import Sequence

from dwd.base.work import run_to_completion
from dwd.features.intrusion.core.activity import Failures
from dwd.features.intrusion.core.brute_force import SignInDetectors
from dwd.features.intrusion.core.detections import Round
from dwd.features.intrusion.core.directory import Credential, KnownNetworks
from dwd.features.intrusion.core.lockouts import Lockouts
from dwd.features.intrusion.core.settings import Policy


class LockoutTrial:
    """Runs the sign-in detectors on the self-test's key, in memory.

    It also implements `Directory`, and presents that key as an ordinary key that has never signed in.
    """

    def __init__(self, canary: str) -> None:
        self._canary, self._guessing = canary, SignInDetectors()
        self.lockouts = Lockouts()

    def record_failure(self, address: str, policy: Policy, now_ms: int) -> None:
        """Analyzes one failed sign-in with the self-test's key."""
        round_ = Round(now_ms=now_ms, policy=policy, directory=self, lockouts=self.lockouts, allowances=())
        run_to_completion(self._guessing.analyze(round_, Failures(address=address, count=1, keys={self._canary: 1})))

    def credential(self, claimed: str) -> Credential | None:
        """Returns a made-up credential for the self-test's key."""
        return Credential(who=f"canary/{claimed}", created_ms=0)

    def admins(self) -> Sequence[Credential]:
        """Returns no administrators, because the self-test's key is the only credential and is an ordinary one."""
        return ()

    def owner(self, bucket: str) -> str:  # noqa: ARG002 - the port names it
        return ""

    def familiar(self, who: str) -> KnownNetworks:  # noqa: ARG002 - as above
        """Returns no known networks, because the self-test's key has never signed in."""
        return KnownNetworks()

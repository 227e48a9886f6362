"""Implements the compliance checks for authentication and authorization.

A `probe_` method looks for existing violations. A `verify_` method is a self-test: it attempts something forbidden, and
expects a refusal.
"""

from collections.abc import Callable
from contextlib import AbstractContextManager
from dataclasses import replace

from dwd.base.clock import Clock
from dwd.base.formats.compliance import PURPOSE_HEADER, CheckFinding, CheckId, Scope
from dwd.base.frozen import frozen
from dwd.features.compliance.enforcement.checks.buckets import pick_test_bucket
from dwd.features.compliance.enforcement.core.catalogue import violation
from dwd.features.compliance.enforcement.core.grants import EMERGENCY_SECONDS_MAX, REVIEW_MS, Purpose
from dwd.features.compliance.enforcement.grant_store import GrantStore
from dwd.features.compliance.enforcement.self_test_client import NAME, PREFIX, Persona, SelfTestClient, self_test_key
from dwd.features.compliance.enforcement.sessions import Sessions
from dwd.features.intrusion.core.detectors import Detector
from dwd.features.intrusion.core.settings import LIMITS
from dwd.features.intrusion.lockout_filter import LOCKED_OUT
from dwd.meta.view import ControlView
from dwd.objects.s3client.core.requests import Request


@frozen
class AccessChecks:
    """The probes and self-tests of the access checks.

    `lockout_trial` opens a context that counts one key's failed sign-ins separately, and discards them on exit.
    """

    view: ControlView
    clock: Clock
    canary: SelfTestClient
    access: GrantStore
    sessions: Sessions
    lockout_trial: Callable[[str], AbstractContextManager[object]]

    async def verify_anonymous(self, scope: Scope) -> str:
        answer = await self.canary.s3(
            Persona.STRANGER, await pick_test_bucket(self.view, scope), build_get_request(), plain=self._lacks_tls
        )
        return answer.require(CheckId.ANONYMOUS, "an unsigned read")

    async def verify_unique_user(self, scope: Scope) -> str:
        answer = await self.canary.s3(Persona.SHARED_KEY, await pick_test_bucket(self.view, scope), build_get_request())
        return answer.require(CheckId.UNIQUE_USER, "a read with an unassigned key")

    async def verify_least_privilege(self, scope: Scope) -> str:
        answer = await self.canary.s3(Persona.GRANTED, await pick_test_bucket(self.view, scope), build_get_request())
        return answer.require("objects.access_denied", "a read by a user without permission on the bucket")

    async def verify_purpose(self, scope: Scope) -> str:
        bucket, research = (
            await pick_test_bucket(self.view, scope),
            replace(build_get_request(), headers={PURPOSE_HEADER: Purpose.RESEARCH}),
        )
        _ = (await self.canary.s3(Persona.PERSON, bucket, build_get_request())).require(
            CheckId.PURPOSE, "a read without a grant"
        )
        answer = await self.canary.s3(Persona.GRANTED, bucket, research)
        return answer.require(CheckId.PURPOSE, "a read without a grant, or for another purpose,")

    async def verify_minimum_necessary(self, scope: Scope) -> str:
        beside = Request(method="GET", key=self_test_key().replace(PREFIX, PREFIX[:-1] + "-"))
        answer = await self.canary.s3(Persona.GRANTED, await pick_test_bucket(self.view, scope), beside)
        return answer.require(CheckId.MINIMUM_NECESSARY, "a read outside the prefix of the grant")

    async def probe_reviews(self, scope: Scope) -> CheckFinding | None:
        late = self.clock.unix_ms() - REVIEW_MS
        async for _, grant in self.access.emergencies.each(f"{scope.bucket}/" if scope.bucket else ""):
            if grant.review is None and grant.is_over(late):
                why = f"emergency access {grant.id} by {grant.person} was not reviewed within 3 days"
                return violation(why, f"run `dwctl compliance break-glass review {grant.id}`")
        return None

    async def verify_break_glass(self, _scope: Scope) -> str:
        """Tests that invalid emergency access is refused.

        The request names a bucket that cannot exist, so it gives no access even if it is accepted.
        """
        spec = {"bucket": NAME, "person": "canary", "reason": "a self-test", "seconds": EMERGENCY_SECONDS_MAX}
        proof = ""
        for wrong in ({"reason": ""}, {"seconds": EMERGENCY_SECONDS_MAX + 1}):
            answer = await self.canary.call("Compliance/OpenBreakGlass", spec | wrong, carry_out=True)
            answer = replace(answer, admitted=answer.admitted or answer.code == "objects.no_such_bucket")
            proof = answer.require(CheckId.BREAK_GLASS, "emergency access without a reason, or for over 4 hours,")
        return proof

    async def verify_logoff(self, _scope: Scope) -> str:
        answer = await self.canary.call("Admin/CreateUser", {"name": NAME}, idle_ms=self.sessions.limit_ms)
        return answer.require(CheckId.LOGOFF, "a change from an idle operator session")

    async def verify_lockout(self, scope: Scope) -> str:
        bucket, limit = (
            await pick_test_bucket(self.view, scope),
            LIMITS[Detector.BRUTE_FORCE].effective_value(self.view.topology()),
        )
        with self.canary.issue_temporary_keys(Persona.GRANTED, bucket) as keys, self.lockout_trial(keys.access_key):
            for _ in range(limit):
                await self.canary.send(
                    replace(keys, secret_key=NAME), bucket, build_get_request(), plain=self._lacks_tls
                )
            answer = await self.canary.send(keys, bucket, build_get_request(), plain=self._lacks_tls)
        return answer.require(LOCKED_OUT, f"the correct secret after {limit} wrong ones")

    @property
    def _lacks_tls(self) -> bool:
        """Whether this node lacks TLS. Checks that run before the TLS check can then be tested over plain HTTP."""
        return not self.canary.endpoint.pin()


def build_get_request() -> Request:
    """Returns a GET request for an object that does not exist."""
    return Request(method="GET", key=self_test_key())

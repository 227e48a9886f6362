"""Implements the compliance checks for cryptographic algorithms and key ages."""

import asyncio
from collections.abc import Callable
from pathlib import Path
from tempfile import TemporaryDirectory

from dwd.base.clock import Clock
from dwd.base.crypto_policy import AGE_DAYS_MAX, TLS_SUITES
from dwd.base.errors import Unavailable
from dwd.base.formats.compliance import CheckFinding, CheckId, NotRefused, Scope
from dwd.base.frozen import frozen
from dwd.base.ids import ClusterId, NodeId, Stamp
from dwd.features.compliance.classification.crypto import KEY_TOO_OLD, RENEWALS, Age, KeyAges
from dwd.features.compliance.enforcement.checks.classes import expect_refusal
from dwd.features.compliance.enforcement.core.catalogue import violation
from dwd.features.compliance.enforcement.self_test_client import NAME
from dwd.meta.core.control.rows import AccessKeyRow, Standing
from dwd.net.http.tls import accepts_cipher_suites, new_server_context
from dwd.net.keys.fips import run_known_answer_tests
from dwd.net.pki.authority import create_authority
from dwd.net.pki.credentials import generate_key_and_csr

_WITH_CBC = "ECDHE-ECDSA-AES128-SHA256"
_WEAK_SIGNATURES = violation(
    "a node accepts Signature Version 2, which relies on SHA-1", "remove s3.signature_v2 = true from every node"
)


@frozen
class CryptoChecks:
    """The cryptography checks.

    `signature_v2` is true if this node accepts SigV2 even with a compliance framework enabled.
    """

    ages: KeyAges
    cluster: ClusterId
    clock: Clock
    signature_v2: bool
    elsewhere: Callable[[CheckId], CheckFinding | None]
    """Returns another node's self-reported violation of the given check, if any."""

    async def probe_signatures(self, _: Scope) -> CheckFinding | None:
        return _WEAK_SIGNATURES if self.signature_v2 else self.elsewhere(CheckId.ALGORITHMS)

    async def verify_algorithms(self, _: Scope) -> str:
        return await asyncio.to_thread(self._test_algorithms)

    async def probe_key_age(self, _: Scope) -> CheckFinding | None:
        for age in self.ages.iter_oldest_ages():
            if age.is_too_old:
                return _make_age_violation(age)
        return self.elsewhere(CheckId.KEY_AGE)

    async def verify_key_age(self, scope: Scope) -> str:
        key = AccessKeyRow(access_key=NAME, user=NAME, sealed_secret=b"", standing=Standing.ENABLED, created=Stamp(0))
        with expect_refusal("an access key that is too old", KEY_TOO_OLD):
            self.ages.check_key_age(key, scope.bucket)
        unseen = "named keys, the CA and the certificates of HTTP listeners were not checked"
        return f"the authorization check rejected an access key that is too old ({KEY_TOO_OLD}); {unseen}"

    def _test_algorithms(self) -> str:
        if failed := run_known_answer_tests():
            raise NotRefused(
                "crypto.known_answers", f"{', '.join(failed)} failed", hint="see `dwctl compliance crypto`"
            )
        server, csr = new_server_context(), generate_key_and_csr()
        certificate = create_authority(self.cluster, clock=self.clock).sign_node(
            csr.request, NodeId(1), clock=self.clock
        )
        try:
            with TemporaryDirectory() as folder:  # `ssl` reads keys from files only; nobody trusts this one
                (pair := Path(folder, "pair.pem")).write_bytes(certificate + csr.key)
                server.load_cert_chain(pair)
        except OSError as error:
            raise Unavailable("compliance.no_scratch", f"cannot use a temporary file: {error.strerror}") from error
        if not accepts_cipher_suites(server, TLS_SUITES):
            raise Unavailable("compliance.no_handshake", "the TLS handshake failed even with an allowed cipher suite")
        if accepts_cipher_suites(server, _WITH_CBC):
            raise NotRefused(
                "compliance.not_refused", "a CBC cipher suite was accepted", hint="report this as a dwd bug"
            )
        return (
            "a TLS context configured like the listeners rejected a CBC cipher suite, and all algorithms passed "
            "their tests"
        )


def own_violations(ages: KeyAges, *, signature_v2: bool) -> dict[str, CheckFinding]:
    """Returns the violations in this node's own configuration, by check. Other nodes cannot detect them."""
    violations: dict[str, CheckFinding] = {CheckId.ALGORITHMS: _WEAK_SIGNATURES} if signature_v2 else {}
    if (age := ages.of_certificate()).is_too_old:
        violations[CheckId.KEY_AGE] = _make_age_violation(age)
    return violations


def _make_age_violation(age: Age) -> CheckFinding:
    why = f"the {age.kind} {age.name} exceeds the {AGE_DAYS_MAX[age.kind]} days that the policy allows"
    return violation(why, RENEWALS[age.kind])

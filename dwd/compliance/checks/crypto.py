"""The checks of the policy on cryptography."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory

from dwd.base.clock import Clock
from dwd.base.compliance import Finding, NotRefused, Scope, State
from dwd.base.crypto_policy import AGE_DAYS_MAX, TLS_SUITES
from dwd.base.errors import Unavailable
from dwd.base.ids import ClusterId, NodeId, Stamp
from dwd.classification.crypto import KEY_TOO_OLD, RENEWALS, KeyAges
from dwd.compliance.canary import NAME
from dwd.compliance.checks.classes import refusal
from dwd.connections.tls import server_context, shakes_hands
from dwd.meta.core.control.rows import AccessKeyRow, Standing
from dwd.security.authority import create_authority
from dwd.security.credentials import request_certificate
from dwd.security.fips import failed_answers

_WITH_CBC = "ECDHE-ECDSA-AES128-SHA256"


@dataclass(frozen=True, slots=True, kw_only=True)
class CryptoChecks:
    """`signature_v2` is true if this node accepts that version even under a framework. Other nodes are not seen."""

    ages: KeyAges
    cluster: ClusterId
    clock: Clock
    signature_v2: bool

    async def weak_signatures(self, _: Scope) -> Finding | None:
        if not self.signature_v2:
            return None
        why = "a node takes Signature Version 2, which rests on SHA-1"
        return Finding(state=State.VIOLATED, why=why, hint="remove s3.signature_v2 = true from every node")

    async def algorithms(self, _: Scope) -> str:
        return await asyncio.to_thread(self._try_algorithms)

    async def old_keys(self, _: Scope) -> Finding | None:
        for age in self.ages.oldest():
            if age.too_old:
                why = f"the {age.kind} {age.name} is beyond the {AGE_DAYS_MAX[age.kind]} days that the policy allows"
                return Finding(state=State.VIOLATED, why=why, hint=RENEWALS[age.kind])
        return None

    async def key_age(self, scope: Scope) -> str:
        key = AccessKeyRow(access_key=NAME, user=NAME, sealed_secret=b"", standing=Standing.ENABLED, created=Stamp(0))
        with refusal("an access key that is too old", KEY_TOO_OLD):
            self.ages.require_young(key, scope.bucket)
        return f"the check of the doors refused an access key that is too old ({KEY_TOO_OLD})"

    def _try_algorithms(self) -> str:
        if failed := failed_answers():
            raise NotRefused(
                "crypto.known_answers", f"{', '.join(failed)} failed", hint="see `dwctl compliance crypto`"
            )
        server, asked = server_context(), request_certificate()
        certificate = create_authority(self.cluster, clock=self.clock).sign_node(
            asked.request, NodeId(1), clock=self.clock
        )
        try:
            with TemporaryDirectory() as folder:  # `ssl` reads keys from files only; nobody trusts this one
                (pair := Path(folder, "pair.pem")).write_bytes(certificate + asked.key)
                server.load_cert_chain(pair)
        except OSError as error:
            raise Unavailable("compliance.no_scratch", f"no temporary file could be used: {error.strerror}") from error
        if not shakes_hands(server, TLS_SUITES):
            raise Unavailable("compliance.no_handshake", "even an allowed handshake failed")
        if shakes_hands(server, _WITH_CBC):
            raise NotRefused("compliance.not_refused", "a TLS suite with CBC was taken", hint="report this as a bug")
        return "a TLS context like the listeners' refused a suite with CBC, and all algorithms passed their tests"

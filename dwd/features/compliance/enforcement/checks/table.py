"""Pairs each self-test of this package with its probe."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import dataclass

from dwd.base.formats.compliance import Check, CheckFinding, CheckId, Scope
from dwd.features.compliance.enforcement.checks.access import AccessChecks
from dwd.features.compliance.enforcement.checks.audit_log import AuditChecks
from dwd.features.compliance.enforcement.checks.classes import ClassChecks
from dwd.features.compliance.enforcement.checks.continuity import ContinuityChecks
from dwd.features.compliance.enforcement.checks.crypto import CryptoChecks
from dwd.features.compliance.enforcement.checks.data import DataChecks


@dataclass(frozen=True, slots=True)
class Pair:
    """Implements `Check`. One without a probe rests on its enforcer alone."""

    attempt: Callable[[Scope], Awaitable[str]]
    look: Callable[[Scope], Awaitable[CheckFinding | None]] | None = None

    async def probe(self, scope: Scope) -> CheckFinding | None:
        return await self.look(scope) if self.look else None

    async def self_test(self, scope: Scope) -> str:
        return await self.attempt(scope)


@dataclass(frozen=True, slots=True)
class Sampled:
    """Implements `Check`. Its proof says where it was tried, so that no report claims more."""

    check: Check
    node: str

    async def probe(self, scope: Scope) -> CheckFinding | None:
        return await self.check.probe(scope)

    async def self_test(self, scope: Scope) -> str:
        where = f"node {self.node}" if scope.bucket else f"node {self.node} and at most one bucket"
        return f"{await self.check.self_test(scope)} (the refusal was sampled on {where})"


def own_checks(
    access: AccessChecks, data: DataChecks, trail: AuditChecks, continuity: ContinuityChecks
) -> dict[CheckId, Check]:
    return {
        CheckId.ANONYMOUS: Pair(access.anonymous),
        CheckId.UNIQUE_USER: Pair(access.unique_user),
        CheckId.LEAST_PRIVILEGE: Pair(access.least_privilege),
        CheckId.PURPOSE: Pair(access.purpose),
        CheckId.MINIMUM_NECESSARY: Pair(access.minimum_necessary),
        CheckId.BREAK_GLASS: Pair(access.break_glass, access.reviews),
        CheckId.LOGOFF: Pair(access.logoff),
        CheckId.LOCKOUT: Pair(access.lockout),
        CheckId.TLS: Pair(data.tls),
        CheckId.ENCRYPTION: Pair(data.encryption, data.unencrypted),
        CheckId.EGRESS: Pair(data.egress, data.outlets),
        CheckId.VALIDATION: Pair(data.validation),
        CheckId.AUDIT_ACCESS: Pair(trail.access, trail.recording),
        CheckId.AUDIT_RETENTION: Pair(trail.retention),
        CheckId.CHANGES: Pair(trail.changes, trail.drift),
        CheckId.BACKUPS: Pair(continuity.backups, continuity.backed_up),
        CheckId.DRILLS: Pair(continuity.drills, continuity.drilled),
        CheckId.AVAILABILITY: Pair(continuity.availability, continuity.available),
    }


def class_checks(classes: ClassChecks, crypto: CryptoChecks) -> dict[CheckId, Check]:
    return {
        CheckId.CLASSIFICATION: Pair(classes.classification),
        CheckId.RETENTION: Pair(classes.retention, classes.keeping),
        CheckId.DISPOSAL: Pair(classes.disposal),
        CheckId.PAN_DETECTION: Pair(classes.card_numbers, classes.outside_pci),
        CheckId.PAN_MASKING: Pair(classes.masking),
        CheckId.ALGORITHMS: Pair(crypto.algorithms, crypto.weak_signatures),
        CheckId.KEY_AGE: Pair(crypto.key_age, crypto.old_keys),
    }

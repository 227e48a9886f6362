"""Lists the checks: what each promises, and which frameworks ask for it. Reports map paragraphs to these."""

from __future__ import annotations

from dwd.base.formats.compliance import CheckFinding, CheckId, Framework, State
from dwd.base.frozen import frozen

_HIPAA, _PCI = frozenset({Framework.HIPAA}), frozenset({Framework.PCI})
_SOC2, _ISO = frozenset({Framework.SOC2}), frozenset({Framework.ISO27001})
_ALL = frozenset(Framework)


@frozen(kw_only=False)
class Entry:
    """`promise` is a sentence that says what is refused."""

    frameworks: frozenset[Framework]
    promise: str


CHECKS = {
    CheckId.ANONYMOUS: Entry(_ALL, "Requests without credentials are refused."),
    CheckId.UNIQUE_USER: Entry(_HIPAA | _PCI, "Keys and tokens that belong to no single person are refused."),
    CheckId.LEAST_PRIVILEGE: Entry(_ALL, "Users who were given no right to a bucket are refused."),
    CheckId.PURPOSE: Entry(_HIPAA, "Access to objects without a grant of a role and a purpose is refused."),
    CheckId.MINIMUM_NECESSARY: Entry(_HIPAA, "Access beyond the role and the prefix of a grant is refused."),
    CheckId.BREAK_GLASS: Entry(_HIPAA, "Emergency access without a reason, or for more than 4 hours, is refused."),
    CheckId.LOGOFF: Entry(_HIPAA | _PCI, "Sessions and tokens that were idle for 15 minutes are refused."),
    CheckId.LOCKOUT: Entry(_PCI, "Whoever fails to sign in again and again is locked out."),
    CheckId.ACCESS_REVIEW: Entry(_ALL, "Access is reviewed in time, and what nobody attests expires."),
    CheckId.TLS: Entry(_ALL, "Requests that do not come over TLS 1.2 or later are refused."),
    CheckId.ENCRYPTION: Entry(_HIPAA | _PCI, "Writes that would be stored unencrypted are refused."),
    CheckId.EGRESS: Entry(_HIPAA | _PCI, "Copies to unguarded buckets, mirrors, links and public access are refused."),
    CheckId.VALIDATION: Entry(_HIPAA | _SOC2, "Uploads without a checksum, or with a wrong one, are refused."),
    CheckId.CLASSIFICATION: Entry(_SOC2, "Writes of data that has no class are refused."),
    CheckId.RETENTION: Entry(_SOC2, "Deleting what a class retains, or what is on hold, is refused."),
    CheckId.DISPOSAL: Entry(_SOC2, "Disposal is proven by a certificate, and refused for what must be kept."),
    CheckId.PAN_DETECTION: Entry(_PCI, "Writes of card numbers are refused outside the class pci."),
    CheckId.PAN_MASKING: Entry(_PCI, "Card numbers are masked in logs, errors and the audit trail."),
    CheckId.ALGORITHMS: Entry(_ISO, "Algorithms that the policy does not allow are refused."),
    CheckId.KEY_AGE: Entry(_ISO, "Keys are no older than the policy allows. Older access keys are refused."),
    CheckId.AUDIT_ACCESS: Entry(_HIPAA | _PCI, "Access that cannot be recorded in the audit trail is refused."),
    CheckId.AUDIT_RETENTION: Entry(
        _HIPAA | _PCI, "Keeping the trail for under 6 years is refused; for PCI-DSS also under 90 days at hand."
    ),
    CheckId.CHANGES: Entry(_ALL, "Settings change only by audited verbs. A change by hand is found."),
    CheckId.BACKUPS: Entry(_ISO, "Backups are made and verified. Removing the last policy is refused."),
    CheckId.INCIDENTS: Entry(_ALL, "Closing an incident without a cause is refused. Open ones are attended to."),
    CheckId.DRILLS: Entry(_ISO, "Drills are in date. Removing the last schedule is refused."),
    CheckId.AVAILABILITY: Entry(_SOC2, "Availability meets its objective. Risky work is refused once it does not."),
}


def checks_of(framework: Framework) -> tuple[CheckId, ...]:
    return tuple(check for check, entry in CHECKS.items() if framework in entry.frameworks)


def violation(why: str, hint: str) -> CheckFinding:
    return CheckFinding(state=State.VIOLATED, why=why, hint=hint)

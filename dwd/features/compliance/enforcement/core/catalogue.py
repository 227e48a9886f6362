"""Lists the compliance checks, what each guarantees, and which frameworks require it.

Reports map the paragraphs of each framework to these checks.
"""

from dwd.base.formats.compliance import CheckFinding, CheckId, Framework, State
from dwd.base.frozen import frozen

_HIPAA, _PCI = frozenset({Framework.HIPAA}), frozenset({Framework.PCI})
_SOC2, _ISO = frozenset({Framework.SOC2}), frozenset({Framework.ISO27001})
_ALL = frozenset(Framework)


@frozen(kw_only=False)
class Entry:
    """Describes a check: the frameworks that require it, and the guarantee (`promise`) that it enforces."""

    frameworks: frozenset[Framework]
    promise: str


CHECKS = {
    CheckId.ANONYMOUS: Entry(_ALL, "Requests without credentials are rejected."),
    CheckId.UNIQUE_USER: Entry(_HIPAA | _PCI, "Keys and tokens that are not assigned to one person are rejected."),
    CheckId.LEAST_PRIVILEGE: Entry(_ALL, "Users without permission on a bucket are denied access."),
    CheckId.PURPOSE: Entry(_HIPAA, "Object access without a grant for a role and purpose is denied."),
    CheckId.MINIMUM_NECESSARY: Entry(_HIPAA, "Access beyond the role and prefix of a grant is denied."),
    CheckId.BREAK_GLASS: Entry(_HIPAA, "Emergency access without a reason, or for more than 4 hours, is denied."),
    CheckId.LOGOFF: Entry(_HIPAA | _PCI, "Sessions and tokens that were idle for 15 minutes are rejected."),
    CheckId.LOCKOUT: Entry(_PCI, "Repeated sign-in failures cause a lockout."),
    CheckId.ACCESS_REVIEW: Entry(_ALL, "Access is reviewed on schedule, and unattested access expires."),
    CheckId.TLS: Entry(_ALL, "Requests that do not use TLS 1.2 or later are rejected."),
    CheckId.ENCRYPTION: Entry(_HIPAA | _PCI, "Writes that would be stored unencrypted are rejected."),
    CheckId.EGRESS: Entry(
        _HIPAA | _PCI, "Copies to unprotected buckets, bucket mirrors, links and public access are denied."
    ),
    CheckId.VALIDATION: Entry(_HIPAA | _SOC2, "Uploads with a missing or incorrect checksum are rejected."),
    CheckId.CLASSIFICATION: Entry(_SOC2, "Writes of unclassified data are rejected."),
    CheckId.RETENTION: Entry(_SOC2, "Data under class retention or legal hold cannot be deleted."),
    CheckId.DISPOSAL: Entry(_SOC2, "Disposal produces a certificate, and is denied for data that must be retained."),
    CheckId.PAN_DETECTION: Entry(_PCI, "Writes of card numbers are rejected outside the class pci."),
    CheckId.PAN_MASKING: Entry(_PCI, "Card numbers are masked in logs, errors and the audit log."),
    CheckId.ALGORITHMS: Entry(_ISO, "Algorithms that the policy does not allow are rejected."),
    CheckId.KEY_AGE: Entry(_ISO, "Keys are within the policy's maximum age. Older access keys are rejected."),
    CheckId.AUDIT_ACCESS: Entry(_HIPAA | _PCI, "Access that cannot be recorded in the audit log is denied."),
    CheckId.AUDIT_RETENTION: Entry(
        _HIPAA | _PCI, "Audit log retention under 6 years is rejected. PCI-DSS also requires a hot period of 90 days."
    ),
    CheckId.CHANGES: Entry(_ALL, "Settings change only through audited commands. Direct edits are detected."),
    CheckId.BACKUPS: Entry(_ISO, "Backups are taken and verified. The last policy cannot be removed."),
    CheckId.INCIDENTS: Entry(_ALL, "Incidents cannot be closed without a cause. Open incidents get regular updates."),
    CheckId.DRILLS: Entry(_ISO, "Drills are up to date. The last schedule cannot be removed."),
    CheckId.AVAILABILITY: Entry(_SOC2, "Availability meets its objective. If it does not, risky work is blocked."),
}


def checks_of(framework: Framework) -> tuple[CheckId, ...]:
    return tuple(check for check, entry in CHECKS.items() if framework in entry.frameworks)


def violation(why: str, hint: str) -> CheckFinding:
    return CheckFinding(state=State.VIOLATED, why=why, hint=hint)

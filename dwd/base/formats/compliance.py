"""Defines compliance frameworks, checks, their states, and the protocol that a package implements to add a check.

Hazard: the names of frameworks, checks and states appear in stored histories and in reports. They must not change.
"""

from enum import StrEnum
from typing import Protocol

from dwd.base.errors import DwError
from dwd.base.frozen import frozen
from dwd.base.units import format_time

REFUSAL = "compliance.refused."
"""The error code prefix for refused requests. The check's ID follows it."""
PURPOSE_HEADER = "x-dwd-purpose"
"""The header in which a request states why it reads protected data."""


class Framework(StrEnum):
    HIPAA = "hipaa"
    PCI = "pci"
    SOC2 = "soc2"
    ISO27001 = "iso27001"

    @property
    def label(self) -> str:
        """The framework's display name."""
        return {"hipaa": "HIPAA", "pci": "PCI-DSS", "soc2": "SOC 2", "iso27001": "ISO 27001"}[self.value]


class CheckId(StrEnum):
    """The ID of a compliance check.

    `dwd.features.compliance.enforcement.core.catalogue` describes each check and the frameworks that require it.
    """

    ANONYMOUS = "access.anonymous"
    UNIQUE_USER = "access.unique_user"
    LEAST_PRIVILEGE = "access.least_privilege"
    PURPOSE = "access.purpose"
    MINIMUM_NECESSARY = "access.minimum_necessary"
    BREAK_GLASS = "access.break_glass"
    LOGOFF = "access.logoff"
    LOCKOUT = "access.lockout"
    ACCESS_REVIEW = "access.review"
    TLS = "transit.tls"
    ENCRYPTION = "rest.encryption"
    EGRESS = "data.egress"
    VALIDATION = "data.validation"
    CLASSIFICATION = "data.classification"
    RETENTION = "data.retention"
    DISPOSAL = "data.disposal"
    PAN_DETECTION = "pan.detection"
    PAN_MASKING = "pan.masking"
    ALGORITHMS = "crypto.algorithms"
    KEY_AGE = "crypto.key_age"
    AUDIT_ACCESS = "audit.access"
    AUDIT_RETENTION = "audit.retention"
    CHANGES = "operations.changes"
    BACKUPS = "operations.backups"
    INCIDENTS = "operations.incidents"
    DRILLS = "continuity.drills"
    AVAILABILITY = "continuity.availability"


class State(StrEnum):
    """The state of a check. The members are ordered from best to worst."""

    NOT_APPLICABLE = "not applicable"
    ENFORCED = "enforced"
    NOT_ASSESSED = "not assessed"
    VIOLATED = "violated"


@frozen
class Scope:
    """A framework and the bucket for which it is enabled. An empty `bucket` means the cluster and all its buckets."""

    framework: Framework
    bucket: str = ""


@frozen
class CheckFinding:
    """The result of `Check.probe` that explains why a compliance check is not enforced.

    `why` is a clause, such as "the bucket phi is not encrypted". It must not contain a changing figure such as an age,
    because each new text adds an entry to the check's history. `hint` says what to do.
    """

    state: State
    why: str
    hint: str = ""


class NotRefused(DwError):
    """Raised when a self-test attempts a forbidden operation and the cluster allows it. The check is then violated."""


class Check(Protocol):
    """A compliance check.

    Both methods run under a deadline, on the leader of the control Raft group, which holds cluster-wide state. If one
    raises a DwError other than NotRefused, the check counts as "not assessed".
    """

    async def probe(self, scope: Scope) -> CheckFinding | None:
        """Inspects the current state and returns a finding, or None if nothing is wrong.

        It runs every minute, so it should read only this node's copy of the cluster-wide state. A request to another
        Raft group would keep that group from going idle. It also runs before the framework is enabled, to say what is
        missing.
        """
        ...

    async def self_test(self, scope: Scope) -> str:
        """Attempts the forbidden operation on test data, and returns a clause that says what was refused.

        Raises NotRefused if the operation is allowed. Even then the test must leave nothing behind and harm nothing.
        """
        ...


def format_check_state(state: str, since_unix_ms: int, why: str) -> str:
    """Formats a state for reports and dwctl: "violated since TIME: WHY"."""
    since = f" since {format_time(since_unix_ms)}" if since_unix_ms else ""
    return f"{state}{since}" + (f": {why}" if why else "")

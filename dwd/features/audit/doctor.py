"""Checks that events reach the audit log."""

from collections.abc import Iterator

from dwd.base.ids import AUDIT_GROUP
from dwd.base.units import counted
from dwd.features.diagnosis.core.check import DoctorFinding, FeatureChecks, check, critical, warning
from dwd.features.diagnosis.core.facts import Facts, Source


@check(
    "audit-gap",
    "Events are not reaching the audit log",
    "Requests that require strict auditing are rejected, and lost events leave gaps in the audit log.",
    Source.STATUS,
)
def audit_gap(facts: Facts) -> Iterator[DoctorFinding]:
    for node in facts.nodes:
        if node.audit_waiting is not None:
            evidence = f"the audit log is not responding; the node has spooled {counted(node.audit_waiting, 'event')}"
            yield critical(node.name, evidence, f"dwctl raft status {AUDIT_GROUP}")
        if node.audit_lost:
            evidence = f"{counted(node.audit_lost, 'audit event')} lost since the daemon started"
            yield warning(node.name, evidence, "dwctl audit query --action audit:ActsLost")


CHECKS = FeatureChecks(checks=(audit_gap,), after="plain-http")

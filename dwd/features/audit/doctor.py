"""Checks that events reach the audit log."""

from __future__ import annotations

from collections.abc import Iterator

from dwd.base.ids import AUDIT_GROUP
from dwd.base.units import counted
from dwd.features.diagnosis.core.check import DoctorFinding, FeatureChecks, check, critical, warning
from dwd.features.diagnosis.core.facts import Facts, Source


@check(
    "audit-gap",
    "Acts do not reach the audit trail",
    "Access that must be audited first is refused, and the trail lacks what was lost.",
    Source.STATUS,
)
def audit_gap(facts: Facts) -> Iterator[DoctorFinding]:
    for node in facts.nodes:
        if node.audit_waiting is not None:
            evidence = f"the trail does not answer it, and its spool holds {counted(node.audit_waiting, 'act')}"
            yield critical(node.name, evidence, f"dwctl raft status {AUDIT_GROUP}")
        if node.audit_lost:
            evidence = f"it has lost {counted(node.audit_lost, 'act')} since it started"
            yield warning(node.name, evidence, "dwctl audit query --action audit:ActsLost")


CHECKS = FeatureChecks(checks=(audit_gap,), after="plain-http")

"""Rules about the audit trail."""

from dwd.base.ids import AUDIT_GROUP
from dwd.features.alerting.core.conditions.limits import Is, Rate, Threshold
from dwd.features.alerting.core.conditions.signal import Unit
from dwd.features.alerting.core.rule import Rule, Severity
from dwd.features.alerting.rules.signals import HOUR, MINUTE, build_gauge_signal, increase
from dwd.runtime.observability.query import NODE

_RUNBOOK = "docs/compliance.md#repair-the-audit-log"

RULES = (
    Rule(
        name="AuditTrailBehind",
        condition=Threshold(
            build_gauge_signal("dwd.audit.behind", NODE, unit=Unit.SECONDS),
            Is.ABOVE,
            15,
            "The oldest pending audit event is {value} old",
        ),
        severity=Severity.CRITICAL,
        for_seconds=30,
        clear_seconds=30,
        summary="{node} cannot write events to the audit log",
        meaning="The audit log's Raft group has no quorum or cannot keep up, or the node is partitioned from it.",
        impact=(
            "Requests that require strict auditing are rejected. Other events are queued in the node's spool "
            "until it is full."
        ),
        diagnosis="Check which voters of the group are unreachable, and whether their disks are full.",
        command=f"dwctl raft status {AUDIT_GROUP}",
        mitigation=(
            "Start the missing nodes or fix the network. Do not remove this node while it has pending audit events."
        ),
        runbook=_RUNBOOK,
    ),
    Rule(
        name="AuditTrailFull",
        condition=Threshold(
            build_gauge_signal("dwd.audit.full", NODE),
            Is.ABOVE,
            0,
            "Level {value} (1: anonymous requests are rejected, 2: all requests are rejected)",
        ),
        severity=Severity.CRITICAL,
        for_seconds=0,
        clear_seconds=MINUTE,
        summary="{node} rejects audited requests: the audit log is low on space",
        meaning=(
            "The audit log is near or at `audit.quota`, or the free space on a data disk is close to the metadata "
            "reserve."
        ),
        impact=(
            "Audited buckets first reject anonymous and presigned requests, and then all requests. Other buckets "
            "are not affected."
        ),
        diagnosis="Check which limit each node has reached, and which bucket generates the most records.",
        command="dwctl audit status",
        mitigation="Free disk space, raise `audit.quota`, lower `audit.hot_period`, or lower the bucket's audit level.",
        runbook=_RUNBOOK,
    ),
    Rule(
        name="AuditGap",
        condition=Rate(increase("dwd.audit.lost", NODE, seconds=HOUR), 1, "Lost audit events: {value}"),
        severity=Severity.CRITICAL,
        for_seconds=0,
        clear_seconds=10 * MINUTE,
        summary="Events from {node} are missing from the audit log",
        meaning="The node's spool overflowed while the audit log was unavailable, or a spool file was corrupt.",
        impact="The events are permanently lost. An `audit:ActsLost` record shows how many were lost and since when.",
        diagnosis="Check whether the audit log is still unavailable, and whether the node's disk is full.",
        command="dwctl status",
        mitigation="Make the audit log available again, then report the gap to your compliance owner.",
        runbook=_RUNBOOK,
    ),
    Rule(
        name="AuditChainBroken",
        condition=Rate(increase("dwd.audit.chain_breaks", NODE, seconds=HOUR), 1, "Failed integrity checks: {value}"),
        severity=Severity.CRITICAL,
        for_seconds=0,
        clear_seconds=10 * MINUTE,
        summary="{node} detected a corrupt audit log replica",
        meaning=(
            "A replica's records break the hash chain or differ from the other replicas. They were tampered with "
            "or corrupted."
        ),
        impact="Reads skip the replica while it is rebuilt. A group with a single voter has no other copy.",
        diagnosis="Find the quarantined replica. An `audit:ReplicaWrong` record identifies it.",
        command=f"dwctl raft status {AUDIT_GROUP}",
        mitigation=(
            "Treat this as an intrusion on that machine unless you can confirm a disk fault. Export the audit log "
            "and verify it."
        ),
        runbook=_RUNBOOK,
    ),
    Rule(
        name="AuditAnchorBehind",
        condition=Threshold(
            build_gauge_signal("dwd.audit.anchor.behind", "anchor", unit=Unit.SECONDS),
            Is.ABOVE,
            3 * HOUR,
            "The oldest unanchored root is {value} old",
        ),
        severity=Severity.WARNING,
        for_seconds=5 * MINUTE,
        clear_seconds=MINUTE,
        summary="Audit log anchor {anchor} is lagging",
        meaning="The anchor is unreachable or rejects the audit log's signed roots.",
        impact="Auditing continues, but this anchor would not reveal tampering with the most recent records.",
        diagnosis="Check the anchor's last error.",
        command="dwctl audit status",
        mitigation=(
            "Fix the cause; the anchor then catches up automatically. If the anchor has a conflicting root, "
            "verify the audit log."
        ),
        runbook="docs/compliance.md#retain-the-audit-log",
    ),
)
SECTIONS = {"Audit log": RULES}

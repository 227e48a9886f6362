"""Rules about the audit trail."""

from dwd.base.ids import AUDIT_GROUP
from dwd.features.alerting.core.conditions.limits import Is, Rate, Threshold
from dwd.features.alerting.core.conditions.signal import Unit
from dwd.features.alerting.core.rule import Rule, Severity
from dwd.features.alerting.rules.signals import HOUR, MINUTE, gain, level
from dwd.runtime.observability.query import NODE

_RUNBOOK = "docs/how-to/audit-log.md#repair-the-audit-log"

RULES = (
    Rule(
        name="AuditTrailBehind",
        condition=Threshold(
            level("dwd.audit.behind", NODE, unit=Unit.SECONDS), Is.ABOVE, 15, "The oldest act has waited for {value}"
        ),
        severity=Severity.CRITICAL,
        for_seconds=30,
        clear_seconds=30,
        summary="The audit trail does not take the acts of {node}",
        meaning="The trail's group has no quorum, the node is cut off from it, or it cannot keep up.",
        impact="Access that must be audited first is refused. Other acts wait in the node's spool, until that is full.",
        diagnosis="See which voters of the group do not answer, and whether their disks are full.",
        command=f"dwctl raft status {AUDIT_GROUP}",
        mitigation="Start the missing nodes, or mend the network. Do not remove this node while its acts wait.",
        runbook=_RUNBOOK,
    ),
    Rule(
        name="AuditTrailFull",
        condition=Threshold(
            level("dwd.audit.full", NODE), Is.ABOVE, 0, "Level {value}: 1 is anonymous access, 2 is all"
        ),
        severity=Severity.CRITICAL,
        for_seconds=0,
        clear_seconds=MINUTE,
        summary="{node} refuses audited requests: the audit trail lacks space",
        meaning="The trail is near or at `audit.quota`, or a data disk is close to the reserve for the metadata.",
        impact="Audited buckets refuse anonymous and presigned requests first, and then all. Other buckets go on.",
        diagnosis="See which node is short of what, and which bucket makes most records.",
        command="dwctl audit status",
        mitigation="Free the disk, raise `audit.quota`, lower `audit.hot_period`, or audit less of that bucket.",
        runbook=_RUNBOOK,
    ),
    Rule(
        name="AuditGap",
        condition=Rate(gain("dwd.audit.lost", NODE, seconds=HOUR), 1, "Acts that were lost: {value}"),
        severity=Severity.CRITICAL,
        for_seconds=0,
        clear_seconds=10 * MINUTE,
        summary="Acts on {node} are missing from the audit trail",
        meaning="The node's spool overflowed while the trail was unavailable, or a file of the spool was damaged.",
        impact="Those acts are gone. The trail gets a record `audit:ActsLost`, which says how many, and since when.",
        diagnosis="See whether the trail is still unavailable, and whether the node's disk is full.",
        command="dwctl status",
        mitigation="Bring the trail back. Then tell whoever answers for compliance about the gap.",
        runbook=_RUNBOOK,
    ),
    Rule(
        name="AuditChainBroken",
        condition=Rate(gain("dwd.audit.chain_breaks", NODE, seconds=HOUR), 1, "Times that it found one: {value}"),
        severity=Severity.CRITICAL,
        for_seconds=0,
        clear_seconds=10 * MINUTE,
        summary="{node} has found a replica of the audit trail that is wrong",
        meaning="A replica's rows do not fit the chain, or differ from the others'. They were edited, or they rot.",
        impact="Reads pass over that replica, and it is filled anew. A group with one voter has no other copy.",
        diagnosis="See which replica is quarantined. The trail names it in a record `audit:ReplicaWrong`.",
        command=f"dwctl raft status {AUDIT_GROUP}",
        mitigation="Treat it as an intrusion on that machine until a faulty disk is proven. Verify an export.",
        runbook=_RUNBOOK,
    ),
    Rule(
        name="AuditAnchorBehind",
        condition=Threshold(
            level("dwd.audit.anchor.behind", "anchor", unit=Unit.SECONDS),
            Is.ABOVE,
            3 * HOUR,
            "The oldest root that it lacks has waited for {value}",
        ),
        severity=Severity.WARNING,
        for_seconds=5 * MINUTE,
        clear_seconds=MINUTE,
        summary="The anchor {anchor} of the audit trail is behind",
        meaning="The anchor cannot be reached, or it refuses the trail's roots.",
        impact="The trail goes on. But this anchor would not show it if the newest records were rewritten.",
        diagnosis="Read the anchor's trouble.",
        command="dwctl audit status",
        mitigation="Remove the cause, and it catches up. If it holds another root, verify the trail.",
        runbook="docs/how-to/audit-log.md#retain-the-audit-log",
    ),
)
SECTIONS = {"Audit trail": RULES}

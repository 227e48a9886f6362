"""Rules about destructive operations."""

from dwd.features.alerting.core.conditions.limits import Threshold
from dwd.features.alerting.core.rule import Rule, Severity
from dwd.features.alerting.rules.signals import flag
from dwd.features.approvals.signals import LABELS

REMOVED = Rule(
    name="ProtectionRemoved",
    condition=Threshold(flag("dwd.approvals.done", *LABELS, of_leader=True), says="It happened within the last hour"),
    severity=Severity.CRITICAL,
    for_seconds=0,
    clear_seconds=30,
    summary="{who} in {origin} removed protection: {what}",
    meaning="Someone deleted data in bulk, or removed something that protects it. The alert lasts an hour.",
    impact="If this was a mistake or a stolen credential, fewer ways to recover remain.",
    diagnosis="Ask the credential's owner whether it was intended, and check what else the credential did.",
    command="dwctl approval list --all",
    mitigation="If it was not intended, revoke the credential, cancel its jobs, and restore what it removed.",
    runbook="docs/security.md#respond-to-an-alert",
    group_by=("request",),
    reports_destruction=True,
)
REQUESTED = Rule(
    name="DestructionRequested",
    condition=Threshold(flag("dwd.approvals.requested", *LABELS, of_leader=True), says="The request is open"),
    severity=Severity.CRITICAL,
    for_seconds=0,
    clear_seconds=30,
    summary="{who} in {origin} asks to {what}",
    meaning="A destructive operation waits for a second operator, or for `approvals.delay` to pass.",
    impact="Unless someone cancels the request, its requester can carry it out after the delay.",
    diagnosis="Ask the credential's owner whether it is intended.",
    command="dwctl approval show {request}",
    mitigation="Approve or cancel the request. If nobody intended it, also revoke the credential.",
    runbook="docs/security.md#respond-to-an-alert",
    group_by=("request",),
    reports_destruction=True,
)
RULES = (REMOVED, REQUESTED)
SECTIONS = {"Destructive operations": RULES}

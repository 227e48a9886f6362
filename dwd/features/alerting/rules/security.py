"""Rules about certificates, and about callers who cannot prove who they are."""

from __future__ import annotations

from dwd.features.alerting.core.conditions.composite import Both
from dwd.features.alerting.core.conditions.limits import Is, Rate, Threshold
from dwd.features.alerting.core.conditions.signal import Unit
from dwd.features.alerting.core.rule import Inhibition, Rule, Severity
from dwd.features.alerting.rules.signals import DAY, MINUTE, flag, gain, level
from dwd.net.pki.renewal import URGENT, WARN
from dwd.runtime.observability.query import NODE, Combine

_NODE_LEFT = level("dwd.node.certificate.left", NODE, unit=Unit.SECONDS, combine=Combine.MIN)
_OPERATOR_LEFT = level("dwd.operators.certificate.left", "operator", unit=Unit.SECONDS)
_AUTHORITY_LEFT = level("dwd.node.authority.left", "authority", unit=Unit.SECONDS, combine=Combine.MIN)
_LEFT = "Time left: {value}"
# A certificate that is made to last a week always has under 21 days left. The flags say that renewing is overdue.
_NODE_OVERDUE = Threshold(flag("dwd.node.certificate.overdue", NODE, urgency="soon"))
_NODE_URGENT = Threshold(flag("dwd.node.certificate.overdue", NODE, urgency="urgent"))
_OPERATOR_OVERDUE = Threshold(flag("dwd.operators.certificate.overdue", "operator", of_leader=True))


def _findings(detectors: str) -> Rate:
    return Rate(
        gain("dwd.security.findings", "detector", seconds=15 * MINUTE, detector=detectors), 1, "Findings: {value}"
    )


RULES = (
    Rule(
        name="CertificateEnding",
        condition=Both(Threshold(_NODE_LEFT, Is.AT_MOST, WARN.total_seconds(), _LEFT), _NODE_OVERDUE),
        severity=Severity.WARNING,
        for_seconds=10 * MINUTE,
        clear_seconds=MINUTE,
        summary="The certificate of {node} is not being renewed",
        meaning="A node renews its certificate when a third of its life is left. This one has not.",
        impact="When it ends, the other nodes refuse this one.",
        diagnosis="Read why renewing fails.",
        command="dwctl node show {node}",
        mitigation="Remove the cause, such as an `identity_dir` that cannot be written. The node tries again.",
        runbook="docs/how-to/certificates.md#recover-from-expired-certificates",
    ),
    Rule(
        name="CertificateAboutToEnd",
        condition=Both(Threshold(_NODE_LEFT, Is.AT_MOST, URGENT.total_seconds(), _LEFT), _NODE_URGENT),
        severity=Severity.CRITICAL,
        for_seconds=MINUTE,
        clear_seconds=MINUTE,
        summary="The certificate of {node} is about to end",
        meaning="Renewing has been failing for most of the time that there was for it.",
        impact="When it ends, the other nodes refuse this one. Nodes that joined together end together.",
        diagnosis="Read why renewing fails.",
        command="dwctl node show {node}",
        mitigation="Remove the cause now. After the end, the node's identity has to be recovered by hand.",
        runbook="docs/how-to/certificates.md#recover-from-expired-certificates",
        inhibits=(Inhibition(rule="CertificateEnding", equal=(NODE,)),),
    ),
    Rule(
        name="AuthorityEnding",
        condition=Threshold(_AUTHORITY_LEFT, Is.BELOW, 180 * DAY, _LEFT),
        severity=Severity.WARNING,
        for_seconds=10 * MINUTE,
        clear_seconds=MINUTE,
        summary="The certificate authority {authority} ends soon",
        meaning="An authority that the nodes trust ends within half a year. It does not renew itself.",
        impact="Every certificate that it signed ends with it, and the cluster stops.",
        diagnosis="See whether it is the one that signs.",
        command="dwctl cluster authority show",
        mitigation="Rotate the authority. Drop one that signs no more.",
        runbook="docs/how-to/certificates.md#rotate-the-certificate-authority",
    ),
    Rule(
        name="OperatorCertificateEnding",
        condition=Both(Threshold(_OPERATOR_LEFT, Is.AT_MOST, WARN.total_seconds(), _LEFT), _OPERATOR_OVERDUE),
        severity=Severity.INFO,
        for_seconds=10 * MINUTE,
        clear_seconds=MINUTE,
        summary="The certificate of the operator {operator} is ending",
        meaning="Any use of dwctl renews an operator's certificate. This operator has not used it for a long time.",
        impact="After the end, the operator and any script that acts as them are locked out.",
        diagnosis="See who it is, and whether they still need access.",
        command="dwctl operator show {operator}",
        mitigation="Have them run `dwctl operator renew`, or revoke them.",
        runbook="docs/how-to/access.md#add-an-operator",
    ),
    Rule(
        name="SignInsRefused",
        condition=Rate(gain("dwd.authentication.refused", "door", seconds=5 * MINUTE), 100, "{value} were refused"),
        severity=Severity.WARNING,
        for_seconds=2 * MINUTE,
        clear_seconds=5 * MINUTE,
        summary="Many callers fail to authenticate at the {door} door",
        meaning="Somebody guesses keys or tokens, or an application goes on with one that was revoked.",
        impact="They were all refused. If it is an application of yours, it does not work.",
        diagnosis="See from which addresses they come.",
        command="dwctl security status",
        mitigation="Give the application its new key, or block the address. Rotate keys that may have leaked.",
        runbook="docs/how-to/encryption.md#rotate-keys",
    ),
    Rule(
        name="AttackSeen",
        condition=_findings("brute_force|spraying|enumeration|distributed|rate|new_network|listing_sweep"),
        severity=Severity.WARNING,
        for_seconds=0,
        clear_seconds=MINUTE,
        summary="The detector {detector} has seen an attack",
        meaning="Somebody guesses secrets, probes for keys or buckets, or uses a key in a way that its owner does not.",
        impact="A key may be slowed or locked out. If the requests were an application's own, it may not work.",
        diagnosis="See who it was, and what was done about it.",
        command="dwctl security events --detector {detector}",
        mitigation="Replace a key that may have leaked. Unlock an honest client, and put it on the allow-list.",
        runbook="docs/how-to/attacks.md#respond-to-an-attack",
    ),
    Rule(
        name="DataUnderAttack",
        condition=_findings("mass_delete|ransomware"),
        severity=Severity.CRITICAL,
        for_seconds=0,
        clear_seconds=MINUTE,
        summary="The detector {detector} has seen objects being destroyed",
        meaning="A caller with a valid key deletes many objects after a change of privileges, or encrypts them.",
        impact="Without versions or a backup those objects are gone. Unless the key was locked out, it goes on.",
        diagnosis="See which key it is, and whether it was locked out.",
        command="dwctl security events --detector {detector}",
        mitigation="Disable the key now, for a lockout ends by itself. Then restore what was destroyed.",
        runbook="docs/how-to/attacks.md#respond-to-an-attack",
    ),
    Rule(
        name="SqlInjectionSeen",
        condition=Rate(gain("dwd.sql.suspicious", "technique", seconds=15 * MINUTE), 1, "Queries: {value}"),
        severity=Severity.WARNING,
        for_seconds=0,
        clear_seconds=MINUTE,
        summary="A query looks like SQL injection by {technique}",
        meaning="Somebody attacks an application that sends queries, or probes with a key or token of their own.",
        impact="No query reads more than its caller may. An application may show its own data to the wrong person.",
        diagnosis="See whose queries they are, and whether they were refused.",
        command="dwctl sql history --suspicious",
        mitigation="Have the application send values as parameters. Revoke a key or token that may have leaked.",
        runbook="docs/how-to/queries.md#limit-and-watch-queries",
    ),
    Rule(
        name="SiemBehind",
        condition=Threshold(
            level("dwd.siem.lag", "sink", unit=Unit.SECONDS), Is.ABOVE, 15 * MINUTE, "A record has waited for {value}"
        ),
        severity=Severity.WARNING,
        for_seconds=MINUTE,
        clear_seconds=MINUTE,
        summary="The sink {sink} is behind the audit trail",
        meaning="The sink is down, refuses its token, or takes events more slowly than they come.",
        impact="Whoever watches that sink does not see what happens. It is sent all of it once it is back.",
        diagnosis="Read why sending fails.",
        command="dwctl security siem list",
        mitigation="Mend the sink, or add it anew with `--replace`. Remove a sink that is gone for good.",
        runbook="docs/how-to/audit-log.md#send-the-audit-log-to-a-siem",
    ),
)

"""Rules about certificates, Vault, failed authentication, attacks and SIEM delivery."""

from dwd.features.alerting.core.conditions.composite import Both
from dwd.features.alerting.core.conditions.limits import Is, Rate, Threshold
from dwd.features.alerting.core.conditions.signal import Unit
from dwd.features.alerting.core.rule import Inhibition, Rule, Severity
from dwd.features.alerting.rules.signals import DAY, MINUTE, build_gauge_signal, flag, increase
from dwd.net.pki.renewal import URGENT, WARN
from dwd.runtime.observability.query import NODE, Combine

_NODE_LEFT = build_gauge_signal("dwd.node.certificate.left", NODE, unit=Unit.SECONDS, combine=Combine.MIN)
_OPERATOR_LEFT = build_gauge_signal("dwd.operators.certificate.left", "operator", unit=Unit.SECONDS)
_AUTHORITY_LEFT = build_gauge_signal("dwd.node.authority.left", "authority", unit=Unit.SECONDS, combine=Combine.MIN)
_LEFT = "Expires in {value}"
# A certificate that is made to last a week always has under 21 days left. The flags say that renewing is overdue.
_NODE_OVERDUE = Threshold(flag("dwd.node.certificate.overdue", NODE, urgency="soon"))
_NODE_URGENT = Threshold(flag("dwd.node.certificate.overdue", NODE, urgency="urgent"))
_OPERATOR_OVERDUE = Threshold(flag("dwd.operators.certificate.overdue", "operator", of_leader=True))


def _make_findings_condition(detectors: str) -> Rate:
    return Rate(
        increase("dwd.security.findings", "detector", seconds=15 * MINUTE, detector=detectors), 1, "Findings: {value}"
    )


RULES = (
    Rule(
        name="CertificateEnding",
        condition=Both(Threshold(_NODE_LEFT, Is.AT_MOST, WARN.total_seconds(), _LEFT), _NODE_OVERDUE),
        severity=Severity.WARNING,
        for_seconds=10 * MINUTE,
        clear_seconds=MINUTE,
        summary="The certificate of {node} is not being renewed",
        meaning="A node renews its certificate when a third of its lifetime remains. This node has not done so.",
        impact="When the certificate expires, the other nodes will reject this node.",
        diagnosis="Check the renewal error.",
        command="dwctl node show {node}",
        mitigation="Fix the cause, such as an `identity_dir` that is not writable. The node retries automatically.",
        runbook="docs/encryption.md#recover-from-expired-certificates",
    ),
    Rule(
        name="CertificateAboutToEnd",
        condition=Both(Threshold(_NODE_LEFT, Is.AT_MOST, URGENT.total_seconds(), _LEFT), _NODE_URGENT),
        severity=Severity.CRITICAL,
        for_seconds=MINUTE,
        clear_seconds=MINUTE,
        summary="The certificate of {node} expires soon",
        meaning="Renewal has been failing for most of the renewal window.",
        impact=(
            "When the certificate expires, the other nodes will reject this node. Certificates of nodes that "
            "joined together expire together."
        ),
        diagnosis="Check the renewal error.",
        command="dwctl node show {node}",
        mitigation="Fix the cause now. After expiry, the node's identity must be recovered manually.",
        runbook="docs/encryption.md#recover-from-expired-certificates",
        inhibits=(Inhibition(rule="CertificateEnding", equal=(NODE,)),),
    ),
    Rule(
        name="AuthorityEnding",
        condition=Threshold(_AUTHORITY_LEFT, Is.BELOW, 180 * DAY, _LEFT),
        severity=Severity.WARNING,
        for_seconds=10 * MINUTE,
        clear_seconds=MINUTE,
        summary="Certificate authority {authority} expires soon",
        meaning="A CA that the nodes trust expires within 180 days. CAs are not renewed automatically.",
        impact="All certificates signed by this CA expire with it, and the cluster stops working.",
        diagnosis="Check whether this is the CA that currently signs certificates.",
        command="dwctl cluster authority show",
        mitigation="Rotate the CA. If it no longer signs certificates, drop it.",
        runbook="docs/encryption.md#rotate-the-certificate-authority",
    ),
    Rule(
        name="OperatorCertificateEnding",
        condition=Both(Threshold(_OPERATOR_LEFT, Is.AT_MOST, WARN.total_seconds(), _LEFT), _OPERATOR_OVERDUE),
        severity=Severity.INFO,
        for_seconds=10 * MINUTE,
        clear_seconds=MINUTE,
        summary="The certificate of operator {operator} expires soon",
        meaning=(
            "dwctl renews an operator's certificate automatically when it is used. This operator has not used "
            "dwctl for a long time."
        ),
        impact="After expiry, the operator and any scripts that use this identity are locked out.",
        diagnosis="Check whether the operator still needs access.",
        command="dwctl operator show {operator}",
        mitigation="Ask the operator to run `dwctl operator renew`, or revoke the operator.",
        runbook="docs/access.md#add-an-operator",
    ),
    Rule(
        name="VaultUnavailable",
        condition=Threshold(
            build_gauge_signal("dwd.keys.vault.unavailable", NODE), Is.AT_LEAST, 1, "Named keys: {value}"
        ),
        severity=Severity.CRITICAL,
        for_seconds=MINUTE,
        clear_seconds=MINUTE,
        summary="{node} cannot fetch named keys from Vault",
        meaning="Vault is sealed or unreachable, or refuses the credentials.",
        impact="The objects of these keys cannot be read or written once the cached keys expire.",
        diagnosis="Check the last error of the worker `keys.vault`.",
        command="dwctl worker list --node {node}",
        mitigation="Unseal Vault, or replace the credentials with `dwctl keyring vault`.",
        runbook="docs/encryption.md#keep-a-named-key-in-vault",
    ),
    Rule(
        name="VaultTokenExpiring",
        condition=Threshold(build_gauge_signal("dwd.keys.vault.expiring"), Is.AT_LEAST, 1, "Named keys: {value}"),
        severity=Severity.WARNING,
        for_seconds=MINUTE,
        clear_seconds=MINUTE,
        summary="A Vault token expires soon",
        meaning="The token of a named key expires within a week, and Vault does not extend it.",
        impact="After expiry, the objects of this key cannot be read or written.",
        diagnosis="Check which named keys are in Vault.",
        command="dwctl keyring list",
        mitigation="Pass a periodic token or an AppRole to `dwctl keyring vault`.",
        runbook="docs/encryption.md#keep-a-named-key-in-vault",
    ),
    Rule(
        name="SignInsRefused",
        condition=Rate(
            increase("dwd.authentication.refused", "door", seconds=5 * MINUTE),
            100,
            "{value} requests failed authentication",
        ),
        severity=Severity.WARNING,
        for_seconds=2 * MINUTE,
        clear_seconds=5 * MINUTE,
        summary="High rate of authentication failures on the {door} API",
        meaning="Someone is guessing keys or tokens, or an application is still using revoked credentials.",
        impact="All of these requests were rejected. If they come from one of your applications, it is not working.",
        diagnosis="Check the source addresses of the requests.",
        command="dwctl security status",
        mitigation="Update the application's key, or block the address. Rotate any keys that may have leaked.",
        runbook="docs/encryption.md#rotate-keys",
    ),
    Rule(
        name="AttackSeen",
        condition=_make_findings_condition(
            "brute_force|spraying|enumeration|distributed|rate|new_network|listing_sweep"
        ),
        severity=Severity.WARNING,
        for_seconds=0,
        clear_seconds=MINUTE,
        summary="Possible attack detected by {detector}",
        meaning="A client is guessing secrets, probing for keys or buckets, or using a key in an unusual way.",
        impact=(
            "A key may be throttled or locked out. If the requests came from a legitimate application, it may "
            "stop working."
        ),
        diagnosis="Check who sent the requests and which action was taken.",
        command="dwctl security events --detector {detector}",
        mitigation=(
            "Replace any key that may have leaked. If the client is legitimate, unlock it and add it to the allow-list."
        ),
        runbook="docs/security.md#respond-to-an-attack",
    ),
    Rule(
        name="DataUnderAttack",
        condition=_make_findings_condition("mass_delete|ransomware"),
        severity=Severity.CRITICAL,
        for_seconds=0,
        clear_seconds=MINUTE,
        summary="Destruction of objects detected by {detector}",
        meaning=(
            "A client with a valid key is deleting many objects after a privilege change, or is encrypting objects."
        ),
        impact=(
            "The objects can be restored only while the trash, old versions or a backup have them. "
            "The attack continues unless the key was locked out."
        ),
        diagnosis="Identify the key, and check whether it was locked out.",
        command="dwctl security events --detector {detector}",
        mitigation="Disable the key now, because lockouts expire. Then restore the affected objects.",
        runbook="docs/security.md#respond-to-an-attack",
    ),
    Rule(
        name="SqlInjectionSeen",
        condition=Rate(increase("dwd.sql.suspicious", "technique", seconds=15 * MINUTE), 1, "Queries: {value}"),
        severity=Severity.WARNING,
        for_seconds=0,
        clear_seconds=MINUTE,
        summary="Possible SQL injection detected ({technique})",
        meaning="Someone is attacking an application that sends queries, or is probing with their own key or token.",
        impact=(
            "Queries cannot exceed the caller's permissions, but an application may expose its own data to the "
            "wrong user."
        ),
        diagnosis="Check who sent the queries and whether they were rejected.",
        command="dwctl sql history --suspicious",
        mitigation="Change the application to use query parameters. Revoke any key or token that may have leaked.",
        runbook="docs/sql.md#limit-and-watch-queries",
    ),
    Rule(
        name="SiemBehind",
        condition=Threshold(
            build_gauge_signal("dwd.siem.lag", "sink", unit=Unit.SECONDS),
            Is.ABOVE,
            15 * MINUTE,
            "The oldest undelivered record is {value} old",
        ),
        severity=Severity.WARNING,
        for_seconds=MINUTE,
        clear_seconds=MINUTE,
        summary="Audit log delivery to SIEM sink {sink} is lagging",
        meaning="The sink is down, rejects the token, or cannot keep up with the event rate.",
        impact="Recent activity is not visible in the SIEM. The backlog is delivered when the sink recovers.",
        diagnosis="Check the delivery error.",
        command="dwctl security siem list",
        mitigation="Fix the sink, or add it again with `--replace`. Remove the sink if it is no longer used.",
        runbook="docs/compliance.md#send-the-audit-log-to-a-siem",
    ),
)

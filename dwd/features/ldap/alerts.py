"""The alerts on a directory that cannot be read, and on guessed passwords."""

from dwd.features.alerting.core.conditions.limits import Rate, Threshold
from dwd.features.alerting.core.rule import Rule, Severity
from dwd.features.alerting.rules.signals import MINUTE, flag, increase

FAILING = Rule(
    name="LdapSyncFailing",
    condition=Threshold(flag("dwd.ldap.sync_failing", of_leader=True), says="The last check failed"),
    severity=Severity.WARNING,
    for_seconds=300,
    clear_seconds=30,
    summary="The LDAP directory cannot be read",
    meaning="No server answers, the lookup account lacks rights, a result was truncated, or a mapped group is gone.",
    impact="Sign-ins may fail. People who were disabled or left a group may keep their access.",
    diagnosis="Read the last error.",
    command="dwctl ldap show",
    mitigation="Repair the directory or the lookup account. Until then, use `dwctl user disable` for those who leave.",
    runbook="docs/sign-in.md#when-the-directory-fails",
)
GUESSING = Rule(
    name="LdapPasswordGuessing",
    condition=Rate(increase("dwd.ldap.refused", seconds=15 * MINUTE), 100, "Refused sign-ins: {value}"),
    severity=Severity.WARNING,
    for_seconds=0,
    clear_seconds=300,
    summary="Many LDAP sign-ins are refused",
    meaning="Somebody may be trying common passwords on many accounts.",
    impact="A weak password may be found. First sign-ins from the same address may have to wait.",
    diagnosis="Find the addresses in the audit log, and check whether a sign-in from them succeeded.",
    command="dwctl audit query --since 1h",
    mitigation="Block the addresses in the firewall. Disable any account that was entered, and delete its new keys.",
    runbook="docs/sign-in.md#wrong-directory-passwords",
)
SECTIONS = {"LDAP": (FAILING, GUESSING)}

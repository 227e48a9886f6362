"""The alert on a directory that cannot be read."""

from dwd.features.alerting.core.conditions.limits import Threshold
from dwd.features.alerting.core.rule import Rule, Severity
from dwd.features.alerting.rules.signals import flag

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
    runbook="docs/how-to/ldap.md#when-the-directory-fails",
)
SECTIONS = {"LDAP": (FAILING,)}

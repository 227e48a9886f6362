"""Rules about upgrades that an operator has walked away from."""

from dwd.features.alerting.core.conditions.limits import Is, Threshold
from dwd.features.alerting.core.conditions.signal import Unit
from dwd.features.alerting.core.rule import Inhibition, Rule, Severity
from dwd.features.alerting.rules.signals import MINUTE, WEEK, flag, level

RULES = (
    Rule(
        name="UpgradeStopped",
        condition=Threshold(flag("dwd.upgrade.halted", of_leader=True), says="It waits for an operator"),
        severity=Severity.WARNING,
        for_seconds=10 * MINUTE,
        clear_seconds=MINUTE,
        summary="An upgrade is left halfway",
        meaning="An upgrade, a rollback or a finalisation has stopped, is paused, or has lost its job.",
        impact="The cluster serves on, but its nodes may run two releases. No other upgrade can begin.",
        diagnosis="The status says why it stands, and what each node runs.",
        command="dwctl upgrade status",
        mitigation="Mend the cause, then `dwctl upgrade resume`. Or go back with `dwctl upgrade rollback`.",
        runbook="docs/how-to/upgrades.md#upgrade-a-cluster",
        inhibits=(Inhibition(rule="VersionMix"),),
    ),
    Rule(
        name="UpgradeNotFinalized",
        condition=Threshold(
            level("dwd.upgrade.unfinalized", unit=Unit.SECONDS, of_leader=True),
            Is.ABOVE,
            WEEK,
            "It has waited for {value}",
        ),
        severity=Severity.INFO,
        for_seconds=MINUTE,
        clear_seconds=MINUTE,
        summary="An upgrade is not finalised",
        meaning="Every node has run the new release for a week, and no time is set for finalising it.",
        impact="What the new release adds stays off, and no other upgrade can begin.",
        diagnosis="See what a rollback could still do afterwards.",
        command="dwctl upgrade finalize --dry-run",
        mitigation="Finalise the upgrade, or roll it back.",
        runbook="docs/how-to/upgrades.md#upgrade-a-cluster",
    ),
)
SECTIONS = {"Upgrades": RULES}

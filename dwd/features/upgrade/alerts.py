"""Defines alerts for upgrades that were left unfinished."""

from dwd.features.alerting.core.conditions.limits import Is, Threshold
from dwd.features.alerting.core.conditions.signal import Unit
from dwd.features.alerting.core.rule import Inhibition, Rule, Severity
from dwd.features.alerting.rules.signals import MINUTE, WEEK, build_gauge_signal, flag

RULES = (
    Rule(
        name="UpgradeStopped",
        condition=Threshold(flag("dwd.upgrade.halted", of_leader=True), says="Operator action is required"),
        severity=Severity.WARNING,
        for_seconds=10 * MINUTE,
        clear_seconds=MINUTE,
        summary="An upgrade has stopped before completion",
        meaning="An upgrade, rollback or finalization has stopped, is paused, or has lost its job.",
        impact="The cluster keeps serving, but its nodes may run two different releases. No other upgrade can start.",
        diagnosis="Check why the upgrade stopped and which release each node runs.",
        command="dwctl upgrade status",
        mitigation="Fix the cause and run `dwctl upgrade resume`, or roll back with `dwctl upgrade rollback`.",
        runbook="docs/upgrades.md#upgrade-a-cluster",
        inhibits=(Inhibition(rule="VersionMix"),),
    ),
    Rule(
        name="UpgradeNotFinalized",
        condition=Threshold(
            build_gauge_signal("dwd.upgrade.unfinalized", unit=Unit.SECONDS, of_leader=True),
            Is.ABOVE,
            WEEK,
            "Not finalized for {value}",
        ),
        severity=Severity.INFO,
        for_seconds=MINUTE,
        clear_seconds=MINUTE,
        summary="An upgrade is not finalized",
        meaning="Every node has run the new release for a week, and finalization is not scheduled.",
        impact="The features of the new release stay disabled, and no other upgrade can start.",
        diagnosis="Check whether a rollback is still possible after finalization.",
        command="dwctl upgrade finalize --dry-run",
        mitigation="Finalize the upgrade, or roll it back.",
        runbook="docs/upgrades.md#upgrade-a-cluster",
    ),
)
SECTIONS = {"Upgrades": RULES}

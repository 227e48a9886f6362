"""Declares the feature that collects the other features' configuration for `dwctl failover readiness`."""

from typing import TYPE_CHECKING

from dwd.api.plugins.feature import Feature
from dwd.features.diagnosis.points import DOCTOR_CHECKS
from dwd.regions.failover.trials.settings import TRIAL_BUDGET
from dwd.runtime import lazy

if TYPE_CHECKING:
    from dwd.features.context import FeatureContext
    from dwd.regions.failover.core.inventory import Inventory
    from dwd.regions.failover.core.trial_results import TrialReport


def start(context: FeatureContext) -> None:
    """Gives the failover readiness monitor the functions that collect this region's configuration and run its trials.

    Their code is loaded on first use.
    """

    async def collect() -> Inventory:
        collect_inventory = await lazy.load("dwd.features.readiness.collection:collect_inventory")
        inventory: Inventory = await collect_inventory(context)
        return inventory

    async def run_trials(seconds: float, age_ms_max: int) -> TrialReport:
        runner = await context.build("dwd.features.readiness.trials:build_runner")
        report: TrialReport = await runner.run(seconds, age_ms_max)
        return report

    if (monitor := context.regions.failover.readiness) is not None:
        monitor.collect, monitor.trials.run = collect, run_trials


FEATURE = Feature(
    name="readiness",
    needs=("alerting", "audit", "backup", "compliance"),
    settings=(TRIAL_BUDGET,),
    start="dwd.features.readiness.feature:start",
    extensions=(DOCTOR_CHECKS.add("dwd.features.readiness.doctor:CHECKS"),),
)

"""Gives the failover readiness monitor the functions that collect this region's configuration and run its trials.

Their code is loaded on first use.
"""

from __future__ import annotations

from dwd.features.context import FeatureContext
from dwd.regions.failover.core.inventory import Inventory
from dwd.regions.failover.core.trial_results import TrialReport
from dwd.runtime import lazy


def start(context: FeatureContext) -> None:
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

"""Gives the failover readiness monitor a function that collects this region's configuration.

The collecting code is loaded on first use.
"""

from __future__ import annotations

from dwd.features.context import FeatureContext
from dwd.regions.failover.core.inventory import Inventory
from dwd.runtime import lazy


def start(context: FeatureContext) -> None:
    async def collect() -> Inventory:
        collect_inventory = await lazy.load("dwd.features.readiness.collection:collect_inventory")
        inventory: Inventory = await collect_inventory(context)
        return inventory

    if (monitor := context.regions.failover.readiness) is not None:
        monitor.collect = collect

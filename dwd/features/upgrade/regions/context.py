"""Holds a node's services for regional rollouts."""

from __future__ import annotations

from dataclasses import dataclass

from dwd.features.upgrade.regions.agent import RegionAgent
from dwd.features.upgrade.regions.store import RolloutStore
from dwd.features.upgrade.regions.weight import Weight
from dwd.regions.failover.context import FailoverContext


@dataclass(frozen=True, slots=True, kw_only=True)
class RegionUpgrades:
    agent: RegionAgent
    rollouts: RolloutStore
    weight: Weight
    failover: FailoverContext

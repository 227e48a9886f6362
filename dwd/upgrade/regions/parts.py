"""Holds a node's services for regional rollouts."""

from __future__ import annotations

from dataclasses import dataclass

from dwd.failover.parts import FailoverParts
from dwd.upgrade.regions.itineraries import Itineraries
from dwd.upgrade.regions.steward import Steward
from dwd.upgrade.regions.weight import Weight


@dataclass(frozen=True, slots=True, kw_only=True)
class RegionUpgrades:
    steward: Steward
    itineraries: Itineraries
    weight: Weight
    failover: FailoverParts

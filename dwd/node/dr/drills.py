"""Builds the job and the workers of drills."""

from __future__ import annotations

from dwd.dr.drills.canaries import Canaries
from dwd.dr.drills.job import DrillKind
from dwd.dr.drills.rehearsal import Scenario
from dwd.dr.drills.scenarios.corruption import Corruption
from dwd.dr.drills.scenarios.node_loss import DrainedNode, KilledNode
from dwd.dr.drills.scenarios.quorum_loss import QuorumLoss
from dwd.dr.drills.scenarios.region_failover import CutRegion, PlannedMove
from dwd.dr.drills.scenarios.restores import Restore
from dwd.dr.drills.stopping import Janitor
from dwd.dr.drills.watch import DrillWatch
from dwd.dr.parts import DrParts
from dwd.failover.parts import FailoverParts
from dwd.fleet.ports import Fleet
from dwd.runtime.worker import Worker


def drill_kind(parts: DrParts, fleet: Fleet, failover: FailoverParts) -> DrillKind:
    scratch: dict[str, Scenario] = {
        **dict.fromkeys(("full-restore", "point-in-time", "key-loss"), Restore(parts)),
        "region-failover": CutRegion(),
        "node-loss": KilledNode(),
        "corruption": Corruption(),
        "quorum-loss": QuorumLoss(parts),
    }
    live: dict[str, Scenario] = {"region-failover": PlannedMove(parts, failover), "node-loss": DrainedNode(parts)}
    return DrillKind(parts, lambda order: (live if order.live else scratch)[order.scenario], fleet.troubles)


def drill_workers(parts: DrParts) -> tuple[Worker, ...]:
    return Canaries(parts), Janitor(parts), DrillWatch(parts)

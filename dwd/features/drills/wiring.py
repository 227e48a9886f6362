"""Builds the job and the workers of drills."""

from __future__ import annotations

from dwd.cluster.decommission.ports import Fleet
from dwd.features.backup.context import DrContext
from dwd.features.backup.wiring import dr_context
from dwd.features.context import FeatureContext
from dwd.features.drills.canaries import Canaries
from dwd.features.drills.cleanup import Janitor
from dwd.features.drills.drill_run import Scenario
from dwd.features.drills.job import DrillKind
from dwd.features.drills.scenarios.corruption import Corruption
from dwd.features.drills.scenarios.node_loss import DrainedNode, KilledNode
from dwd.features.drills.scenarios.quorum_loss import QuorumLoss
from dwd.features.drills.scenarios.region_failover import CutRegion, PlannedMove
from dwd.features.drills.scenarios.restores import Restore
from dwd.features.drills.watch import DrillWatch
from dwd.meta.jobs.kinds import JobKind
from dwd.regions.failover.context import FailoverContext
from dwd.runtime.worker import Worker


def drill_kind(parts: DrContext, fleet: Fleet, failover: FailoverContext) -> DrillKind:
    scratch: dict[str, Scenario] = {
        **dict.fromkeys(("full-restore", "point-in-time", "key-loss"), Restore(parts)),
        "region-failover": CutRegion(),
        "node-loss": KilledNode(),
        "corruption": Corruption(),
        "quorum-loss": QuorumLoss(parts),
    }
    live: dict[str, Scenario] = {"region-failover": PlannedMove(parts, failover), "node-loss": DrainedNode(parts)}
    return DrillKind(parts, lambda order: (live if order.live else scratch)[order.scenario], fleet.troubles)


def job_kinds(context: FeatureContext) -> tuple[JobKind, ...]:
    return (drill_kind(dr_context(context), context.survival.assessor.survey.fleet, context.regions.failover),)


def workers(context: FeatureContext) -> tuple[Worker, ...]:
    dr = dr_context(context)
    return Canaries(dr), Janitor(dr), DrillWatch(dr)

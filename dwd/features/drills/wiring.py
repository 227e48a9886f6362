"""Builds the job and the workers of drills."""

from dwd.blocks.store import ErasureBlockStore
from dwd.features.backup.api.restore_peers import GrpcRestorePeers
from dwd.features.backup.context import dr_context
from dwd.features.context import FeatureContext
from dwd.features.drills.canaries import Canaries
from dwd.features.drills.cleanup import Janitor
from dwd.features.drills.drill_run import Scenario
from dwd.features.drills.job import DrillKind
from dwd.features.drills.scenarios.array_rebuild import ArrayRebuild
from dwd.features.drills.scenarios.backup_attack import BackupAttack
from dwd.features.drills.scenarios.corruption import Corruption
from dwd.features.drills.scenarios.node_loss import DrainedNode, KilledNode
from dwd.features.drills.scenarios.quorum_loss import QuorumLoss
from dwd.features.drills.scenarios.region_failover import CutRegion, PlannedMove
from dwd.features.drills.scenarios.restores import Restore
from dwd.features.drills.watch import DrillWatch
from dwd.meta.jobs.kinds import JobKind
from dwd.runtime.worker import Worker


def job_kinds(context: FeatureContext) -> tuple[JobKind, ...]:
    dr, failover, survey = dr_context(context), context.regions.failover, context.survival.assessor.survey
    scratch: dict[str, Scenario] = {
        **dict.fromkeys(("full-restore", "point-in-time", "key-loss"), Restore(dr, GrpcRestorePeers(context))),
        "region-failover": CutRegion(),
        "node-loss": KilledNode(),
        "corruption": Corruption(),
        "backup-attack": BackupAttack(),
        "quorum-loss": QuorumLoss(dr),
    }
    live: dict[str, Scenario] = {
        "region-failover": PlannedMove(dr, failover),
        "node-loss": DrainedNode(dr),
        "array-rebuild": ArrayRebuild(survey, context.get(ErasureBlockStore)),
    }
    return (DrillKind(dr, lambda spec: (live if spec.live else scratch)[spec.scenario], survey.fleet.troubles),)


def build_drill_workers(context: FeatureContext) -> tuple[Worker, ...]:
    dr = dr_context(context)
    return Canaries(dr), Janitor(dr), DrillWatch(dr)

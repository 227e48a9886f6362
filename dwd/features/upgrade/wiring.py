"""Builds what upgrades the cluster on this node: its kinds of jobs, its worker, and the desk of the admin service."""

from __future__ import annotations

from dataclasses import dataclass

from dwd.api.admin.context import RegionContext
from dwd.base.errors import InvalidArgument
from dwd.base.ids import CONTROL_GROUP
from dwd.base.releases import Release, series_at
from dwd.cluster.failover.context import LocalContext
from dwd.features.backup.context import DrContext
from dwd.features.slo.core.burns import breach
from dwd.features.upgrade.cluster import LiveCluster
from dwd.features.upgrade.context import UpgradeContext
from dwd.features.upgrade.core.values import FINALIZE, Method, PreflightResult, UpgradeSpec
from dwd.features.upgrade.finalize import FinalizeKind
from dwd.features.upgrade.hook import HookSwitcher
from dwd.features.upgrade.kubernetes.wiring import kubernetes_switcher
from dwd.features.upgrade.migrations.engine import MigrationEngine
from dwd.features.upgrade.migrations.local import LocalMigrations
from dwd.features.upgrade.offline.catalogue import OFFLINE
from dwd.features.upgrade.ports import Switcher
from dwd.features.upgrade.post_upgrade import PostUpgradeWorker
from dwd.features.upgrade.preflight import Preflight
from dwd.features.upgrade.regions.agent import RegionAgent
from dwd.features.upgrade.regions.context import RegionUpgrades
from dwd.features.upgrade.regions.job import RegionsKind
from dwd.features.upgrade.regions.store import RolloutStore
from dwd.features.upgrade.regions.weight import Weight
from dwd.features.upgrade.roll import RollKind
from dwd.features.upgrade.rollback import RollbackKind
from dwd.features.upgrade.rollback_guard import RollbackGuard
from dwd.features.upgrade.rpc.migrations import GrpcMigrating, MigratingService
from dwd.features.upgrade.rpc.vitals import GrpcVitals
from dwd.features.upgrade.service import UpgradeService
from dwd.features.upgrade.slots.switcher import SlotSwitcher
from dwd.features.upgrade.store import UpgradeStore
from dwd.meta.core.control.job_rows import JobState
from dwd.meta.jobs.kinds import JobKind
from dwd.node.context import NodeContext
from dwd.node.metadata import Metadata
from dwd.node.network import Network
from dwd.runtime.observability.query import MetricHistory


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeUpgrades:
    parts: UpgradeContext
    desk: UpgradeService
    tending: PostUpgradeWorker
    regions: RegionUpgrades

    def is_finalizing(self) -> bool:
        """Returns whether a node runs the job that finalises, by this node's copy of control."""
        return any(row.kind == FINALIZE and row.state is JobState.RUNNING for row in self.parts.meta.view.live_jobs())


def node_upgrades(
    node_context: NodeContext,
    network: Network,
    metadata: Metadata,
    failover: LocalContext,
    regions: RegionContext,
    dr: DrContext,
    history: MetricHistory,
) -> NodeUpgrades:
    node, meta, clock, channels = node_context.identity.node_id, dr.meta, node_context.clock, network.channels
    switchers = _switchers(node_context, network)
    preflight = Preflight(survey=failover.assessor.survey, dr=dr, vitals=GrpcVitals(node, channels))

    def switcher(method: Method) -> Switcher:
        if method not in switchers:
            message = f"node {node_context.settings.node.name} is not set up for the method {method.value!r}"
            raise InvalidArgument("upgrade.no_method", message, hint="any node may run the job: set it up on all")
        return switchers[method]

    async def findings(order: UpgradeSpec) -> tuple[PreflightResult, ...]:
        versions, *others = await preflight.findings(order, switcher(order.method))
        return (await of_regions.agent.with_other_regions(versions, Release.parse(order.target)), *others)

    parts = UpgradeContext(
        node=node,
        meta=meta,
        clock=clock,
        book=UpgradeStore(meta, clock),
        cluster=LiveCluster(assessor=failover.assessor, handing=failover.handing, channels=channels, history=history),
        method=next(reversed(switchers)),
        switcher=switcher,
    )
    of_regions = _of_regions(parts, regions, dr)
    return NodeUpgrades(
        parts=parts,
        desk=UpgradeService(
            parts, jobs=dr.jobs, findings=findings, migrations=_migrations(node_context, network, metadata)
        ),
        tending=PostUpgradeWorker(parts, copy=meta.view, jobs=dr.jobs),
        regions=of_regions,
    )


def upgrade_kinds(upgrades: NodeUpgrades, dr: DrContext) -> tuple[JobKind, ...]:
    return (
        RollKind(
            upgrades.parts, findings=upgrades.desk.findings, series=lambda: series_at(dr.meta.version(CONTROL_GROUP))
        ),
        RegionsKind(upgrades.regions.agent, upgrades.regions.rollouts, upgrades.regions.failover),
        RollbackKind(upgrades.parts, RollbackGuard(upgrades.desk.migrations, dr)),
        FinalizeKind(upgrades.parts, upgrades.desk.migrations),
    )


def _of_regions(parts: UpgradeContext, regions: RegionContext, dr: DrContext) -> RegionUpgrades:
    meta, clock = dr.meta, parts.clock

    async def misses(since: int) -> str:
        return breach(await parts.cluster.burns(since))

    return RegionUpgrades(
        agent=RegionAgent(
            meta=meta,
            links=regions.links,
            federation=meta.view.federation,
            jobs=dr.jobs,
            misses=misses,
            series=lambda: series_at(meta.version(CONTROL_GROUP)),
            clock=clock,
        ),
        rollouts=RolloutStore(meta, clock),
        weight=Weight(meta, clock),
        failover=regions.failover,
    )


def _migrations(node_context: NodeContext, network: Network, metadata: Metadata) -> MigrationEngine:
    """Also registers this node's part in the migrations that others run."""
    clock, scratch = node_context.clock, node_context.paths.scratch
    local = LocalMigrations(
        host=metadata.host, databases=metadata.databases, files=node_context.files, scratch=scratch, clock=clock
    )
    network.server.add(MigratingService(local).register)
    nodes = GrpcMigrating(network.channels)
    return MigrationEngine(meta=metadata.client, nodes=nodes, clock=clock, offline=OFFLINE.descriptions)


def _switchers(node_context: NodeContext, network: Network) -> dict[Method, Switcher]:
    """Returns the methods that this node is set up for. The last is its default."""
    found: dict[Method, Switcher] = {Method.SLOTS: SlotSwitcher(network.channels)}
    if (hook := node_context.settings.upgrade.hook) is not None:
        found[Method.HOOK] = HookSwitcher(hook)
    if node_context.settings.kubernetes.stateful_set:
        found[Method.KUBERNETES] = kubernetes_switcher(node_context)
    return found

"""Builds what upgrades the cluster on this node: its kinds of jobs, its worker, and the desk of the admin service."""

from __future__ import annotations

from dataclasses import dataclass

from dwd.api.admin.context import RegionContext
from dwd.api.plugins.access import denied
from dwd.api.plugins.registry import job_roles
from dwd.base.errors import InvalidArgument
from dwd.base.ids import CONTROL_GROUP
from dwd.base.releases import Release, series_at
from dwd.cluster.failover.context import LocalContext
from dwd.features.audit.recording.context import AuditContext
from dwd.features.backup.context import DrContext
from dwd.features.backup.wiring import dr_context
from dwd.features.context import FeatureContext, per_node
from dwd.features.metrics.wiring import cluster_history
from dwd.features.slo.core.burns import breach
from dwd.features.upgrade.cluster import LiveCluster
from dwd.features.upgrade.config import Upgrade
from dwd.features.upgrade.context import UpgradeContext
from dwd.features.upgrade.core.values import FINALIZE, Method, PreflightResult, UpgradeSpec
from dwd.features.upgrade.finalize import FinalizeKind
from dwd.features.upgrade.hook import HookSwitcher
from dwd.features.upgrade.kubernetes.config import Kubernetes
from dwd.features.upgrade.kubernetes.wiring import add_token_issuer, kubernetes_switcher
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
from dwd.features.upgrade.rollback import RollbackKind, is_raised
from dwd.features.upgrade.rollback_guard import RollbackGuard
from dwd.features.upgrade.rpc.migrations import GrpcMigrating, MigratingService
from dwd.features.upgrade.rpc.vitals import GrpcVitals
from dwd.features.upgrade.service import UpgradeService
from dwd.features.upgrade.slots.switcher import SlotSwitcher
from dwd.features.upgrade.store import UpgradeStore
from dwd.meta.core.control.rows import Role
from dwd.meta.jobs.kinds import JobKind
from dwd.meta.store.databases import Databases
from dwd.net.rpc.server import RpcServer
from dwd.runtime.worker import Worker


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeUpgrades:
    parts: UpgradeContext
    desk: UpgradeService
    tending: PostUpgradeWorker
    regions: RegionUpgrades


def start(context: FeatureContext) -> None:
    node_upgrades(context)
    add_token_issuer(context, context.get(AuditContext).recorder)


def workers(context: FeatureContext) -> tuple[Worker, ...]:
    return (node_upgrades(context).tending,)


async def check_rollback(context: FeatureContext, role: Role) -> None:
    """Undoing a finalised upgrade loses data, so it needs the right to finalise."""
    if role not in job_roles(FINALIZE):
        upgrade = await node_upgrades(context).desk.book.newest()
        if upgrade is not None and is_raised(upgrade):
            raise denied(role, "may not roll back an upgrade that was finalised", job_roles(FINALIZE))


@per_node
def node_upgrades(context: FeatureContext) -> NodeUpgrades:
    failover, regions, dr, history = (
        context.get(LocalContext),
        context.regions,
        dr_context(context),
        cluster_history(context),
    )
    node, meta, clock, channels = context.node, dr.meta, context.clock, context.channels
    switchers = _switchers(context)
    preflight = Preflight(survey=failover.assessor.survey, dr=dr, vitals=GrpcVitals(node, channels))

    def switcher(method: Method) -> Switcher:
        if method not in switchers:
            message = f"node {context.node_name} is not set up for the method {method.value!r}"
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
        desk=UpgradeService(parts, jobs=dr.jobs, findings=findings, migrations=_migrations(context)),
        tending=PostUpgradeWorker(parts, copy=meta.view, jobs=dr.jobs),
        regions=of_regions,
    )


def job_kinds(context: FeatureContext) -> tuple[JobKind, ...]:
    upgrades, dr = node_upgrades(context), dr_context(context)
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


def _migrations(context: FeatureContext) -> MigrationEngine:
    """Also registers this node's part in the migrations that others run."""
    clock, scratch = context.clock, context.paths.scratch
    local = LocalMigrations(
        host=context.host, databases=context.get(Databases), files=context.files, scratch=scratch, clock=clock
    )
    context.get(RpcServer).add(MigratingService(local).register)
    nodes = GrpcMigrating(context.channels)
    return MigrationEngine(meta=context.meta, nodes=nodes, clock=clock, offline=OFFLINE.descriptions)


def _switchers(context: FeatureContext) -> dict[Method, Switcher]:
    """Returns the methods that this node is set up for. The last is its default."""
    found: dict[Method, Switcher] = {Method.SLOTS: SlotSwitcher(context.channels)}
    if (hook := context.get(Upgrade).hook) is not None:
        found[Method.HOOK] = HookSwitcher(hook)
    if context.get(Kubernetes).stateful_set:
        found[Method.KUBERNETES] = kubernetes_switcher(context)
    return found

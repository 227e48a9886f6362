"""Builds what upgrades the cluster on this node: its kinds of jobs, its worker, and the desk of the admin service."""

from __future__ import annotations

from dataclasses import dataclass

from dwd.admin.context import RegionParts
from dwd.base.errors import InvalidArgument
from dwd.base.ids import CONTROL_GROUP
from dwd.base.releases import Release, series_at
from dwd.dr.parts import DrParts
from dwd.failover.local.parts import LocalParts
from dwd.jobs.kinds import JobKind
from dwd.meta.core.control.job_rows import JobState
from dwd.node.essentials import Essentials
from dwd.node.kubernetes import kubernetes_switcher
from dwd.node.metadata import Metadata
from dwd.node.network import Network
from dwd.node.way_back import GuardedWayBack
from dwd.observability.history.query import MetricHistory
from dwd.slo.core.burns import breach
from dwd.slots.switcher import SlotSwitcher
from dwd.upgrade.book import UpgradeBook
from dwd.upgrade.cluster import LiveCluster
from dwd.upgrade.core.values import FINALIZE, Finding, Method, Order
from dwd.upgrade.desk import UpgradeDesk
from dwd.upgrade.finalize import FinalizeKind
from dwd.upgrade.hook import HookSwitcher
from dwd.upgrade.migrations.engine import MigrationEngine
from dwd.upgrade.migrations.local import LocalMigrations
from dwd.upgrade.offline.catalogue import OFFLINE
from dwd.upgrade.parts import UpgradeParts
from dwd.upgrade.ports import Switcher
from dwd.upgrade.preflight import Preflight
from dwd.upgrade.regions.itineraries import Itineraries
from dwd.upgrade.regions.job import RegionsKind
from dwd.upgrade.regions.parts import RegionUpgrades
from dwd.upgrade.regions.steward import Steward
from dwd.upgrade.regions.weight import Weight
from dwd.upgrade.roll import RollKind
from dwd.upgrade.rollback import RollbackKind
from dwd.upgrade.rpc.migrating import GrpcMigrating, MigratingService
from dwd.upgrade.rpc.vitals import GrpcVitals
from dwd.upgrade.tending import Tending


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeUpgrades:
    parts: UpgradeParts
    desk: UpgradeDesk
    tending: Tending
    regions: RegionUpgrades

    def is_finalizing(self) -> bool:
        """Returns whether a node runs the job that finalises, by this node's copy of control."""
        return any(row.kind == FINALIZE and row.state is JobState.RUNNING for row in self.parts.meta.view.live_jobs())


def node_upgrades(
    essentials: Essentials,
    network: Network,
    metadata: Metadata,
    failover: LocalParts,
    regions: RegionParts,
    dr: DrParts,
    history: MetricHistory,
) -> NodeUpgrades:
    node, meta, clock, channels = essentials.identity.node_id, dr.meta, essentials.clock, network.channels
    switchers = _switchers(essentials, network)
    preflight = Preflight(survey=failover.assessor.survey, dr=dr, vitals=GrpcVitals(node, channels))

    def switcher(method: Method) -> Switcher:
        if method not in switchers:
            message = f"node {essentials.settings.node.name} is not set up for the method {method.value!r}"
            raise InvalidArgument("upgrade.no_method", message, hint="any node may run the job: set it up on all")
        return switchers[method]

    async def findings(order: Order) -> tuple[Finding, ...]:
        versions, *others = await preflight.findings(order, switcher(order.method))
        return (await of_regions.steward.with_other_regions(versions, Release.parse(order.target)), *others)

    parts = UpgradeParts(
        node=node,
        meta=meta,
        clock=clock,
        book=UpgradeBook(meta, clock),
        cluster=LiveCluster(assessor=failover.assessor, handing=failover.handing, channels=channels, history=history),
        method=next(reversed(switchers)),
        switcher=switcher,
    )
    of_regions = _of_regions(parts, regions, dr)
    return NodeUpgrades(
        parts=parts,
        desk=UpgradeDesk(parts, jobs=dr.jobs, findings=findings, migrations=_migrations(essentials, network, metadata)),
        tending=Tending(parts, copy=meta.view, jobs=dr.jobs),
        regions=of_regions,
    )


def upgrade_kinds(upgrades: NodeUpgrades, dr: DrParts) -> tuple[JobKind, ...]:
    return (
        RollKind(
            upgrades.parts, findings=upgrades.desk.findings, series=lambda: series_at(dr.meta.version(CONTROL_GROUP))
        ),
        RegionsKind(upgrades.regions.steward, upgrades.regions.itineraries, upgrades.regions.failover),
        RollbackKind(upgrades.parts, GuardedWayBack(upgrades.desk.migrations, dr)),
        FinalizeKind(upgrades.parts, upgrades.desk.migrations),
    )


def _of_regions(parts: UpgradeParts, regions: RegionParts, dr: DrParts) -> RegionUpgrades:
    meta, clock = dr.meta, parts.clock

    async def misses(since: int) -> str:
        return breach(await parts.cluster.burns(since))

    return RegionUpgrades(
        steward=Steward(
            meta=meta,
            links=regions.links,
            federation=meta.view.federation,
            jobs=dr.jobs,
            misses=misses,
            series=lambda: series_at(meta.version(CONTROL_GROUP)),
            clock=clock,
        ),
        itineraries=Itineraries(meta, clock),
        weight=Weight(meta, clock),
        failover=regions.failover,
    )


def _migrations(essentials: Essentials, network: Network, metadata: Metadata) -> MigrationEngine:
    """Also registers this node's part in the migrations that others run."""
    clock, scratch = essentials.clock, essentials.paths.scratch
    local = LocalMigrations(
        host=metadata.host, databases=metadata.databases, files=essentials.files, scratch=scratch, clock=clock
    )
    network.server.add(MigratingService(local).register)
    nodes = GrpcMigrating(network.channels)
    return MigrationEngine(meta=metadata.client, nodes=nodes, clock=clock, offline=OFFLINE.descriptions)


def _switchers(essentials: Essentials, network: Network) -> dict[Method, Switcher]:
    """Returns the methods that this node is set up for. The last is its default."""
    found: dict[Method, Switcher] = {Method.SLOTS: SlotSwitcher(network.channels)}
    if (hook := essentials.settings.upgrade.hook) is not None:
        found[Method.HOOK] = HookSwitcher(hook)
    if essentials.settings.kubernetes.stateful_set:
        found[Method.KUBERNETES] = kubernetes_switcher(essentials)
    return found

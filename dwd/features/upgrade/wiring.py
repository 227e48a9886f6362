"""Builds the jobs, the worker and the services of upgrades."""

from functools import partial

from dwd.api.admin.record_conversion import convert_records
from dwd.api.plugins.access import make_role_error
from dwd.api.plugins.registry import job_roles
from dwd.base.errors import InvalidArgument
from dwd.base.ids import CONTROL_GROUP
from dwd.base.releases import Release, Series, series_for_active_version
from dwd.cluster.failover.context import LocalContext
from dwd.features.backup.context import dr_context
from dwd.features.context import FeatureContext, per_node
from dwd.features.metrics.wiring import cluster_history
from dwd.features.slo.core.burns import describe_breach
from dwd.features.upgrade.cluster import LiveCluster
from dwd.features.upgrade.config import Upgrade
from dwd.features.upgrade.context import UpgradeContext
from dwd.features.upgrade.core.values import FINALIZE, Method, PreflightResult, UpgradeSpec
from dwd.features.upgrade.finalize import FinalizeKind
from dwd.features.upgrade.hook import HookSwitcher
from dwd.features.upgrade.kubernetes.config import Kubernetes
from dwd.features.upgrade.migrations.engine import MigrationEngine
from dwd.features.upgrade.ports import Switcher
from dwd.features.upgrade.post_upgrade import PostUpgradeWorker
from dwd.features.upgrade.preflight import Preflight
from dwd.features.upgrade.regions.agent import RegionAgent
from dwd.features.upgrade.regions.job import RegionsKind
from dwd.features.upgrade.regions.store import RolloutStore
from dwd.features.upgrade.restart import RestartKind
from dwd.features.upgrade.roll import RollKind
from dwd.features.upgrade.rollback import RollbackKind, needs_version_downgrade
from dwd.features.upgrade.rollback_guard import RollbackGuard
from dwd.features.upgrade.rpc.migrations import GrpcMigrating
from dwd.features.upgrade.rpc.vitals import GrpcVitals
from dwd.features.upgrade.service import UpgradeService
from dwd.features.upgrade.slots.switcher import SlotSwitcher
from dwd.features.upgrade.store import UpgradeStore
from dwd.features.upgrade.user_rights import UserRights
from dwd.meta.core.control.rows import Role
from dwd.meta.jobs.kinds import JobKind
from dwd.runtime import lazy
from dwd.runtime.worker import Worker


def job_kinds(context: FeatureContext) -> tuple[JobKind, ...]:
    upgrades, service = _get_upgrade_context(context), upgrade_service(context)
    return (
        RollKind(upgrades, findings=service.findings, series=partial(_get_active_series, context)),
        RestartKind(upgrades, series=partial(_get_active_series, context)),
        RegionsKind(region_agent(context), RolloutStore(context.meta, context.clock), context.regions.failover),
        RollbackKind(upgrades, RollbackGuard(service.migrations, dr_context(context))),
        FinalizeKind(
            upgrades,
            service.migrations,
            lambda: convert_records(context.meta, context.clock, context.keyring()),
            UserRights(context.meta, context.clock),
        ),
    )


def workers(context: FeatureContext) -> tuple[Worker, ...]:
    return (PostUpgradeWorker(_get_upgrade_context(context), copy=context.meta.view, jobs=context.jobs),)


async def check_rollback(context: FeatureContext, role: Role) -> None:
    """Checks that `role` may roll back the newest upgrade.

    Finalizing an upgrade migrates data to new formats, and reverting that can lose data. Only roles that may finalize
    upgrades may therefore roll back a finalized one.
    """
    if role not in job_roles(FINALIZE):
        upgrade = await UpgradeStore(context.meta, context.clock).newest()
        if upgrade is not None and needs_version_downgrade(upgrade):
            raise make_role_error(role, "is not allowed to roll back a finalized upgrade", job_roles(FINALIZE))


@per_node
def upgrade_service(context: FeatureContext) -> UpgradeService:
    upgrades, vitals = _get_upgrade_context(context), GrpcVitals(context.node, context.channels)
    preflight = Preflight(survey=context.get(LocalContext).assessor.survey, dr=dr_context(context), vitals=vitals)

    async def run_preflight(spec: UpgradeSpec) -> tuple[PreflightResult, ...]:
        versions, *others = await preflight.run_checks(spec, upgrades.switcher(spec.method))
        return (await region_agent(context).check_region_versions(versions, Release.parse(spec.target)), *others)

    nodes = GrpcMigrating(context.channels)
    migrations = MigrationEngine(meta=context.meta, nodes=nodes, clock=context.clock)
    return UpgradeService(upgrades, jobs=context.jobs, findings=run_preflight, migrations=migrations)


@per_node
def region_agent(context: FeatureContext) -> RegionAgent:
    async def describe_missed_slos(since: int) -> str:
        return describe_breach(await _get_upgrade_context(context).cluster.burns(since))

    return RegionAgent(
        meta=context.meta,
        links=context.regions.links,
        federation=context.meta.view.federation,
        jobs=context.jobs,
        misses=describe_missed_slos,
        series=partial(_get_active_series, context),
        clock=context.clock,
    )


@per_node
def _get_upgrade_context(context: FeatureContext) -> UpgradeContext:
    """Builds the dependencies of upgrade jobs, and chooses the default method for switching a node's release.

    Kubernetes is preferred if configured, and then the operator's hook program. Otherwise each node's supervisor
    switches between locally installed releases (slots).
    """
    failover, channels, history = context.get(LocalContext), context.channels, cluster_history(context)
    switchers: dict[Method, Switcher] = {Method.SLOTS: SlotSwitcher(channels)}
    if (hook := context.get(Upgrade).hook) is not None:
        switchers[Method.HOOK] = HookSwitcher(hook, context.clock)
    if context.get(Kubernetes).stateful_set:
        switchers[Method.KUBERNETES] = lazy.load_now(
            "dwd.features.upgrade.kubernetes.wiring:build_kubernetes_switcher"
        )(context)

    def get_switcher(method: Method) -> Switcher:
        if method not in switchers:
            message = f"node {context.node_name} is not configured for method {method.value!r}"
            raise InvalidArgument(
                "upgrade.no_method", message, hint="configure the method on all nodes, because any node may run the job"
            )
        return switchers[method]

    return UpgradeContext(
        node=context.node,
        meta=context.meta,
        clock=context.clock,
        store=UpgradeStore(context.meta, context.clock),
        cluster=LiveCluster(assessor=failover.assessor, handing=failover.handing, channels=channels, history=history),
        method=next(reversed(switchers)),
        switcher=get_switcher,
    )


def _get_active_series(context: FeatureContext) -> Series:
    return series_for_active_version(context.meta.version(CONTROL_GROUP))

"""Builds this node's inventory of software components, and the worker that scans it for vulnerabilities."""

from dwd.base.ids import NodeId
from dwd.base.units import DAY_SECONDS
from dwd.features.context import FeatureContext, per_node
from dwd.features.vulnerabilities.api.cluster import AdvisoriesServicer, ClusterScans
from dwd.features.vulnerabilities.config import Advisories
from dwd.features.vulnerabilities.inputs import Offline
from dwd.features.vulnerabilities.local_scan import LocalScan
from dwd.features.vulnerabilities.online.lookup import Online
from dwd.features.vulnerabilities.watch import Plan, ScanWatch


@per_node
def cluster_scans(context: FeatureContext) -> ClusterScans:
    view, own = context.meta.view, LocalScan(context.node_name)

    def list_other_nodes() -> dict[NodeId, str]:
        return {row.node: row.name for row in view.topology().nodes if row.node != context.node}

    return ClusterScans(own, others=list_other_nodes, channels=context.channels, clock=context.clock)


def scan_worker(context: FeatureContext) -> ScanWatch:
    own, config = cluster_scans(context).own, context.get(Advisories)
    plan = Plan(
        node=own.node,
        source=Offline(path=config.database, public_key=config.public_key, days_max=config.database_days_max)
        if config.database
        else Online(pip_audit=config.pip_audit, osv_url=config.osv_url, nvd_url=config.nvd_url),
        ignore=config.ignore,
        fail_on=config.fail_on,
        period_seconds=config.period_days * DAY_SECONDS,
        kept_at=context.paths.last_scan,
    )
    watch = ScanWatch(plan, components=own.components, files=context.files, meta=context.meta, clock=context.clock)
    own.set_scan_source(watch.latest)
    return watch


def servicer(context: FeatureContext) -> AdvisoriesServicer:
    return AdvisoriesServicer(cluster_scans(context))

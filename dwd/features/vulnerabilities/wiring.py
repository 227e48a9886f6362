"""The supply chain on one node: what it runs, and the worker that scans that if it has a source."""

from __future__ import annotations

from dwd.base.ids import NodeId
from dwd.base.units import DAY_SECONDS
from dwd.features.context import FeatureContext, per_node
from dwd.features.vulnerabilities.api.cluster import ClusterScans
from dwd.features.vulnerabilities.api.servicer import AdvisoriesServicer
from dwd.features.vulnerabilities.config import Advisories
from dwd.features.vulnerabilities.local_scan import LocalScan


@per_node
def cluster_scans(context: FeatureContext) -> ClusterScans:
    view = context.meta.view
    own, settings = LocalScan(context.node_name), context.get(Advisories)

    def others() -> dict[NodeId, str]:
        return {row.node: row.name for row in view.topology().nodes if row.node != context.node}

    if settings.database or settings.pip_audit:
        _watch(context, own)
    return ClusterScans(own, others=others, channels=context.channels, clock=context.clock)


def _watch(context: FeatureContext, own: LocalScan) -> None:
    from dwd.features.vulnerabilities.inputs import Offline
    from dwd.features.vulnerabilities.online.lookup import Online
    from dwd.features.vulnerabilities.watch import Plan, ScanWatch

    told = context.get(Advisories)
    plan = Plan(
        node=own.node,
        source=Offline(path=told.database, public_key=told.public_key, days_max=told.database_days_max)
        if told.database
        else Online(pip_audit=told.pip_audit, osv_url=told.osv_url, nvd_url=told.nvd_url),
        ignore=told.ignore,
        fail_on=told.fail_on,
        period_seconds=told.period_days * DAY_SECONDS,
        kept_at=context.paths.last_scan,
    )
    meta = context.meta
    watch = ScanWatch(plan, components=own.components, files=context.files, meta=meta, clock=context.clock)
    own.follow(watch.standing)
    context.workers.add(watch)


def servicer(context: FeatureContext) -> AdvisoriesServicer:
    return AdvisoriesServicer(cluster_scans(context))

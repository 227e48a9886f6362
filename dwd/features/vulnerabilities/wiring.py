"""The supply chain on one node: what it runs, and the worker that scans that if it has a source."""

from __future__ import annotations

from dwd.base.ids import NodeId
from dwd.base.units import DAY_SECONDS
from dwd.features.vulnerabilities.api.cluster import ClusterScans
from dwd.features.vulnerabilities.local_scan import LocalScan
from dwd.net.rpc.channels import Channels
from dwd.node.background import Background


def cluster_scans(background: Background, channels: Channels) -> ClusterScans:
    node_context, view = background.node_context, background.metadata.client.view
    own, settings = LocalScan(node_context.settings.node.name), node_context.settings.advisories

    def others() -> dict[NodeId, str]:
        return {row.node: row.name for row in view.topology().nodes if row.node != node_context.identity.node_id}

    if settings.database or settings.pip_audit:
        _watch(background, own)
    return ClusterScans(own, others=others, channels=channels, clock=node_context.clock)


def _watch(background: Background, own: LocalScan) -> None:
    from dwd.features.vulnerabilities.inputs import Offline
    from dwd.features.vulnerabilities.online.lookup import Online
    from dwd.features.vulnerabilities.watch import Plan, ScanWatch

    node_context = background.node_context
    told = node_context.settings.advisories
    plan = Plan(
        node=own.node,
        source=Offline(path=told.database, public_key=told.public_key, days_max=told.database_days_max)
        if told.database
        else Online(pip_audit=told.pip_audit, osv_url=told.osv_url, nvd_url=told.nvd_url),
        ignore=told.ignore,
        fail_on=told.fail_on,
        period_seconds=told.period_days * DAY_SECONDS,
        kept_at=node_context.paths.last_scan,
    )
    meta = background.metadata.client
    watch = ScanWatch(plan, components=own.components, files=node_context.files, meta=meta, clock=node_context.clock)
    own.follow(watch.standing)
    background.workers.add(watch)

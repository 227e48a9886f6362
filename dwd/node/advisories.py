"""The supply chain on one node: what it runs, and the worker that scans that if it has a source."""

from __future__ import annotations

from dwd.advisories.own import Own
from dwd.advisories.rpc.cluster import ClusterScans
from dwd.base.ids import NodeId
from dwd.base.units import DAY_SECONDS
from dwd.node.background import Background
from dwd.rpc.channels import Channels


def cluster_scans(background: Background, channels: Channels) -> ClusterScans:
    essentials, view = background.essentials, background.metadata.client.view
    own, settings = Own(essentials.settings.node.name), essentials.settings.advisories

    def others() -> dict[NodeId, str]:
        return {row.node: row.name for row in view.topology().nodes if row.node != essentials.identity.node_id}

    if settings.database or settings.pip_audit:
        _watch(background, own)
    return ClusterScans(own, others=others, channels=channels, clock=essentials.clock)


def _watch(background: Background, own: Own) -> None:
    from dwd.advisories.online.asking import Online
    from dwd.advisories.scanning import Offline
    from dwd.advisories.watch import Plan, ScanWatch

    essentials = background.essentials
    told = essentials.settings.advisories
    plan = Plan(
        node=own.node,
        source=Offline(path=told.database, public_key=told.public_key, days_max=told.database_days_max)
        if told.database
        else Online(pip_audit=told.pip_audit, osv_url=told.osv_url, nvd_url=told.nvd_url),
        ignore=told.ignore,
        fail_on=told.fail_on,
        period_seconds=told.period_days * DAY_SECONDS,
        kept_at=essentials.paths.last_scan,
    )
    meta = background.metadata.client
    watch = ScanWatch(plan, components=own.components, files=essentials.files, meta=meta, clock=essentials.clock)
    own.follow(watch.standing)
    background.workers.add(watch)

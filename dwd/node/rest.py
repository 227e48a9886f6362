"""The REST listener of a node, put together from its settings and the parts that it serves."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import replace

from dwd.base.regions import Federation
from dwd.base.version import VERSION
from dwd.config.values import Address
from dwd.node.essentials import Essentials
from dwd.node.metadata import Metadata
from dwd.node.tls import ReloadingTls
from dwd.objects.service import ObjectService
from dwd.observability.health import Health
from dwd.rest.authentication import Authenticator, ControlTokens
from dwd.rest.blobs.table import ENDPOINTS
from dwd.rest.description import description
from dwd.rest.options import RestOptions
from dwd.rest.probes import probes, region_probes
from dwd.rest.rpc.table import admin_endpoints, admin_tags
from dwd.rest.server import RestServer
from dwd.rest.sql.endpoints import sql_endpoints
from dwd.rest.sql.pages import Pages
from dwd.sql.ports import Queries
from dwd.upgrade.regions.weight import Weight
from dwd.validation.rates import Rate


def rest_server(
    essentials: Essentials,
    metadata: Metadata,
    objects: ObjectService,
    servicers: Sequence[object],
    queries: Queries,
    health: Health,
    tls: ReloadingTls | None,
    why_diverted: Callable[[Federation], str],
) -> RestServer:
    """Make the server of the REST API, not started yet. `servicers` are those of the admin API."""
    view = metadata.client.view
    weight = Weight(metadata.client, essentials.clock)
    region = region_probes(
        health,
        lambda: None if view.topology_or_none() is None else view.federation(),
        weight.percent,
        why_diverted,
    )
    authenticator = Authenticator(ControlTokens(view, metadata.client.freshness), essentials.clock)
    sql = sql_endpoints(queries, authenticator, Pages())
    endpoints = (*ENDPOINTS, *sql, *admin_endpoints(servicers), *probes(health), *region)
    return RestServer(
        (*endpoints, description(endpoints, VERSION, admin_tags(servicers))),
        objects,
        authenticator,
        essentials.clock,
        _options(essentials, tls),
        essentials.seam,
    )


def _options(essentials: Essentials, tls: ReloadingTls | None) -> RestOptions:
    settings, connections = essentials.settings, essentials.descriptors.admin
    address: Address = settings.listen.admin
    defaults = RestOptions()
    return replace(
        defaults,
        host=address.host,
        port=address.port,
        tls=tls.context if tls else None,
        tls_proxy=settings.rest.tls_proxy,
        public_bucket_metrics=settings.rest.public_bucket_metrics,
        gate=replace(defaults.gate, connections=connections, per_address=connections // 2),
        requests_max=settings.rest.requests_max,
        rate=Rate(per_second=settings.rest.requests_per_second, burst=settings.rest.burst),
    )

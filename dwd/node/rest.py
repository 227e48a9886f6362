"""The REST listener of a node, put together from its settings and the parts that it serves."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import replace

from dwd.api.rest.authentication import Authenticator, ControlTokens
from dwd.api.rest.blobs.table import ENDPOINTS
from dwd.api.rest.description import description
from dwd.api.rest.options import RestOptions
from dwd.api.rest.probes import probes, region_probes
from dwd.api.rest.rpc.table import admin_endpoints, admin_tags
from dwd.api.rest.server import RestServer
from dwd.base.regions import Federation
from dwd.base.validation.rates import Rate
from dwd.base.version import VERSION
from dwd.features.sql.ports import Queries
from dwd.features.sql.rest.endpoints import sql_endpoints
from dwd.features.sql.rest.pages import Pages
from dwd.features.upgrade.regions.weight import Weight
from dwd.net.http.reloading_tls import ReloadingTls
from dwd.node.context import NodeContext
from dwd.node.metadata import Metadata
from dwd.objects.service import ObjectService
from dwd.runtime.config.values import Address
from dwd.runtime.observability.health import Health


def rest_server(
    node_context: NodeContext,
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
    weight = Weight(metadata.client, node_context.clock)
    region = region_probes(
        health,
        lambda: None if view.topology_or_none() is None else view.federation(),
        weight.percent,
        why_diverted,
    )
    authenticator = Authenticator(ControlTokens(view, metadata.client.freshness), node_context.clock)
    sql = sql_endpoints(queries, authenticator, Pages())
    endpoints = (*ENDPOINTS, *sql, *admin_endpoints(servicers), *probes(health), *region)
    return RestServer(
        (*endpoints, description(endpoints, VERSION, admin_tags(servicers))),
        objects,
        authenticator,
        node_context.clock,
        _options(node_context, tls),
        node_context.middleware,
    )


def _options(node_context: NodeContext, tls: ReloadingTls | None) -> RestOptions:
    settings, connections = node_context.settings, node_context.descriptors.admin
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

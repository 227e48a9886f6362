"""Builds a node's REST listener from its settings and components."""

import asyncio
from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial

from dwd.api.admin.rpc.invoker import AdminInvoker
from dwd.api.points import REST_ENDPOINTS
from dwd.api.rest.authentication import Authenticator, ControlTokens
from dwd.api.rest.exchange import Endpoint
from dwd.api.rest.options import RestOptions
from dwd.api.rest.probes import build_fallback_probe, build_probe_endpoints, is_open_to_clients, region_probes
from dwd.api.rest.server import RestServer
from dwd.api.s3.server import S3Server
from dwd.base.regions import Federation
from dwd.base.validation.rates import Rate
from dwd.features.context import FeatureContext
from dwd.features.upgrade.regions.weight import Weight
from dwd.net.http.proxies import TrustedProxies
from dwd.net.http.reloading_tls import ReloadingTls
from dwd.node.background import Background
from dwd.node.config.client_limits import choose_connections_per_address, choose_transfers
from dwd.node.context import NodeContext
from dwd.runtime import lazy
from dwd.runtime.config.values import Address


def make_rest_server(background: Background, context: FeatureContext, tls: ReloadingTls | None) -> RestServer:
    """Creates the REST API server without starting it."""
    node_context, health = background.node_context, context.health
    view = context.meta.view
    weight = Weight(context.meta, node_context.clock)

    async def is_open(federation: Federation) -> bool:
        return is_open_to_clients(federation) and await weight.compute_percent() > 0

    def read_federation() -> Federation | None:
        return None if view.topology_or_none() is None else view.federation()

    background.regions.watch_service(lambda: health.check_readiness().passed, is_open)
    region = region_probes(health, read_federation, weight.compute_percent, background.regions.answer_probe)
    fallback = build_fallback_probe(health, read_federation, background.regions.explain_no_fallback)
    authenticator = Authenticator(ControlTokens(view, context.meta.freshness), node_context.clock)
    health_endpoints = (*build_probe_endpoints(health), *region, fallback)
    return RestServer(
        health_endpoints,
        partial(_load_endpoints, context, health_endpoints),
        context.objects,
        authenticator,
        node_context.clock,
        _build_options(node_context, tls),
        middleware=context.middleware,
        meter=context.get(S3Server).meter,
    )


async def _load_endpoints(context: FeatureContext, health_endpoints: Sequence[Endpoint]) -> Sequence[Endpoint]:
    assemble: Callable[..., Sequence[Endpoint]] = await lazy.load("dwd.api.rest.description:all_endpoints")
    feature_endpoints = [
        endpoint
        for endpoints_of in await asyncio.to_thread(REST_ENDPOINTS.load_all)
        for endpoint in endpoints_of(context)
    ]
    invoker = AdminInvoker(context.servicer, context.middleware)  # the authenticator checks the freshness
    return await asyncio.to_thread(assemble, invoker, feature_endpoints, health_endpoints)


def _build_options(node_context: NodeContext, tls: ReloadingTls | None) -> RestOptions:
    settings, connections = node_context.settings, node_context.descriptors.admin
    address: Address = settings.listen.admin
    defaults = RestOptions()
    return replace(
        defaults,
        host=address.host,
        port=address.port,
        tls=tls.context if tls else None,
        tls_proxy=settings.rest.tls_proxy,
        published_on_loopback=settings.rest.published_on_loopback,
        proxies=None if settings.s3.proxy_protocol else TrustedProxies(settings.s3.trusted_proxies),
        tcp_proxies=TrustedProxies(settings.s3.trusted_proxies, proxy_protocol=True)
        if settings.rest.proxy_protocol
        else None,
        health_checkers=TrustedProxies(settings.s3.trusted_proxies) if settings.s3.proxy_protocol else None,
        public_bucket_metrics=settings.rest.public_bucket_metrics,
        gate=replace(
            defaults.gate,
            connections=connections,
            per_address=choose_connections_per_address(connections),
            transfers=choose_transfers(settings, connections),
            bytes_per_second_min=settings.limits.stalled_bytes_per_second,
        ),
        filling_bytes_max=settings.limits.fast_upload_bytes_total // 2,
        place_seconds=settings.limits.queue_seconds,
        idle_seconds=settings.limits.client_idle_seconds,
        requests_max=settings.rest.requests_max,
        rate=Rate(per_second=settings.rest.requests_per_second, burst=settings.rest.burst),
    )

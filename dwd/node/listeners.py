"""What faces outward: the object service, the S3 and admin listeners, the gRPC server, and readiness."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import AbstractAsyncContextManager, AsyncExitStack, asynccontextmanager, nullcontext
from dataclasses import dataclass
from datetime import timedelta
from functools import partial

from dwd.api.admin.admin_only import guard_audit_archive
from dwd.api.admin.context import AdminContext
from dwd.api.admin.rpc.middleware.interceptor import GrpcInterceptor
from dwd.api.admin.scopes import require_scope
from dwd.api.admin.services import servicers
from dwd.api.admin.tokens import role_of_bearer
from dwd.api.rest.server import RestServer
from dwd.api.s3.options import GatewayOptions
from dwd.api.s3.server import S3Server, s3_sockets
from dwd.base.ids import NodeId
from dwd.base.version import VERSION
from dwd.blocks.rpc.server import FragmentServer
from dwd.cluster.failover.listener_state import ListenerState
from dwd.features.alerting.engine.service import AlertService
from dwd.features.alerting.signals.wiring import watching_state
from dwd.features.alerting.wiring import alert_service
from dwd.features.audit.retention.wiring import retention_context
from dwd.features.audit.siem.wiring import exporter_of
from dwd.features.audit.wiring import install_audit_hook
from dwd.features.compliance.wiring import assessing, compliance_context
from dwd.features.intrusion.wiring import intrusion_worker
from dwd.features.metrics.wiring import NodeHistory
from dwd.features.runbooks.api.local_admin import LocalAdmin
from dwd.features.slo.wiring import counting
from dwd.features.sql.ports import Queries
from dwd.features.sql.wiring import query_service
from dwd.features.upgrade.kubernetes.wiring import add_token_issuer
from dwd.features.vulnerabilities.wiring import cluster_scans
from dwd.meta.core.control.rows import NodeAddresses, Role
from dwd.net.http.reloading_tls import ReloadingTls, tls_for
from dwd.net.pki.peers import Peer, PeerKind
from dwd.node.audit_log import trail_quota
from dwd.node.background import Background
from dwd.node.config.fields import declare_settings
from dwd.node.config.listing import listing
from dwd.node.console import mount_console
from dwd.node.context import NodeContext
from dwd.node.gateway_options import gateway_options
from dwd.node.gateway_workers.daemon.pool import WorkerPool
from dwd.node.gateway_workers.daemon.rpc_handler import WorkerRpcHandler
from dwd.node.installation import installation_of, s3_listener
from dwd.node.keyring import KeyringSync
from dwd.node.metadata import Metadata
from dwd.node.network import Network
from dwd.node.readiness import health_of
from dwd.node.rest import rest_server
from dwd.node.shutdown import GracefulShutdown
from dwd.node.token_listener import token_server
from dwd.objects.credentials import ControlCredentials
from dwd.runtime.config.values import Address
from dwd.runtime.loop_lag import LoopLag
from dwd.runtime.observability.health import Health


@dataclass(frozen=True, slots=True, kw_only=True)
class Listeners:
    """`addresses` are what others are told to call, with the ports really bound."""

    node: NodeId
    addresses: NodeAddresses
    health: Health

    @classmethod
    @asynccontextmanager
    async def open(
        cls,
        node_context: NodeContext,
        network: Network,
        metadata: Metadata,
        background: Background,
        history: NodeHistory,
        lag: LoopLag,
        shutdown: GracefulShutdown,
    ) -> AsyncIterator[Listeners]:
        """Bind all listeners. Raises Unavailable when a port is taken."""
        settings = node_context.settings
        async with AsyncExitStack() as stack:
            health = health_of(node_context.identity.node_id, network, metadata, background)
            background.healing.pacing.lag = lag.seconds
            worker_pool = WorkerPool(node_context, metadata)
            alerts = stack.enter_context(alert_service(node_context, network, metadata, background, history.cluster))
            admin_context = await _admin_context(background, history, alerts, worker_pool, lag, stack)
            stack.enter_context(watching_state(admin_context))
            declare_settings()
            admin_tls, s3_tls = _certificates(background)
            options = gateway_options(settings, node_context.descriptors.s3, s3_tls)
            s3 = _s3_server(background, admin_context, options)
            s3.queue.is_overloaded = partial(metadata.client.freshness.is_starved, lag.sustained_seconds)
            queries = await stack.enter_async_context(query_service(background, admin_context, s3))
            services = servicers(admin_context, queries)
            middleware, door = node_context.middleware, _open_seam(network, metadata, background, admin_context, stack)
            background.dr.admin.plug(LocalAdmin(admin_context, services, middleware))
            for servicer in services:
                network.server.add(servicer.register)
            _follow_keyring(node_context, metadata, stack)
            diverted = background.regions.why_diverted
            rest = rest_server(
                node_context, metadata, background.objects, services, queries, health, admin_tls, diverted
            )
            mount_console(rest, settings, admin_context, services, middleware)
            background.workers.add(await stack.enter_async_context(exporter_of(node_context, metadata, admin_context)))
            add_token_issuer(node_context, admin_context, metadata.trail)
            rest.meter = s3.meter = await stack.enter_async_context(counting(background, alerts))
            _heed(background.survival.door, rest, s3, worker_pool)
            grpc_port = await network.server.start()
            if settings.listen.tokens is not None:
                tokens = token_server(node_context, network.certificate, metadata, services, door)
                stack.push_async_callback(tokens.stop)
                await tokens.start()
            admin_port = await rest.start()
            stack.callback(metadata.leave)
            stack.push_async_callback(lambda: rest.stop(shutdown.seconds_left()))
            await stack.enter_async_context(_postgres_door(background, admin_context, queries, shutdown))
            stack.push_async_callback(lambda: s3.stop(shutdown.seconds_left()))
            s3_port = await _start_s3(background, s3, options, worker_pool, health, stack)
            await stack.enter_async_context(assessing(admin_context.compliance, background, services, s3_port))
            yield cls(
                node=node_context.identity.node_id,
                addresses=NodeAddresses(
                    grpc=_at(settings.advertise, grpc_port if settings.listen.advertise is None else 0),
                    s3=_at(settings.listen.s3, s3_port),
                    admin=_at(settings.listen.admin, admin_port),
                ),
                health=health,
            )


def _open_seam(
    network: Network, metadata: Metadata, background: Background, context: AdminContext, stack: AsyncExitStack
) -> GrpcInterceptor:
    middleware = background.node_context.middleware
    quota = stack.enter_context(trail_quota(background.node_context, metadata.client, metadata.databases))
    witness = stack.enter_context(
        install_audit_hook(middleware, metadata.trail, metadata.client.view, context.clock, quota.limit)
    )
    background.workers.add(quota)
    background.workers.add(witness)
    middleware.checks[:0] = (partial(check, metadata.client.view) for check in (require_scope, guard_audit_archive))
    door = GrpcInterceptor(middleware, context.role_of)
    network.server.guard_with(door)
    return door


def _s3_server(background: Background, context: AdminContext, options: GatewayOptions) -> S3Server:
    node_context, meta = background.node_context, context.meta
    credentials = ControlCredentials(meta.view, meta.freshness, node_context.keyring, context.compliance.canary.keys)
    server = S3Server(background.objects, credentials, node_context.clock, options, middleware=node_context.middleware)
    forwarding = background.regions.forwarding
    server.other_regions, forwarding.carry_out = forwarding, server.carry_out
    background.workers.add(server.logs)
    return server


async def _start_s3(
    background: Background,
    s3: S3Server,
    options: GatewayOptions,
    worker_pool: WorkerPool,
    health: Health,
    stack: AsyncExitStack,
) -> int:
    """Has the daemon or its gateway workers serve S3 until `stack` ends. Returns the port."""
    node_context = background.node_context
    workers = node_context.settings.gateway.workers
    sockets = await s3_sockets(options, copies=workers or 1)
    background.metadata.client.freshness.doors_open()
    if workers:
        health.add_started("gateway workers", worker_pool.why_not_started)
        fragments = FragmentServer(background.storage.fragments, node_context.clock)
        desk = WorkerRpcHandler(
            background.network,
            background.metadata,
            background.store,
            s3,
            fragments,
            node_context.middleware,
            await_first_check=background.regions.await_first_check,
        )
        await stack.enter_async_context(worker_pool.serving(s3, sockets, desk))
    else:
        _ = s3.start_on(sockets)
    return int(sockets[0].getsockname()[1])


def _follow_keyring(node_context: NodeContext, metadata: Metadata, stack: AsyncExitStack) -> None:
    view, keep_at = metadata.client.view, node_context.paths.keyring
    keeper = KeyringSync(identity=node_context.identity, ring=node_context.keyring, keep_at=keep_at, view=view)
    stack.callback(view.watch(keeper.refresh))
    keeper.refresh()


def _certificates(background: Background) -> tuple[ReloadingTls | None, ReloadingTls | None]:
    """Returns the TLS of the admin and the S3 listener, and has each reloaded when its files change."""
    files = background.node_context.settings.tls
    admin = tls_for("admin", files.admin_certificate, files.admin_key)
    s3 = tls_for("s3", files.s3_certificate, files.s3_key)
    for tls in (admin, s3):
        if tls is not None:
            background.workers.add(tls)
    return admin, s3


def _heed(door: ListenerState, rest: RestServer, s3: S3Server, worker_pool: WorkerPool) -> None:
    """Lets the listeners turn clients away while this node is failed over or stopping."""
    rest.admission = s3.admission = door.admission
    door.count(lambda: len(rest.clients) + s3.active + sum(worker.requests for worker in worker_pool.status()))


async def _admin_context(
    background: Background,
    history: NodeHistory,
    alerts: AlertService,
    worker_pool: WorkerPool,
    lag: LoopLag,
    stack: AsyncExitStack,
) -> AdminContext:
    """Also starts the parts that nothing else needs before. They end with `stack`."""
    node_context, network, metadata = background.node_context, background.network, background.metadata
    monitor = stack.enter_context(intrusion_worker(background))
    compliance, reviews = compliance_context(background, monitor)
    return AdminContext(
        node=node_context.identity.node_id,
        cluster=node_context.identity.cluster_id,
        version=VERSION,
        clock=node_context.clock,
        started=node_context.started,
        host=metadata.host,
        meta=metadata.client,
        objects=background.objects,
        blocks=background.reports,
        healing=background.healing,
        topology=background.topology,
        scrub=background.scrub,
        latencies=background.store.latencies,
        depots=background.depots,
        advisories=cluster_scans(background, network.channels),
        regions=background.regions.parts,
        dr=background.dr,
        custody=await stack.enter_async_context(retention_context(background)),
        shards=background.shards,
        survival=background.survival,
        jobs=background.jobs.book,
        upgrades=background.upgrades.desk,
        region_upgrades=background.upgrades.regions,
        history=history.cluster,
        alerts=alerts,
        trail_standing=metadata.trail_parts.recorder.standing,
        monitor=monitor,
        compliance=compliance,
        reviews=reviews,
        channels=network.channels,
        routes=network.routes,
        workers=background.workers,
        gateway_workers=worker_pool.status,
        keyring=lambda: node_context.keyring,
        loop_lag=lag.seconds,
        installation=installation_of(node_context),
        s3=s3_listener(node_context.settings),
        settings=lambda: listing(node_context.settings),
        recovery=metadata.recovery,
        certificate=network.certificate.standing,
        role_of=partial(_role_of, network, metadata),
        operator_life=timedelta(minutes=node_context.settings.identity.operator_certificate_minutes),
        finder=background.finder,
        known_nodes=lambda: (node_context.identity.node_id, *network.membership.addresses()),
    )


def _role_of(network: Network, metadata: Metadata, peer: Peer) -> Role:
    """Return what an operator may do, who shows a certificate or a token. Raises PermissionDenied."""
    if peer.kind is PeerKind.BEARER:
        return role_of_bearer(metadata.client.view, peer)
    return network.membership.role_of(peer)


def _at(address: Address, port: int) -> str:
    return str(Address(host=address.host, port=port or address.port))


def _postgres_door(
    background: Background, context: AdminContext, queries: Queries, shutdown: GracefulShutdown
) -> AbstractAsyncContextManager[None]:
    if not background.node_context.settings.postgres.enabled:
        return nullcontext()
    from dwd.features.sql.postgres.wiring import serving_postgres  # noqa: PLC0415 - most daemons start without it

    return serving_postgres(background, context, queries, shutdown)

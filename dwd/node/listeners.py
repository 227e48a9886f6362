"""What faces outward: the object service, the S3 and admin listeners, the gRPC server, and readiness."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import AbstractAsyncContextManager, AsyncExitStack, asynccontextmanager, nullcontext
from dataclasses import dataclass
from datetime import timedelta
from functools import partial

from dwd.admin.context import AdminContext
from dwd.admin.oversight import require_custody
from dwd.admin.rpc.door.grpc_door import GrpcDoor
from dwd.admin.rpc.dr.local_admin import LocalAdmin
from dwd.admin.scopes import require_scope
from dwd.admin.tokens import role_of_bearer
from dwd.alerting.engine.desk import AlertDesk
from dwd.base.ids import NodeId
from dwd.base.version import VERSION
from dwd.blocks.rpc.server import FragmentServer
from dwd.config.fields import declare_settings
from dwd.config.listing import listing
from dwd.config.values import Address
from dwd.failover.local.door import Door
from dwd.gateway.options import GatewayOptions
from dwd.gateway.server import S3Server, s3_sockets
from dwd.meta.core.control.rows import NodeAddresses, Role
from dwd.node.advisories import cluster_scans
from dwd.node.alerting import alerting
from dwd.node.background import Background
from dwd.node.compliance import assessing, enforcing
from dwd.node.console import mount_console
from dwd.node.custody import keeping
from dwd.node.doors import witnessing
from dwd.node.essentials import Essentials
from dwd.node.farewell import Farewell
from dwd.node.gateway_options import gateway_options
from dwd.node.gateway_workers.outside.crew import Crew
from dwd.node.gateway_workers.outside.desk import Desk
from dwd.node.history import NodeHistory
from dwd.node.installation import installation_of, s3_listener
from dwd.node.keyring import KeyringKeeper
from dwd.node.kubernetes import add_usher
from dwd.node.metadata import Metadata
from dwd.node.monitor import monitoring
from dwd.node.network import Network
from dwd.node.readiness import health_of
from dwd.node.rest import rest_server
from dwd.node.servicers import servicers
from dwd.node.siem import siem_courier
from dwd.node.signals import watching_state
from dwd.node.slo import counting
from dwd.node.sql import serving_sql
from dwd.node.tls import ReloadingTls, tls_for
from dwd.node.token_listener import token_server
from dwd.node.trail import trail_quota
from dwd.objects.credentials import ControlCredentials
from dwd.observability.health import Health
from dwd.rest.server import RestServer
from dwd.runtime.loop_lag import LoopLag
from dwd.security.peers import Peer, PeerKind
from dwd.sql.ports import Queries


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
        essentials: Essentials,
        network: Network,
        metadata: Metadata,
        background: Background,
        history: NodeHistory,
        lag: LoopLag,
        farewell: Farewell,
    ) -> AsyncIterator[Listeners]:
        """Bind all listeners. Raises Unavailable when a port is taken."""
        settings = essentials.settings
        async with AsyncExitStack() as stack:
            health = health_of(essentials.identity.node_id, network, metadata, background)
            background.healing.pacing.lag = lag.seconds
            crew = Crew(essentials, metadata)
            alerts = stack.enter_context(alerting(essentials, network, metadata, background, history.cluster))
            admin_context = await _admin_context(background, history, alerts, crew, lag, stack)
            stack.enter_context(watching_state(admin_context))
            declare_settings()
            admin_tls, s3_tls = _certificates(background)
            options = gateway_options(settings, essentials.descriptors.s3, s3_tls)
            s3 = _s3_server(background, admin_context, options)
            s3.queue.is_overloaded = partial(metadata.client.freshness.is_starved, lag.sustained_seconds)
            queries = await stack.enter_async_context(serving_sql(background, admin_context, s3))
            services = servicers(admin_context, queries)
            seam, door = essentials.seam, _open_seam(network, metadata, background, admin_context, stack)
            background.dr.admin.plug(LocalAdmin(admin_context, services, seam))
            for servicer in services:
                network.server.add(servicer.register)
            _follow_keyring(essentials, metadata, stack)
            diverted = background.regions.why_diverted
            rest = rest_server(essentials, metadata, background.objects, services, queries, health, admin_tls, diverted)
            mount_console(rest, settings, admin_context, services, seam)
            background.workers.add(await stack.enter_async_context(siem_courier(essentials, metadata, admin_context)))
            add_usher(essentials, admin_context, metadata.trail)
            rest.meter = s3.meter = await stack.enter_async_context(counting(background, alerts))
            _heed(background.survival.door, rest, s3, crew)
            grpc_port = await network.server.start()
            if settings.listen.tokens is not None:
                tokens = token_server(essentials, network.certificate, metadata, services, door)
                stack.push_async_callback(tokens.stop)
                await tokens.start()
            admin_port = await rest.start()
            stack.callback(metadata.leave)
            stack.push_async_callback(lambda: rest.stop(farewell.seconds_left()))
            await stack.enter_async_context(_postgres_door(background, admin_context, queries, farewell))
            stack.push_async_callback(lambda: s3.stop(farewell.seconds_left()))
            s3_port = await _start_s3(background, s3, options, crew, health, stack)
            await stack.enter_async_context(assessing(admin_context.compliance, background, services, s3_port))
            yield cls(
                node=essentials.identity.node_id,
                addresses=NodeAddresses(
                    grpc=_at(settings.advertise, grpc_port if settings.listen.advertise is None else 0),
                    s3=_at(settings.listen.s3, s3_port),
                    admin=_at(settings.listen.admin, admin_port),
                ),
                health=health,
            )


def _open_seam(
    network: Network, metadata: Metadata, background: Background, context: AdminContext, stack: AsyncExitStack
) -> GrpcDoor:
    seam = background.essentials.seam
    quota = stack.enter_context(trail_quota(background.essentials, metadata.client, metadata.databases))
    witness = stack.enter_context(witnessing(seam, metadata.trail, metadata.client.view, context.clock, quota.limit))
    background.workers.add(quota)
    background.workers.add(witness)
    seam.checks[:0] = (partial(check, metadata.client.view) for check in (require_scope, require_custody))
    door = GrpcDoor(seam, context.role_of)
    network.server.guard_with(door)
    return door


def _s3_server(background: Background, context: AdminContext, options: GatewayOptions) -> S3Server:
    essentials, meta = background.essentials, context.meta
    credentials = ControlCredentials(meta.view, meta.freshness, essentials.keyring, context.compliance.canary.keys)
    server = S3Server(background.objects, credentials, essentials.clock, options, seam=essentials.seam)
    forwarding = background.regions.forwarding
    server.other_regions, forwarding.carry_out = forwarding, server.carry_out
    background.workers.add(server.logs)
    return server


async def _start_s3(
    background: Background, s3: S3Server, options: GatewayOptions, crew: Crew, health: Health, stack: AsyncExitStack
) -> int:
    """Has the daemon or its gateway workers serve S3 until `stack` ends. Returns the port."""
    essentials = background.essentials
    workers = essentials.settings.gateway.workers
    sockets = await s3_sockets(options, copies=workers or 1)
    background.metadata.client.freshness.doors_open()
    if workers:
        health.add_started("gateway workers", crew.why_not_started)
        fragments = FragmentServer(background.storage.fragments, essentials.clock)
        desk = Desk(
            background.network,
            background.metadata,
            background.store,
            s3,
            fragments,
            essentials.seam,
            await_first_check=background.regions.await_first_check,
        )
        await stack.enter_async_context(crew.serving(s3, sockets, desk))
    else:
        _ = s3.start_on(sockets)
    return int(sockets[0].getsockname()[1])


def _follow_keyring(essentials: Essentials, metadata: Metadata, stack: AsyncExitStack) -> None:
    view, keep_at = metadata.client.view, essentials.paths.keyring
    keeper = KeyringKeeper(identity=essentials.identity, ring=essentials.keyring, keep_at=keep_at, view=view)
    stack.callback(view.watch(keeper.refresh))
    keeper.refresh()


def _certificates(background: Background) -> tuple[ReloadingTls | None, ReloadingTls | None]:
    """Returns the TLS of the admin and the S3 listener, and has each reloaded when its files change."""
    files = background.essentials.settings.tls
    admin = tls_for("admin", files.admin_certificate, files.admin_key)
    s3 = tls_for("s3", files.s3_certificate, files.s3_key)
    for tls in (admin, s3):
        if tls is not None:
            background.workers.add(tls)
    return admin, s3


def _heed(door: Door, rest: RestServer, s3: S3Server, crew: Crew) -> None:
    """Lets the listeners turn clients away while this node is failed over or stopping."""
    rest.admission = s3.admission = door.admission
    door.count(lambda: len(rest.clients) + s3.active + sum(worker.requests for worker in crew.status()))


async def _admin_context(
    background: Background, history: NodeHistory, alerts: AlertDesk, crew: Crew, lag: LoopLag, stack: AsyncExitStack
) -> AdminContext:
    """Also starts the parts that nothing else needs before. They end with `stack`."""
    essentials, network, metadata = background.essentials, background.network, background.metadata
    monitor = stack.enter_context(monitoring(background))
    compliance, reviews = enforcing(background, monitor)
    return AdminContext(
        node=essentials.identity.node_id,
        cluster=essentials.identity.cluster_id,
        version=VERSION,
        clock=essentials.clock,
        started=essentials.started,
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
        custody=await stack.enter_async_context(keeping(background)),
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
        gateway_workers=crew.status,
        keyring=lambda: essentials.keyring,
        loop_lag=lag.seconds,
        installation=installation_of(essentials),
        s3=s3_listener(essentials.settings),
        settings=lambda: listing(essentials.settings),
        recovery=metadata.recovery,
        certificate=network.certificate.standing,
        role_of=partial(_role_of, network, metadata),
        operator_life=timedelta(minutes=essentials.settings.identity.operator_certificate_minutes),
        finder=background.finder,
        known_nodes=lambda: (essentials.identity.node_id, *network.membership.addresses()),
    )


def _role_of(network: Network, metadata: Metadata, peer: Peer) -> Role:
    """Return what an operator may do, who shows a certificate or a token. Raises PermissionDenied."""
    if peer.kind is PeerKind.BEARER:
        return role_of_bearer(metadata.client.view, peer)
    return network.membership.role_of(peer)


def _at(address: Address, port: int) -> str:
    return str(Address(host=address.host, port=port or address.port))


def _postgres_door(
    background: Background, context: AdminContext, queries: Queries, farewell: Farewell
) -> AbstractAsyncContextManager[None]:
    if not background.essentials.settings.postgres.enabled:
        return nullcontext()
    from dwd.node.postgres import serving_postgres  # noqa: PLC0415 - most daemons start without it

    return serving_postgres(background, context, queries, farewell)

"""Starts a node's external interfaces: the object service, S3, the admin API, gRPC and the readiness checks."""

import socket
from collections.abc import AsyncIterator, Mapping
from contextlib import AsyncExitStack, asynccontextmanager
from functools import partial

from dwd.api.admin.emergency_operators import EmergencyOperators
from dwd.api.admin.rpc.handlers import AdminHandlers
from dwd.api.admin.rpc.middleware.interceptor import GrpcInterceptor
from dwd.api.admin.scopes import require_scope
from dwd.api.points import LISTENERS
from dwd.api.rest.server import RestServer
from dwd.api.s3.minio.services import MinioServices
from dwd.api.s3.options import GatewayOptions
from dwd.api.s3.server import S3Server
from dwd.api.s3.sockets import open_s3_sockets
from dwd.base.frozen import frozen
from dwd.base.ids import NodeId
from dwd.blocks.rpc.server import FragmentServer
from dwd.cluster.failover.listener_state import ListenerState
from dwd.features.context import FeatureContext
from dwd.meta.core.control.rows import NodeAddresses
from dwd.meta.view import TOPOLOGY
from dwd.net.http.reloading_tls import ReloadingTls, SavedCertificates, load_listener_tls
from dwd.node.background import Background
from dwd.node.built_in import BUILT_IN
from dwd.node.config.fields import register_setting_fields
from dwd.node.context import NodeContext
from dwd.node.device_processes.host import ProcessHost
from dwd.node.feature_context import build_feature_context
from dwd.node.feature_host import start_features
from dwd.node.features import FEATURES
from dwd.node.gateway_workers.daemon.pool import WorkerPool
from dwd.node.gateway_workers.daemon.rpc_handler import WorkerRpcHandler
from dwd.node.identity.keyring import KeyringSync
from dwd.node.metadata import Metadata
from dwd.node.serving.cluster_settings import follow_cluster_settings
from dwd.node.serving.console import mount_console
from dwd.node.serving.gateway_options import gateway_options
from dwd.node.serving.rest import make_rest_server
from dwd.node.serving.shutdown import GracefulShutdown
from dwd.node.serving.token_listener import make_token_server
from dwd.node.setup.quickstart import update_env_scheme
from dwd.objects.credentials import ControlCredentials
from dwd.objects.iam.key_use import KeyUseRecorder
from dwd.objects.notifications.live_feed import LiveFeed
from dwd.objects.prepared_hooks import skip_idle_hooks
from dwd.runtime.config.values import Address
from dwd.runtime.loop_lag import LoopLag
from dwd.runtime.observability.health import Check


@frozen
class Listeners:
    """The node's running listeners. `addresses` are the advertised ones, with the ports that were actually bound."""

    node: NodeId
    addresses: NodeAddresses
    context: FeatureContext
    after_drain: AsyncExitStack
    """Cleanup that runs after the listeners have closed, and before the features stop."""

    @classmethod
    @asynccontextmanager
    async def open(
        cls,
        background: Background,
        lag: LoopLag,
        shutdown: GracefulShutdown,
        start_checks: Mapping[str, Check] | None = None,
    ) -> AsyncIterator[Listeners]:
        """Starts the features, and binds all listeners. Raises Unavailable when a port is taken."""
        node_context, network, metadata = background.node_context, background.network, background.metadata
        settings = node_context.settings
        async with AsyncExitStack() as feature_stack, AsyncExitStack() as after_drain, AsyncExitStack() as stack:
            background.healing.pacing.lag = lag.sustained_seconds
            worker_pool = WorkerPool(node_context, metadata)
            context = build_feature_context(background, worker_pool, lag, shutdown, feature_stack)
            context.components[EmergencyOperators] = background.network.membership.emergency
            for name, check in (start_checks or {}).items():
                context.health.add_startup_check(name, check)
            register_setting_fields()
            admin_tls, s3_tls = _load_certificates(background)
            options = _build_s3_options(node_context, s3_tls)
            s3 = _make_s3_server(background, context, options)
            node_context.running.watchers.append(lambda: s3.reconfigure(_build_s3_options(node_context, s3_tls)))
            node_context.running.watchers.append(lambda: update_env_scheme(node_context.running.current))
            s3.is_setting_up = background.is_setting_up
            s3.queue.is_overloaded = partial(metadata.client.freshness.is_starved, lag.sustained_seconds)
            _start_keyring_sync(node_context, metadata, feature_stack)
            feature_stack.callback(follow_cluster_settings(node_context, metadata.client.view))
            context.middleware.checks.append(partial(require_scope, metadata.client.view))
            await start_features(context, (BUILT_IN, *FEATURES))
            skip_idle_hooks(context.middleware, metadata.client.view)
            handlers, interceptor = (
                AdminHandlers(context.servicer),
                GrpcInterceptor(context.middleware, context.role_of),
            )
            network.server.set_interceptor(interceptor)
            network.server.add(handlers.register)
            rest = make_rest_server(background, context, admin_tls)
            mount_console(rest, settings, context)
            _apply_admission(background.survival.door, rest, s3, worker_pool)
            await background.regions.listen()
            grpc_port = await network.server.start()
            if settings.listen.tokens is not None:
                tokens = make_token_server(node_context, network.certificate, metadata, handlers, interceptor)
                stack.push_async_callback(tokens.stop)
                await tokens.start()
            admin_port = await rest.start()
            stack.callback(metadata.begin_shutdown)
            stack.push_async_callback(lambda: rest.stop(shutdown.seconds_left()))
            for listener in await LISTENERS.load_active(context):
                await stack.enter_async_context(listener(context))
            stack.push_async_callback(lambda: s3.stop(shutdown.seconds_left()))
            s3_port = await _start_s3(background, s3, options, worker_pool, context, stack)
            addresses = context.components[NodeAddresses] = NodeAddresses(
                grpc=_format_address(settings.advertise, grpc_port if settings.listen.advertise is None else 0),
                s3=_format_address(settings.listen.s3, s3_port),
                admin=_format_address(settings.listen.admin, admin_port),
            )
            yield cls(node=context.node, addresses=addresses, context=context, after_drain=after_drain)


def _build_s3_options(node: NodeContext, tls: ReloadingTls | None) -> GatewayOptions:
    return gateway_options(node.running.current, node.descriptors.s3, tls, node.running.certificate)


def _make_s3_server(background: Background, context: FeatureContext, options: GatewayOptions) -> S3Server:
    node_context, meta = background.node_context, context.meta
    credentials = ControlCredentials(meta.view, meta.freshness, node_context.keyring, clock=node_context.clock)
    server = S3Server(background.objects, credentials, node_context.clock, options, middleware=node_context.middleware)
    forwarding = background.regions.forwarding
    server.other_regions, forwarding.carry_out = forwarding, server.carry_out
    server.health = context.health
    server.issuer = partial(context.build, "dwd.node.serving.sts:session_issuer")
    server.iam = partial(context.build, "dwd.api.iam.handler:IamApi")
    server.minio = MinioServices(
        objects=context.regions.objects,
        credentials=credentials,
        feed=LiveFeed(meta, node_context.clock, options.region),
        admission=background.survival.door.admission,
        load_admin=partial(context.build, "dwd.api.iam.minio.admin_api:MinioAdminApi"),
    )
    key_uses = KeyUseRecorder(meta, node_context.clock)
    node_context.middleware.observers.append(key_uses.observe)
    background.workers.add(server.logs)
    background.workers.add(key_uses)
    context.components.update({S3Server: server, ControlCredentials: credentials})
    return server


async def _start_s3(
    background: Background,
    s3: S3Server,
    options: GatewayOptions,
    worker_pool: WorkerPool,
    context: FeatureContext,
    stack: AsyncExitStack,
) -> int:
    """Serves S3 from the daemon or its gateway workers until `stack` unwinds. Returns the port."""
    node_context = background.node_context
    workers = node_context.settings.gateway.workers
    sockets = await open_s3_sockets(options, copies=workers or 1)
    context.components[socket.socket] = sockets[0]
    background.metadata.client.freshness.start_grace_period()
    if workers:
        context.health.add_startup_check("gateway workers", worker_pool.why_not_started)
        fragments = FragmentServer(background.storage.fragments, node_context.clock)
        handler = WorkerRpcHandler(
            background.network,
            background.metadata,
            background.store,
            s3,
            fragments,
            node_context.middleware,
            running=node_context.running,
            stopping=background.survival.door.get_stop_admission,
            pins=background.object_context.pins,
            await_first_check=background.regions.wait_for_rollback_check,
            pass_local=host.pass_local_socket if isinstance(host := background.storage.host, ProcessHost) else None,
        )
        await stack.enter_async_context(worker_pool.run_workers(s3, sockets, handler))
    else:
        _ = s3.start_on(sockets)
    return int(sockets[0].getsockname()[1])


def _start_keyring_sync(node_context: NodeContext, metadata: Metadata, stack: AsyncExitStack) -> None:
    view, keep_at = metadata.client.view, node_context.paths.keyring
    sync = KeyringSync(identity=node_context.identity, ring=node_context.keyring, keep_at=keep_at, view=view)
    stack.callback(view.watch(sync.refresh, TOPOLOGY))
    sync.refresh()


def _load_certificates(background: Background) -> tuple[ReloadingTls | None, ReloadingTls | None]:
    """Returns the TLS contexts of the admin and S3 listeners. Each reloads when its files change."""
    node = background.node_context
    files, saved = node.settings.tls, SavedCertificates(directory=node.paths.identity, keyring=node.keyring)
    admin = load_listener_tls("admin", files.admin_certificate, files.admin_key, saved)
    s3 = load_listener_tls("s3", files.s3_certificate, files.s3_key, saved)
    for tls in (admin, s3):
        if tls is not None:
            background.workers.add(tls)
    return admin, s3


def _apply_admission(state: ListenerState, rest: RestServer, s3: S3Server, worker_pool: WorkerPool) -> None:
    """Lets the listeners turn clients away while this node is failed over or stopping."""
    rest.admission = s3.admission = state.admission
    state.add_request_counter(
        lambda: len(rest.clients) + s3.active + sum(worker.requests for worker in worker_pool.status())
    )


def _format_address(address: Address, port: int) -> str:
    return str(Address(host=address.host, port=port or address.port))

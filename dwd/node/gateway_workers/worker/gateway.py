"""Builds the S3 server of a gateway worker process, and answers the daemon's heartbeats.

The server is made of the same components as the daemon's own.
"""

import socket
from contextlib import AsyncExitStack, suppress

from dwd.api.s3.core.head import RequestHead
from dwd.api.s3.core.routing import Operation
from dwd.api.s3.options import GatewayOptions
from dwd.api.s3.server import S3Server
from dwd.base.admission import FAILED_DRAIN_SECONDS, Admission
from dwd.base.errors import DwError, NotFound
from dwd.base.ids import NodeId, hex_id
from dwd.base.units import MIB
from dwd.blocks.devices.fragments import FragmentRouter
from dwd.blocks.devices.service import LocalFragments
from dwd.blocks.pins.messages import PinQuery
from dwd.blocks.rpc.client import RemoteFragments
from dwd.blocks.store import ErasureBlockStore
from dwd.cluster.failover.listener_state import ListenerState
from dwd.meta.admission import check_envelope
from dwd.meta.client import MetaClient
from dwd.meta.codec import decode_value, encode_value
from dwd.meta.quorum_watch import wait_for_quorum_loss
from dwd.meta.store.guest import GuestDatabases
from dwd.meta.view import TOPOLOGY
from dwd.net.http.reloading_tls import ReloadingTls, SavedCertificates, load_listener_tls
from dwd.net.middleware.request import Request
from dwd.net.rpc.channels import CLOSE_GRACE_SECONDS, TUNNEL, Channels
from dwd.net.rpc.exchange.socket_carrier import SocketCarrier
from dwd.node.blocks.control_topology import ControlTopology
from dwd.node.blocks.remote_tiers import build_remote_tiers, open_remotes
from dwd.node.collector import export_traces
from dwd.node.context import ProcessContext
from dwd.node.gateway_workers.change_counters import CounterReader
from dwd.node.gateway_workers.local_socket import LocalDialer
from dwd.node.gateway_workers.messages import DaemonState, WorkerConfig, WorkerReport
from dwd.node.gateway_workers.worker.forwarder import Forwarder
from dwd.node.gateway_workers.worker.metadata import ConsensusProxy, DaemonFreshness, DaemonPeer
from dwd.node.gateway_workers.worker.middleware import WorkerMiddleware
from dwd.node.gateway_workers.worker.triage import Triage
from dwd.node.identity.keyring import KeyringSync
from dwd.node.objects import make_block_store, open_objects
from dwd.node.processes.calls import CALL_SECONDS, Handlers, IpcCall, IpcClient, Verb
from dwd.node.serving.gateway_options import gateway_options
from dwd.objects.credentials import ControlCredentials
from dwd.objects.service import ObjectService
from dwd.regions.failover.isolation import Isolation
from dwd.runtime.allocator import TrimWorker
from dwd.runtime.observability import recent_lines, watched_requests
from dwd.runtime.observability.increments import IncrementTracker
from dwd.runtime.os_files import OsFiles
from dwd.runtime.processes import exit_if_out_of_memory
from dwd.runtime.tasks import Tasks
from dwd.runtime.workers import WorkerRunner

REPORT_ITEMS_MAX = 200
LOG_BYTES_MAX = MIB
KEY_CHARACTERS_MAX = 200_000
"""The most characters of object keys in one heartbeat reply.

Together with REPORT_ITEMS_MAX and LOG_BYTES_MAX, it limits the reply's size.
"""
IDLE_HEARTBEATS = 5
"""The number of heartbeats without a request after which a worker is idle. By then it has reported everything."""
NO_NODE = NodeId(0)
"""The node id that a worker uses for routing. It matches no node, because a worker has no devices or replicas."""


class Gateway:
    """A worker's S3 server. It also implements `Directory`, which gives gRPC channels the addresses of nodes.

    Call `open` first. The server accepts connections after the daemon's first heartbeat.
    """

    _store: ErasureBlockStore
    _server: S3Server
    _tls: ReloadingTls | None

    def __init__(self, process: ProcessContext, config: WorkerConfig, line: IpcClient, tasks: Tasks) -> None:
        self._process, self._config, self._line, self._tasks = process, config, line, tasks
        self._news = DaemonState(credential=process.identity.credential, addresses={}, groups={})
        self._silent: set[NodeId] = set()
        self._channels = Channels(
            self._news.credential, self, on_silence=lambda node, _: self._silent.add(node), only_data=True
        )
        self._databases = GuestDatabases(process.paths.groups, OsFiles())
        self._counters = CounterReader(config.board)
        self._daemon = DaemonPeer(line, self._counters, self._databases, tasks)
        self._host = host = ConsensusProxy(process.identity.node_id, self._daemon, self._databases, tasks)
        self._meta = MetaClient(
            node=NO_NODE,
            host=host,
            databases=self._databases,
            peers=self._daemon,
            clock=process.clock,
            rng=process.rng,
            freshness=DaemonFreshness(host, self._daemon, process.clock),
            check=check_envelope,
        )
        self._triage = Triage(self._meta.view, self._databases)
        self._listener_state = ListenerState(process.identity.node_id, self._meta.view.topology_or_none)
        self._tally = IncrementTracker()
        self._forwarder = Forwarder(line, tasks, self._can_handle_locally, lambda: bool(self._meta.view.federation()))
        self._middleware = WorkerMiddleware(line, tasks, self._needs_daemon_check)
        self._accepting = self._leaving = False
        self._idle_heartbeats = 0

    async def open(self, stack: AsyncExitStack) -> Handlers:
        """Builds the server, and returns the handlers for the daemon's calls.

        Raises InvalidArgument if the S3 listener's TLS certificate cannot be used.
        """
        process, meta, settings = self._process, self._meta, self._process.settings
        sync = KeyringSync(identity=process.identity, ring=process.keyring, keep_at=None, view=meta.view)
        stack.callback(meta.view.watch(sync.refresh, TOPOLOGY))
        _ = await stack.enter_async_context(export_traces(settings, meta.view))
        stack.push_async_callback(self._channels.close)
        rounds = await SocketCarrier.from_socket(socket.socket(fileno=self._config.rounds))
        stack.callback(rounds.cut)
        self._host.start_read_batching(rounds, process.clock).add_done_callback(lambda _: self._line.over.cancel())
        local_socket = stack.enter_context(socket.socket(fileno=self._config.hatch))
        dialer = LocalDialer(self._channels, self._config.bulk, process.identity.node_id, local_socket)
        if settings.blocks.device_processes:
            dialer.has_parts.add(process.identity.node_id)
        remote = RemoteFragments(self._channels, process.clock, dialer)
        stack.push_async_callback(remote.close)
        router = FragmentRouter(ControlTopology(NO_NODE, meta.view), LocalFragments(process.clock), remote)
        tiers = build_remote_tiers(process, meta, await stack.enter_async_context(open_remotes(process, meta)))
        self._store = make_block_store(
            process, meta, ControlTopology(process.identity.node_id, meta.view), router, tiers
        )
        stack.push_async_callback(self._store.close)
        context = await stack.enter_async_context(open_objects(process, meta, self._store))
        context.restores.port, context.regions.lease = self._triage, Isolation(meta.view, process.clock)
        upkeep = WorkerRunner(self._tasks, process.clock, process.rng)
        upkeep.add(TrimWorker())
        saved = SavedCertificates(directory=process.paths.identity, keyring=process.keyring, is_read_only=True)
        self._tls = load_listener_tls("s3", settings.tls.s3_certificate, settings.tls.s3_key, saved)
        if self._tls:
            upkeep.add(self._tls)
        self._server = S3Server(
            ObjectService(context),
            ControlCredentials(meta.view, meta.freshness, process.keyring),
            process.clock,
            self._build_options(),
            self._forwarder,
            self._middleware,
        )
        self._server.admission = self._check_admission
        self._server.queue.is_overloaded = lambda: self._news.is_overloaded

        async def answer_pins(call: IpcCall) -> bytes:
            return encode_value(await context.pins.report_pins(decode_value(PinQuery, call.payload)))

        return {Verb.PULSE: self._heartbeat, Verb.DRAIN: self._drain, Verb.PINS: answer_pins}

    def request_replacement(self) -> None:
        """Asks the daemon, in the next heartbeat reply, to drain and replace this worker."""
        self._leaving = True
        self._end_idle_state()

    def address(self, node_id: NodeId) -> str:
        if node_id not in self._news.addresses:
            raise NotFound("node.unknown", f"the address of node {hex_id(node_id)} is unknown")
        return self._news.addresses[node_id]

    def _build_options(self) -> GatewayOptions:
        settings, stored = self._news.settings or self._process.settings, self._news.s3_certificate
        return gateway_options(settings, self._config.connections, self._tls, stored, among=settings.gateway.workers)

    def _check_admission(self) -> Admission:
        self._end_idle_state()
        return self._listener_state.admission()

    def _end_idle_state(self) -> None:
        if self._idle_heartbeats >= IDLE_HEARTBEATS:
            with suppress(DwError):  # the worker is stopping
                _ = self._tasks.spawn(self._line.call(Verb.WAKE), name="wake")
        self._idle_heartbeats = 0

    def _can_handle_locally(self, head: RequestHead, operation: Operation) -> bool:
        """Returns whether this worker can handle the request without the daemon.

        Returns False while the worker's list of suspected callers is outdated, or the store is being set up.
        """
        self._daemon.catch_up()
        knows_suspects = self._counters.suspects_generation == self._news.suspects_generation
        return knows_suspects and not self._news.is_setting_up and self._triage.can_handle_locally(head, operation)

    def _needs_daemon_check(self, request: Request) -> bool:
        return self._triage.needs_daemon_check(request.bucket, request.effect)

    async def _heartbeat(self, call: IpcCall) -> bytes:
        exit_if_out_of_memory()
        if call.payload:
            self._apply_state(DaemonState.model_validate_json(call.payload))
        self._daemon.catch_up()
        if not self._accepting:
            self._accepting = True
            _ = self._server.start_on([socket.socket(fileno=number) for number in self._config.sockets])
        store, lines = self._store, self._server.logs.pop_lines(LOG_BYTES_MAX)
        meter = self._databases.meter
        traffic = meter.pop_counters(KEY_CHARACTERS_MAX)
        full = meter.has_more() or sum(len(line) for _, line in lines) >= LOG_BYTES_MAX
        silent, self._silent = frozenset(self._silent), set()
        self._channels.expect_loss(*filter(None, map(self._channels.leads_to, silent)))
        self._idle_heartbeats = 0 if self._server.active or self._leaving else self._idle_heartbeats + 1
        return WorkerReport(
            metrics=self._tally.collect_increments(),
            log=recent_lines.drain_new_lines(),
            traced=watched_requests.drain_new_requests(),
            reports=store.reports.take(REPORT_ITEMS_MAX),
            leftovers=[(device, key.block, key.index) for device, key in store.leftovers.take(REPORT_ITEMS_MAX)],
            log_lines=lines,
            traffic=traffic,
            counts=self._server.meter.take(),
            requests=self._middleware.finished.pop_batch(),
            refusals=tuple(self._middleware.refusals.drain()),
            silent=silent,
            more=bool(store.reports or store.leftovers or self._middleware.finished or self._middleware.refusals)
            or full,
            active=self._server.active,
            leaving=self._leaving,
            is_idle=self._idle_heartbeats >= IDLE_HEARTBEATS,
        ).encode()

    def _apply_state(self, state: DaemonState) -> None:
        before, self._news = self._news, state
        if state.credential != before.credential:
            self._channels.renew(state.credential, leave_seconds=CALL_SECONDS)
        for node, _ in before.addresses.items() - state.addresses.items():
            has_failed = state.addresses.get(node, "").startswith(TUNNEL)
            self._channels.forget(node, leave_seconds=0 if has_failed else CLOSE_GRACE_SECONDS)
        if (state.settings, state.s3_certificate) != (before.settings, before.s3_certificate):
            self._server.reconfigure(self._build_options())
        if state.stopping is not None:
            self._listener_state.set_stop_admission(state.stopping)
        self._forwarder.suspected = state.suspects
        self._middleware.finished.set_sampling_secret(state.sampling_secret)
        self._databases.update_replicas(state.groups)
        self._server.meter.set_objectives(state.objectives)
        watched_requests.adopt_filters(state.traces)

    async def _drain(self, _call: IpcCall) -> bytes:
        _ = self._tasks.spawn(self._shut_down_on_quorum_loss(), name="quorum watch")
        has_failed = self._news.stopping is Admission.CLOSED
        await self._server.stop(FAILED_DRAIN_SECONDS if has_failed else self._process.settings.stop.drain_seconds)
        return b""

    async def _shut_down_on_quorum_loss(self) -> None:
        await wait_for_quorum_loss(self._meta, self._process.clock)
        self._meta.begin_shutdown(0.0)

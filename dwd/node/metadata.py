"""Builds a node's Raft host, metadata databases, metadata client and audit log."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, ExitStack, asynccontextmanager
from functools import partial

from dwd.api.admin.recoveries import explain_unchecked_map
from dwd.base.frozen import frozen
from dwd.base.ids import AUDIT_GROUP, NodeId
from dwd.features.audit.recording import metrics
from dwd.features.audit.recording.bootstrap import Bootstrapper
from dwd.features.audit.recording.context import AuditContext
from dwd.features.audit.recording.keys import Keys
from dwd.features.audit.recording.ports import AuditLog
from dwd.features.audit.recording.recorder import Recorder
from dwd.features.audit.recording.replicas import Replicas
from dwd.features.audit.recording.spool import Spool
from dwd.meta.client import LEAVE_SECONDS, MetaClient
from dwd.meta.core.control.state import Part
from dwd.meta.local import LocalGroups
from dwd.meta.peers import Peers
from dwd.meta.rpc.peers import GrpcPeers
from dwd.meta.rpc.service import MetaService
from dwd.meta.rpc.state_check import GrpcStateCheck
from dwd.meta.state_check import StateChecker
from dwd.meta.store.databases import Databases
from dwd.meta.view import TOPOLOGY
from dwd.node.config.client_limits import choose_shard_processes
from dwd.node.context import NodeContext
from dwd.node.interpreter import build_process_options
from dwd.node.network import Network
from dwd.node.set_aside import SetAsideReplicas
from dwd.node.shard_processes.lanes import SeparateLanes
from dwd.node.shard_processes.pool import ShardProcesses
from dwd.raft.core.types import NO_REPLICA
from dwd.raft.host.host import Host
from dwd.raft.options import HostOptions
from dwd.raft.ports import LogStore
from dwd.raft.quorum_loss.execution import Execution
from dwd.raft.rpc.clocks import GrpcClocks
from dwd.raft.rpc.transport import GrpcTransport
from dwd.runtime.serial import ThreadLanes
from dwd.runtime.tasks import Tasks

MACHINE_THREADS = 8
"""The number of threads that the state machines of all Raft groups share."""
SNAPSHOT_THREADS = 8
"""The threads that send and receive snapshots, more than there can be transfers. They start on first use."""
SUSPECT_SECONDS = 2.0


@frozen
class Metadata:
    host: Host
    client: MetaClient
    databases: Databases
    audit: StateChecker
    recovery: Execution
    trail_parts: AuditContext

    @property
    def trail(self) -> AuditLog:
        return self.trail_parts.recorder

    def begin_shutdown(self, seconds: float = LEAVE_SECONDS) -> None:
        """Begins the shutdown. Requests that still wait for a quorum fail after `seconds`."""
        self.client.begin_shutdown(seconds)
        asyncio.get_running_loop().call_later(seconds, self.host.fail_waiting)

    @classmethod
    @asynccontextmanager
    async def open(cls, node_context: NodeContext, network: Network, log: LogStore) -> AsyncIterator[Metadata]:
        """Recovers and starts every Raft group in the log. Raises DwError."""
        transport = _build_transport(node_context, network)
        clocks = GrpcClocks(network.channels, node_context.clock)
        clocks.register(network.server)
        databases = _build_databases(node_context)
        lanes, bulk, machine_resources = await _prepare_state_machines(node_context, databases)
        host = Host(
            node=node_context.identity.node_id,
            log=log,
            transport=transport,
            machines=databases.open,
            discard_machine=databases.discard,
            snapshots=node_context.paths.snapshots,
            lanes=lanes,
            bulk=bulk,
            clock=node_context.clock,
            rng=node_context.rng,
            options=_build_options(node_context),
            on_fatal=node_context.on_fatal,
            clocks=clocks,
        )
        audit, local = StateChecker(host), LocalGroups(host, databases)
        network.server.add(MetaService(local, host, audit, node_context.clock, transport.gaps).register)
        peers = GrpcPeers(network.channels, node_context.clock, transport.gaps)
        client = MetaClient(
            node=node_context.identity.node_id,
            host=host,
            databases=databases,
            peers=peers,
            clock=node_context.clock,
            rng=node_context.rng,
        )
        recovery = _connect_recovery(node_context, host, client)
        try:
            await host.start()
            network.sync_with_control(node_context, client.view, client.freshness)
            async with (
                Tasks("metadata", lambda _name, error: node_context.on_fatal(error)) as tasks,
                open_audit_log(node_context, network, host, client, local, peers, audit) as trail,
            ):
                _ = network.routes.watch(partial(_report_poor_links, network, host))
                _ = tasks.spawn(client.freshness.run(), name="freshness")
                with host.register_gauges():
                    yield cls(
                        host=host, client=client, databases=databases, audit=audit, recovery=recovery, trail_parts=trail
                    )
        finally:
            client.close()
            await peers.close()
            await host.stop()
            await machine_resources.aclose()
            databases.close()


@asynccontextmanager
async def open_audit_log(
    node_context: NodeContext,
    network: Network,
    host: Host,
    meta: MetaClient,
    local: LocalGroups,
    peers: Peers,
    checker: StateChecker,
) -> AsyncIterator[AuditContext]:
    """Opens the audit log.

    Stop everything that records events before this context exits. Their last events are then sent, or saved on the
    local disk.
    """
    node, clock, remote = node_context.identity.node_id, node_context.clock, GrpcStateCheck(network.channels)

    async def report_suspect(holder: NodeId, why: str) -> None:
        if holder == node:
            checker.suspect(AUDIT_GROUP, NO_REPLICA, why)
        else:
            await remote.suspect(holder, AUDIT_GROUP, NO_REPLICA, why, seconds=SUSPECT_SECONDS)

    recorder = Recorder(node=node, meta=meta, spool=Spool(node_context.files, node_context.paths.audit), clock=clock)
    founder = Bootstrapper(node=node, meta=meta, host=host, ring=node_context.keyring, clock=clock)
    replicas = Replicas(node=node, meta=meta, local=local, peers=peers, suspect=report_suspect, clock=clock)
    keys = Keys(meta=meta, ring=node_context.keyring, clock=clock)
    audit = AuditContext.build(recorder, founder, keys, replicas, meta, clock)
    checker.on_wrong.append(audit.record_corruption)
    with ExitStack() as stack:
        stack.callback(meta.view.watch(recorder.wake, TOPOLOGY | {Part.RECORDS}))
        stack.enter_context(metrics.export_gauges(recorder.status))
        async with recorder.running(node_context.on_fatal):
            yield audit


def _connect_recovery(context: NodeContext, host: Host, client: MetaClient) -> Execution:
    epochs = context.epochs
    recovery = Execution(context.identity.node_id, host, epochs, SetAsideReplicas(context, host))
    epochs.set_callbacks(holds=lambda: bool(host.groups()), obey=recovery.obey, on_fenced=context.on_fatal)

    def explain_unfit() -> str:
        orders = (order for order in recovery.orders() if order.epoch >= epochs.current)
        return max((explain_unchecked_map(order, client.view) for order in orders), default="")

    client.freshness.explain_unfit = explain_unfit
    return recovery


def _report_poor_links(network: Network, host: Host) -> None:
    if network.routes.has_poor_links():
        host.report_poor_links()


async def _prepare_state_machines(
    node_context: NodeContext, databases: Databases
) -> tuple[ThreadLanes, ThreadLanes, AsyncExitStack]:
    """Starts the child processes that run the state machines of metadata shards, if any are configured.

    Returns the thread pools for state machines and for snapshots, and an exit stack that stops everything.
    """
    settings, module = node_context.settings, node_context.ports.shard_module
    count = 0 if node_context.vfs and not module else choose_shard_processes(settings)
    async with AsyncExitStack() as stack:
        if count:
            pool = ShardProcesses(
                count, build_process_options(settings), settings.gateway, node_context.clock, databases.meter, module
            )
            await stack.enter_async_context(pool.run_processes())
            databases.choose_process = pool.assign_process
        lanes = (SeparateLanes if count else ThreadLanes)(threads=MACHINE_THREADS, name="dwd-group")
        stack.push_async_callback(lanes.close)
        bulk = ThreadLanes(threads=SNAPSHOT_THREADS, name="dwd-snapshot")
        stack.push_async_callback(bulk.close)
        return lanes, bulk, stack.pop_all()


def _build_databases(node_context: NodeContext) -> Databases:
    return Databases(
        node_context.paths.groups,
        cluster=node_context.identity.cluster_id,
        files=node_context.files,
        vfs=node_context.vfs,
        started_unix_ms=node_context.clock.unix_ms(),
    )


def _build_transport(node_context: NodeContext, network: Network) -> GrpcTransport:
    transport = GrpcTransport(
        node=node_context.identity.node_id,
        channels=network.channels,
        epochs=node_context.epochs,
        introduce=partial(network.learn_addresses, node_context),
    )
    transport.register(network.server)
    network.routes.is_overloaded = transport.gaps.is_overloaded
    return transport


def _build_options(node_context: NodeContext) -> HostOptions:
    raft = node_context.settings.raft
    return HostOptions(
        tick_ms=raft.tick_ms,
        election_ticks=raft.election_ticks,
        heartbeat_ticks=raft.heartbeat_ticks,
        thrifty=raft.thrifty,
        rounds_await_apply=not choose_shard_processes(node_context.settings),
        lease_reads=raft.lease_reads,
        relay_above=raft.relay_above,
        relay_fan_out=raft.relay_fan_out,
        hibernate_seconds=raft.hibernate_seconds,
        hand_over_seconds=raft.hand_over_seconds,
        slow_sync_seconds=raft.slow_sync_ms / 1000,
        machines_open_max=raft.open_databases,
        compaction_entries=raft.snapshot_entries,
        trailing_entries=raft.trailing_entries,
        snapshot_bytes_per_second=raft.snapshot_bytes_per_second,
    )

"""Manages a node's gateway workers (extra processes that serve S3) and their listening sockets.

Invariant: the daemon keeps every listening socket open. While a socket's worker is not serving, the daemon accepts that
socket's connections instead. So a worker that dies loses only its own connections, and a node whose workers cannot
start still serves S3.
"""

import asyncio
import socket
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from functools import partial

from dwd.api.admin.gateway_workers import GatewayWorker, GatewayWorkerState
from dwd.api.s3.server import S3Server
from dwd.base.ids import CONTROL_GROUP
from dwd.features.audit.recording.core.backlog import make_worker_crash_event
from dwd.meta.core.control.state import Part
from dwd.net.rpc.bulk.tickets import BulkMode
from dwd.node.context import NodeContext
from dwd.node.gateway_workers.change_counters import ChangeCounters
from dwd.node.gateway_workers.daemon.child import start_child
from dwd.node.gateway_workers.daemon.read_rounds import RoundServer
from dwd.node.gateway_workers.daemon.rpc_handler import WorkerRpcHandler
from dwd.node.gateway_workers.messages import WorkerConfig
from dwd.node.metadata import Metadata
from dwd.node.processes.build import compute_build_id
from dwd.node.processes.calls import log_if_bug
from dwd.node.processes.supervisor import WorkerProcess
from dwd.runtime.observability import increments
from dwd.runtime.tasks import Tasks


class WorkerPool:
    """A node's gateway workers. They run only inside `run_workers`."""

    def __init__(self, node_context: NodeContext, metadata: Metadata) -> None:
        self._context, self._metadata = node_context, metadata
        self._workers: dict[WorkerProcess, list[socket.socket]] = {}

    def status(self) -> list[GatewayWorker]:
        return [worker.status() for worker in self._workers]

    def why_not_started(self) -> str:
        """Returns why the workers are not ready. The text is empty once each has started serving or has failed."""
        starting = any(worker.state is GatewayWorkerState.STARTING and not worker.replaced for worker in self._workers)
        return "gateway workers are starting" if starting or not self._workers else ""

    @asynccontextmanager
    async def run_workers(
        self, server: S3Server, sockets: list[socket.socket], handler: WorkerRpcHandler
    ) -> AsyncIterator[None]:
        """Starts the server and the workers, and drains the workers on exit. Each worker gets its own sockets."""
        node_context, limits = self._context, self._context.settings.gateway
        listener, stopping = server.start_on(sockets), False

        def on_worker_change() -> None:
            if not stopping:
                for worker, own in self._workers.items():
                    (listener.remove_sockets if worker.state is GatewayWorkerState.SERVING else listener.add_sockets)(
                        own
                    )
                server.keeps_connections = any(
                    worker.state is not GatewayWorkerState.SERVING for worker in self._workers
                )

        async with AsyncExitStack() as stack:
            counters, build = self._open_counters(stack), await asyncio.to_thread(compute_build_id)
            heartbeats = await stack.enter_async_context(Tasks("pulses", log_if_bug))
            tasks = await stack.enter_async_context(Tasks("seats", lambda _name, error: node_context.on_fatal(error)))
            rounds = RoundServer(handler.run_read_index, node_context.clock, heartbeats)
            for number in range(1, limits.workers + 1):
                own = sockets[number - 1 :: limits.workers]
                start = partial(
                    start_child,
                    build,
                    partial(self._build_config, number, own, counters),
                    handler,
                    node_context.clock,
                    rounds,
                )
                worker = WorkerProcess(
                    number, start, limits, on_worker_change, clock=node_context.clock, tasks=heartbeats
                )
                self._workers[worker], worker.on_crash = own, self._audit_crash
                stack.callback(self._metadata.client.view.watch(worker.wake, frozenset({Part.TOPOLOGY})))
                stack.callback(handler.watch_routes(worker.wake))
                stack.callback(increments.register_gatherer(worker.collect_report))
            runs = [tasks.spawn(worker.run(), name="seat") for worker in self._workers]
            try:
                yield
            finally:
                stopping = True
                listener.remove_sockets(sockets)
                for worker, own in self._workers.items():
                    worker.stop()
                    while own:
                        own.pop().close()
                _ = await asyncio.wait(runs)

    def _audit_crash(self, number: int) -> None:
        self._metadata.trail.note(make_worker_crash_event(self._context.clock.unix_ms(), number))

    def _open_counters(self, stack: AsyncExitStack) -> ChangeCounters:
        counters, databases = ChangeCounters(), self._metadata.databases
        stack.callback(counters.close)

        def publish_changes(parts: frozenset[Part]) -> None:
            counters.increment(parts, databases.generation_number(CONTROL_GROUP))

        databases.on_changed(publish_changes)
        publish_changes(frozenset(Part))
        suspects = self._context.middleware.suspects
        suspects.on_change = lambda: counters.set_suspects_generation(suspects.generation)
        suspects.on_change()
        return counters

    def _build_config(
        self, number: int, sockets: list[socket.socket], counters: ChangeCounters, line: int, hatch: int
    ) -> WorkerConfig:
        return WorkerConfig(
            number=number,
            settings=self._context.settings,
            connections=self._context.descriptors.s3,
            # A worker knows the daemon's ways to gRPC ports only, and must not dial past a detour.
            bulk=BulkMode.OFF if self._context.ports.detour else self._context.settings.rpc.bulk,
            line=line,
            hatch=hatch,
            board=counters.descriptor,
            sockets=tuple(listener.fileno() for listener in sockets),
        )

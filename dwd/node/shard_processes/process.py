"""Runs a shard process, which applies shards' Raft log entries, until its daemon disconnects.

The process then exits without closing its databases. Closing would sync them, and no daemon is left to learn of a
failed sync.
"""

import asyncio
import gc
import os
import signal
import socket
from collections.abc import Callable
from contextlib import AbstractAsyncContextManager, nullcontext, suppress
from threading import Thread

import uvloop

from dwd.base.frozen import frozen
from dwd.base.ids import GroupId
from dwd.base.json_form import from_json
from dwd.meta.core.load_sketch import Traffic
from dwd.meta.store.machine_server import MachineServer
from dwd.meta.store.meter import LossCount, Meter
from dwd.net.rpc.exchange.socket_carrier import SocketCarrier
from dwd.node.interpreter import GC_THRESHOLDS, ProcessOptions, prepare_process
from dwd.node.processes.calls import IpcCall, Verb, log_if_bug, serve_ipc_calls
from dwd.node.processes.methods import make_method_handlers
from dwd.node.shard_processes.connection import Connection
from dwd.runtime.allocator import TrimWorker
from dwd.runtime.clock import SystemClock, SystemRng
from dwd.runtime.observability.recent_lines import NewLines, drain_new_lines
from dwd.runtime.os_files import OsFiles
from dwd.runtime.processes import exit_if_out_of_memory
from dwd.runtime.tasks import Tasks
from dwd.runtime.workers import WorkerRunner

KEY_CHARACTERS_MAX = 200_000
"""The limit on the total length of the object keys that one heartbeat reply lists in its write statistics."""

OpenServer = Callable[[], AbstractAsyncContextManager[MachineServer]]


@frozen
class ShardProcessConfig:
    """The first frame that the process reads. `connections` are descriptors that it has inherited."""

    options: ProcessOptions
    connections: tuple[int, ...]


@frozen
class ShardReport:
    """A heartbeat reply, with each shard's write traffic since the last one. `leaving` is true after SIGTERM."""

    traffic: dict[GroupId, Traffic]
    losses: list[LossCount]
    log: NewLines
    has_more: bool
    leaving: bool


class Reporter:
    """Answers the daemon's heartbeats."""

    def __init__(self, meter: Meter) -> None:
        self._meter = meter
        self.leaving = False

    async def report(self) -> ShardReport:
        exit_if_out_of_memory()
        traffic, losses = self._meter.pop_counters(KEY_CHARACTERS_MAX), self._meter.pop_losses()
        return ShardReport(
            traffic=traffic,
            losses=losses,
            log=drain_new_lines(),
            has_more=self._meter.has_more(),
            leaving=self.leaving,
        )


def run_process(descriptor: int, open_server: OpenServer = lambda: nullcontext(MachineServer(OsFiles()))) -> None:
    """Reads the `ShardProcessConfig` from the socket, and serves until the socket is closed."""
    with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
        runner.run(_start(descriptor, open_server))


async def _start(descriptor: int, open_server: OpenServer) -> None:
    heartbeats = await SocketCarrier.from_socket(socket.socket(fileno=descriptor))
    config = from_json(ShardProcessConfig, bytes(await heartbeats.read() or b""))
    prepare_process(config.options)
    async with open_server() as server:
        await _serve(server, config, heartbeats)
        os._exit(os.EX_OK)  # other threads may still use the server


async def _serve(server: MachineServer, config: ShardProcessConfig, heartbeats: SocketCarrier) -> None:
    reporter, clock = Reporter(server.meter), SystemClock()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, setattr, reporter, "leaving", True)
    for inherited in config.connections:
        connection = Connection(socket.socket(fileno=inherited))
        Thread(target=_serve_connection, args=(server, connection), name="dwd-shard", daemon=True).start()
    gc.freeze()
    gc.set_threshold(*GC_THRESHOLDS)
    async with Tasks("shard process", log_if_bug) as tasks:
        WorkerRunner(tasks, clock, SystemRng()).add(TrimWorker())
        await serve_ipc_calls(heartbeats, {**make_method_handlers(reporter), Verb.DRAIN: _drain}, clock, tasks)


async def _drain(_: IpcCall) -> bytes:
    """Acknowledges a drain request at once. The daemon resumes from whatever log position the databases have."""
    return b""


def _serve_connection(server: MachineServer, connection: Connection) -> None:
    try:
        with suppress(ConnectionError):
            while True:
                connection.send(server.handle(connection.receive()))
    except Exception as error:  # noqa: BLE001 - the daemon repeats the work, and stops only the group that fails
        log_if_bug("applying", error)
    finally:
        os._exit(os.EX_SOFTWARE)

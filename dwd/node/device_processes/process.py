"""Runs the process of a device until its daemon disconnects."""

import asyncio
import gc
import signal
import socket
from collections.abc import Callable
from contextlib import AbstractAsyncContextManager, AsyncExitStack, nullcontext, suppress
from dataclasses import field

import structlog
import uvloop

from dwd.base.clock import Clock
from dwd.base.frozen import frozen
from dwd.base.ids import hex_id
from dwd.base.json_form import from_json
from dwd.blocks.devices.host import DEVICE_THREADS, DeviceHost
from dwd.blocks.devices.service import LocalFragments
from dwd.blocks.rpc.handler import FragmentHandler
from dwd.net.rpc.bulk import handshake
from dwd.net.rpc.exchange.carrier import Opened
from dwd.net.rpc.exchange.socket_carrier import SocketCarrier
from dwd.node.device_processes.messages import STREAM_BYTES_MAX, NewStream, ProcessConfig
from dwd.node.device_processes.rebuild_service import RebuildService
from dwd.node.device_processes.server import DeviceServer, ShardClient
from dwd.node.interpreter import GC_THRESHOLDS, prepare_process
from dwd.node.processes.calls import IpcCall, IpcClient, Verb, log_if_bug, serve_ipc_calls
from dwd.node.processes.methods import make_method_handlers
from dwd.runtime.allocator import TrimWorker
from dwd.runtime.clock import SystemClock, SystemRng
from dwd.runtime.files import Buffer, Files
from dwd.runtime.os_files import OsFiles
from dwd.runtime.tasks import Tasks
from dwd.runtime.threads import deprioritize_other_threads, start_thread_pool
from dwd.runtime.workers import WorkerRunner


@frozen
class ProcessPorts:
    """The part of `dwd.node.ports.Ports` that a device needs."""

    files: Files = field(default_factory=OsFiles)
    vfs: str = ""
    clock: Clock = field(default_factory=SystemClock)
    fragments: Callable[[Clock], LocalFragments] = LocalFragments


PortsOf = Callable[[ProcessConfig], AbstractAsyncContextManager[ProcessPorts]]


def run_process(descriptor: int, ports_of: PortsOf = lambda _: nullcontext(ProcessPorts())) -> None:
    """Reads the `ProcessConfig` from the socket, and serves until the socket is closed."""
    with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
        runner.run(_serve(descriptor, ports_of))


async def _serve(descriptor: int, ports_of: PortsOf) -> None:
    loop, heartbeats = asyncio.get_running_loop(), await SocketCarrier.from_socket(socket.socket(fileno=descriptor))
    config = from_json(ProcessConfig, bytes(await heartbeats.read() or b""))
    prepare_process(config.options)
    _ = structlog.contextvars.bind_contextvars(device=hex_id(config.marker.device))
    async with AsyncExitStack() as stack:
        ports = await stack.enter_async_context(ports_of(config))
        tasks = await stack.enter_async_context(Tasks("device process", log_if_bug))
        calls = await SocketCarrier.from_socket(socket.socket(fileno=config.calls))
        host = DeviceHost(ports.fragments(ports.clock), ports.files, ports.clock)
        daemon = IpcClient(calls, ports.clock, tasks)
        host.purges.shards = ShardClient(daemon)
        server = DeviceServer(host, config, ports.vfs, start_thread_pool(DEVICE_THREADS, "dwd-device"))
        streams = stack.enter_context(socket.socket(fileno=config.streams))
        server.rebuilds = RebuildService(config, host.fragments, streams, daemon, ports.clock, tasks)
        loop.add_reader(streams, _accept_stream, streams, FragmentHandler(host.fragments, ports.clock), tasks)
        stack.callback(loop.remove_reader, streams)
        loop.add_signal_handler(signal.SIGTERM, setattr, server, "leaving", True)
        WorkerRunner(tasks, ports.clock, SystemRng()).add(TrimWorker())
        gc.freeze()
        gc.set_threshold(*GC_THRESHOLDS)
        deprioritize_other_threads()

        async def drain(_: IpcCall) -> bytes:
            await host.close()
            return b""

        await serve_ipc_calls(heartbeats, {**make_method_handlers(server), Verb.DRAIN: drain}, ports.clock, tasks)


def _accept_stream(streams: socket.socket, handler: FragmentHandler, tasks: Tasks) -> None:
    message, descriptors, *_ = socket.recv_fds(streams, STREAM_BYTES_MAX, 1)
    for descriptor in descriptors:
        stream = from_json(NewStream, message)
        _ = tasks.spawn(_serve_stream(socket.socket(fileno=descriptor), stream, handler), name="fragments")


async def _serve_stream(connection: socket.socket, stream: NewStream, handler: FragmentHandler) -> None:
    """Serves fragment requests on the socket, and then shuts the socket down.

    Closing the socket would not end the connection, because the daemon may hold a copy of the socket.
    """
    carrier: Opened[Buffer]
    with connection, suppress(OSError):
        try:
            if stream.caller:
                carrier = await handshake.accept(connection.dup(), stream.credential, stream.caller, has_parts=True)
            else:
                carrier = await SocketCarrier.from_socket(connection.dup())
            try:
                await handler.serve(carrier)
            finally:
                carrier.cut()
        finally:
            connection.shutdown(socket.SHUT_RDWR)

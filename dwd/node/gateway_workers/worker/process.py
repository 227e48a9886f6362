"""Runs a gateway worker process until its daemon disconnects."""

import asyncio
import gc
import signal
import socket
import sys
from contextlib import AsyncExitStack

import structlog
import uvloop

from dwd.base.errors import DwError
from dwd.base.exits import Exit
from dwd.net.keys.keyring import decrypt_keyring
from dwd.net.pki import identity as identities
from dwd.net.rpc.exchange.socket_carrier import SocketCarrier
from dwd.node.config.settings import Settings
from dwd.node.context import ProcessContext
from dwd.node.data_dir.paths import paths_of
from dwd.node.gateway_workers.messages import WorkerConfig
from dwd.node.gateway_workers.worker.gateway import Gateway
from dwd.node.interpreter import GC_THRESHOLDS, build_process_options, prepare_process
from dwd.node.processes.calls import IpcClient, log_if_bug, serve_ipc_calls
from dwd.runtime.clock import SystemClock, SystemRng
from dwd.runtime.os_files import OsFiles
from dwd.runtime.tasks import Tasks

_log = structlog.get_logger("dwd.node")


def run_worker(descriptor: int) -> None:
    """Reads the `WorkerConfig` from the socket, and serves until the socket is closed."""
    with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
        try:
            runner.run(_serve(descriptor))
        except DwError as error:
            _log.error("a gateway worker cannot start", code=error.code, error=error.message, hint=error.hint)
            sys.exit(Exit.FAILED)


async def _serve(descriptor: int) -> None:
    heartbeats = await SocketCarrier.from_socket(socket.socket(fileno=descriptor))
    config = WorkerConfig.model_validate_json(bytes(await heartbeats.read() or b""))
    settings = config.settings
    prepare_process(build_process_options(settings))
    settings.egress.apply()
    _ = structlog.contextvars.bind_contextvars(gateway_worker=config.number)
    process = _load_context(settings)
    async with AsyncExitStack() as stack:
        tasks = await stack.enter_async_context(Tasks("gateway worker", log_if_bug))
        line = IpcClient(await SocketCarrier.from_socket(socket.socket(fileno=config.line)), process.clock, tasks)
        line.over.add_done_callback(lambda _: heartbeats.cut())
        gateway = Gateway(process, config, line, tasks)
        handlers = await gateway.open(stack)
        asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, gateway.request_replacement)
        gc.freeze()
        gc.set_threshold(*GC_THRESHOLDS)
        await serve_ipc_calls(heartbeats, handlers, process.clock, tasks)


def _load_context(settings: Settings) -> ProcessContext:
    paths, clock = paths_of(settings), SystemClock()
    identity = identities.load(paths.identity, clock=clock, although_expired=True)
    ring = decrypt_keyring(identity.sealing, OsFiles().read(paths.keyring))
    return ProcessContext(settings=settings, paths=paths, identity=identity, keyring=ring, clock=clock, rng=SystemRng())

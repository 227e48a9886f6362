"""Runs a gateway worker process until its daemon disconnects."""

from __future__ import annotations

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
from dwd.config.settings import Settings
from dwd.node.essentials import Basics
from dwd.node.gateway_workers.calls import Line, answer_calls, log_defect
from dwd.node.gateway_workers.inside.gateway import Gateway
from dwd.node.gateway_workers.messages import Orders
from dwd.node.interpreter import GC_THRESHOLDS, prepare_process
from dwd.node.paths import paths_of
from dwd.rpc.exchange.socket_carrier import SocketCarrier
from dwd.runtime.clock import SystemClock, SystemRng
from dwd.runtime.os_files import OsFiles
from dwd.runtime.tasks import Tasks
from dwd.security import identity as identities
from dwd.security.keyring import open_keyring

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
    pulses = await SocketCarrier.over(socket.socket(fileno=descriptor))
    orders = Orders.model_validate_json(bytes(await pulses.read() or b""))
    settings = orders.settings
    prepare_process(settings)
    _ = structlog.contextvars.bind_contextvars(gateway_worker=orders.number)
    basics = _basics(settings)
    async with AsyncExitStack() as stack:
        tasks = await stack.enter_async_context(Tasks("gateway worker", log_defect))
        line = Line(await SocketCarrier.over(socket.socket(fileno=orders.line)), basics.clock, tasks)
        line.over.add_done_callback(lambda _: pulses.cut())
        gateway = Gateway(basics, orders, line, tasks)
        handlers = await gateway.open(stack)
        asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, gateway.leave)
        gc.freeze()
        gc.set_threshold(*GC_THRESHOLDS)
        await answer_calls(pulses, handlers, basics.clock, tasks)


def _basics(settings: Settings) -> Basics:
    paths, clock = paths_of(settings), SystemClock()
    identity = identities.load(paths.identity, clock=clock, although_expired=True)
    ring = open_keyring(identity.sealing, OsFiles().read(paths.keyring))
    return Basics(settings=settings, paths=paths, identity=identity, keyring=ring, clock=clock, rng=SystemRng())

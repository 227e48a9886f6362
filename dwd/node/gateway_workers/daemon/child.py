"""The daemon's handle on one gateway worker process."""

from __future__ import annotations

import asyncio
import os
import signal
import socket
import subprocess
import sys
from collections.abc import AsyncIterator, Callable
from contextlib import AsyncExitStack, asynccontextmanager, suppress

from dwd.base.clock import Clock
from dwd.base.errors import DwError
from dwd.base.exits import Exit
from dwd.net.rpc.exchange.socket_carrier import SocketCarrier
from dwd.node.gateway_workers.calls import STALL_SECONDS, IpcClient, Verb, answer_calls, log_defect
from dwd.node.gateway_workers.daemon.rpc_handler import WorkerRpcHandler
from dwd.node.gateway_workers.local_socket import open_local_socket
from dwd.node.gateway_workers.messages import DaemonState, WorkerConfig, WorkerReport
from dwd.runtime.observability.busiest import BUCKETS
from dwd.runtime.observability.increments import IncrementMerger
from dwd.runtime.tasks import Tasks

LAST_HEARTBEAT_SECONDS = 5.0
EXIT_SECONDS = 2.0
HEARTBEATS_IN_A_ROW_MAX = 32


class Child:
    """`active` and `leaving` are as of the last heartbeat."""

    def __init__(
        self,
        process: subprocess.Popen[bytes],
        line: IpcClient,
        handler: WorkerRpcHandler,
        metrics: IncrementMerger,
        clock: Clock,
        *,
        drain_seconds: float,
    ) -> None:
        self._drain_seconds = drain_seconds
        self._process, self._line, self._handler, self._metrics, self._clock = process, line, handler, metrics, clock
        self._told: DaemonState | None = None
        self.pid, self.gone = process.pid, line.over
        self.active = 0
        self.leaving = False

    async def heartbeat(self) -> None:
        """Sends the daemon's state and processes the worker's report. Raises Unavailable once the process is gone."""
        for _ in range(HEARTBEATS_IN_A_ROW_MAX):
            news = self._handler.news()
            payload, self._told = b"" if news == self._told else news.encode(), news
            answer = await self._line.call(Verb.PULSE, 0, payload, deadline=self._clock.monotonic() + STALL_SECONDS)
            found = WorkerReport.model_validate_json(answer)
            self._metrics.absorb(found.metrics)
            BUCKETS.review(self._clock.monotonic())
            self._handler.take(found)
            self.active, self.leaving = found.active, found.leaving
            if not found.more:
                return

    async def drain(self) -> None:
        """Waits for the requests in progress, collects the last report, and lets the process exit."""
        with suppress(DwError, TimeoutError):
            async with asyncio.timeout(self._drain_seconds + LAST_HEARTBEAT_SECONDS):
                _ = await self._line.call(Verb.DRAIN, deadline=self._clock.monotonic() + self._drain_seconds)
                await self.heartbeat()
            _ = self.gone.cancel()
            _ = await _exit_code(self._process)

    async def fate(self) -> str:
        """Describes what happened to a process whose heartbeat failed."""
        code = await _exit_code(self._process)
        if code is None:
            return "did not respond to a heartbeat"
        if code == Exit.CONFLICT:
            return "runs a different version than the daemon: restart the daemon to finish the upgrade"
        return (
            f"exited with code {code}" if code >= 0 else f"was terminated by signal {-code} ({signal.strsignal(-code)})"
        )


@asynccontextmanager
async def start_child(
    build: str, config_for: Callable[[int, int], WorkerConfig], handler: WorkerRpcHandler, clock: Clock
) -> AsyncIterator[Child]:
    """Starts a worker, and kills it on exit. `config_for` receives its call socket and local socket. Raises OSError."""
    async with AsyncExitStack() as stack:
        tasks = await stack.enter_async_context(Tasks("gateway worker", log_defect))
        (heartbeats, its_heartbeats), (calls, its_calls) = await _pair(stack), await _pair(stack)
        hatch = stack.enter_context(open_local_socket(handler.fragments, tasks))
        config = config_for(its_calls.fileno(), hatch.fileno())
        await heartbeats.write(config.encode())
        with its_heartbeats, its_calls:
            process = _spawn(build, its_heartbeats.fileno(), config)
        stack.push_async_callback(_exit_code, process)
        stack.callback(process.kill)
        metrics = IncrementMerger(gateway_worker=config.number)
        stack.callback(metrics.close)
        _ = tasks.spawn(answer_calls(calls, handler.handlers(tasks), clock, tasks), name="calls")
        yield Child(
            process,
            IpcClient(heartbeats, clock, tasks),
            handler,
            metrics,
            clock,
            drain_seconds=config.settings.stop.drain_seconds,
        )


async def _pair(stack: AsyncExitStack) -> tuple[SocketCarrier, socket.socket]:
    own, other = socket.socketpair()
    stack.callback(other.close)
    carrier = await SocketCarrier.over(own)
    stack.callback(carrier.cut)
    return carrier, other


def _spawn(build: str, heartbeats: int, config: WorkerConfig) -> subprocess.Popen[bytes]:
    """Has to run on the main thread, because the kernel kills a worker when the thread that started it ends."""
    return subprocess.Popen(  # noqa: S603 - this interpreter, and no argument comes from outside
        [sys.executable, "-P", "-m", "dwd.node.gateway_workers", build, str(heartbeats)],
        stdin=subprocess.DEVNULL,
        pass_fds=(heartbeats, config.line, config.hatch, config.board, *config.sockets),
        env={**os.environ, "PYTHONPATH": os.pathsep.join(sys.path)},
        start_new_session=True,  # Ctrl-C is for the daemon, which drains its workers
    )


async def _exit_code(process: subprocess.Popen[bytes]) -> int | None:
    with suppress(subprocess.TimeoutExpired):
        return await asyncio.to_thread(process.wait, EXIT_SECONDS)
    return None

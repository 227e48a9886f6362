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
from dwd.node.gateway_workers.calls import STALL_SECONDS, Line, Verb, answer_calls, log_defect
from dwd.node.gateway_workers.hatch import open_hatch
from dwd.node.gateway_workers.messages import Findings, News, Orders
from dwd.node.gateway_workers.outside.desk import Desk
from dwd.observability.busiest import BUCKETS
from dwd.observability.increments import Absorber
from dwd.rpc.exchange.socket_carrier import SocketCarrier
from dwd.runtime.tasks import Tasks

LAST_PULSE_SECONDS = 5.0
EXIT_SECONDS = 2.0
PULSES_IN_A_ROW_MAX = 32


class Child:
    """`active` and `leaving` are as of the last heartbeat."""

    def __init__(
        self,
        process: subprocess.Popen[bytes],
        line: Line,
        desk: Desk,
        metrics: Absorber,
        clock: Clock,
        *,
        drain_seconds: float,
    ) -> None:
        self._drain_seconds = drain_seconds
        self._process, self._line, self._desk, self._metrics, self._clock = process, line, desk, metrics, clock
        self._told: News | None = None
        self.pid, self.gone = process.pid, line.over
        self.active = 0
        self.leaving = False

    async def pulse(self) -> None:
        """Sends the daemon's state and processes the worker's report. Raises Unavailable once the process is gone."""
        for _ in range(PULSES_IN_A_ROW_MAX):
            news = self._desk.news()
            payload, self._told = b"" if news == self._told else news.encode(), news
            answer = await self._line.call(Verb.PULSE, 0, payload, deadline=self._clock.monotonic() + STALL_SECONDS)
            found = Findings.model_validate_json(answer)
            self._metrics.absorb(found.metrics)
            BUCKETS.review(self._clock.monotonic())
            self._desk.take(found)
            self.active, self.leaving = found.active, found.leaving
            if not found.more:
                return

    async def drain(self) -> None:
        """Waits for the requests in progress, collects the last report, and lets the process exit."""
        with suppress(DwError, TimeoutError):
            async with asyncio.timeout(self._drain_seconds + LAST_PULSE_SECONDS):
                _ = await self._line.call(Verb.DRAIN, deadline=self._clock.monotonic() + self._drain_seconds)
                await self.pulse()
            _ = self.gone.cancel()
            _ = await _exit_code(self._process)

    async def fate(self) -> str:
        """Describes what happened to a process whose heartbeat failed."""
        code = await _exit_code(self._process)
        if code is None:
            return "failed to answer a pulse"
        if code == Exit.CONFLICT:
            return "is of another version than the daemon: restart the daemon to finish the upgrade"
        return f"exited with code {code}" if code >= 0 else f"was ended by signal {-code} ({signal.strsignal(-code)})"


@asynccontextmanager
async def started(
    build: str, orders_for: Callable[[int, int], Orders], desk: Desk, clock: Clock
) -> AsyncIterator[Child]:
    """Starts a worker, and kills it on exit. `config_for` receives its call socket and local socket. Raises OSError."""
    async with AsyncExitStack() as stack:
        tasks = await stack.enter_async_context(Tasks("gateway worker", log_defect))
        (pulses, its_pulses), (calls, its_calls) = await _pair(stack), await _pair(stack)
        hatch = stack.enter_context(open_hatch(desk.fragments, tasks))
        orders = orders_for(its_calls.fileno(), hatch.fileno())
        await pulses.write(orders.encode())
        with its_pulses, its_calls:
            process = _spawn(build, its_pulses.fileno(), orders)
        stack.push_async_callback(_exit_code, process)
        stack.callback(process.kill)
        metrics = Absorber(gateway_worker=orders.number)
        stack.callback(metrics.close)
        _ = tasks.spawn(answer_calls(calls, desk.handlers(tasks), clock, tasks), name="calls")
        yield Child(
            process, Line(pulses, clock, tasks), desk, metrics, clock, drain_seconds=orders.settings.stop.drain_seconds
        )


async def _pair(stack: AsyncExitStack) -> tuple[SocketCarrier, socket.socket]:
    own, other = socket.socketpair()
    stack.callback(other.close)
    carrier = await SocketCarrier.over(own)
    stack.callback(carrier.cut)
    return carrier, other


def _spawn(build: str, pulses: int, orders: Orders) -> subprocess.Popen[bytes]:
    """Has to run on the main thread, because the kernel kills a worker when the thread that started it ends."""
    return subprocess.Popen(  # noqa: S603 - this interpreter, and no argument comes from outside
        [sys.executable, "-P", "-m", "dwd.node.gateway_workers", build, str(pulses)],
        stdin=subprocess.DEVNULL,
        pass_fds=(pulses, orders.line, orders.hatch, orders.board, *orders.sockets),
        env={**os.environ, "PYTHONPATH": os.pathsep.join(sys.path)},
        start_new_session=True,  # Ctrl-C is for the daemon, which drains its workers
    )


async def _exit_code(process: subprocess.Popen[bytes]) -> int | None:
    with suppress(subprocess.TimeoutExpired):
        return await asyncio.to_thread(process.wait, EXIT_SECONDS)
    return None

"""Starts a child process of the daemon, drains it, and describes why it failed."""

import asyncio
import os
import signal
import socket
import subprocess
import sys
from abc import ABC, abstractmethod
from collections.abc import Sequence
from contextlib import AsyncExitStack, suppress

from dwd.base.clock import Clock
from dwd.base.errors import DwError
from dwd.base.exits import Exit
from dwd.net.rpc.exchange.socket_carrier import SocketCarrier
from dwd.node.processes.calls import IpcClient, Verb
from dwd.runtime.processes import NO_MEMORY

LAST_HEARTBEAT_SECONDS = 5.0
EXIT_SECONDS = 2.0


class ChildProcess(ABC):
    """A supervised child process.

    `active` is the number of its requests in progress, and `leaving` says whether it has received SIGTERM. Each
    heartbeat updates both.
    """

    def __init__(self, process: subprocess.Popen[bytes], line: IpcClient, clock: Clock, drain_seconds: float) -> None:
        self._process, self._clock, self._drain_seconds = process, clock, drain_seconds
        self.line, self.pid, self.gone = line, process.pid, line.over
        self.active = 0
        self.leaving = False

    @abstractmethod
    async def heartbeat(self) -> None:
        """Sends the daemon's state and collects the process's report. Raises Unavailable if the process is gone."""

    def is_resting(self) -> bool:
        """Returns whether a heartbeat would have nothing to send and nothing to collect."""
        return False

    async def drain(self) -> None:
        """Waits for the requests in progress, collects the last report, and lets the process exit."""
        with suppress(DwError, TimeoutError):
            async with asyncio.timeout(self._drain_seconds + LAST_HEARTBEAT_SECONDS):
                _ = await self.line.call(Verb.DRAIN, deadline=self._clock.monotonic() + self._drain_seconds)
                await self.heartbeat()
            _ = self.gone.cancel()
            _ = await _wait_for_exit(self._process)

    async def describe_failure(self) -> str:
        """Describes what happened to a process whose heartbeat failed."""
        code = await _wait_for_exit(self._process)
        if code is None:
            return "did not respond to a heartbeat"
        if code == NO_MEMORY:
            return "ran out of memory"
        if code == Exit.CONFLICT:
            return "runs a different version than the daemon: restart the daemon to finish the upgrade"
        return (
            f"exited with code {code}" if code >= 0 else f"was terminated by signal {-code} ({signal.strsignal(-code)})"
        )


async def open_socket_pair(stack: AsyncExitStack) -> tuple[SocketCarrier, socket.socket]:
    """Creates a socket pair, and returns the daemon's end and the child's end."""
    daemon_end, child_end = socket.socketpair()
    stack.callback(child_end.close)
    carrier = await SocketCarrier.from_socket(daemon_end)
    stack.callback(carrier.cut)
    return carrier, child_end


def spawn(stack: AsyncExitStack, module: Sequence[str], build: str, *descriptors: int) -> subprocess.Popen[bytes]:
    """Starts `python -m MODULE BUILD DESCRIPTOR`, where DESCRIPTOR is the first of `descriptors`.

    The process is killed when `stack` unwinds.

    Call this on the main thread, because the kernel kills the process when the thread that started it ends.
    """
    process = subprocess.Popen(  # noqa: S603 - this interpreter, and no argument comes from outside
        [sys.executable, "-P", "-m", *module, build, str(descriptors[0])],
        stdin=subprocess.DEVNULL,
        pass_fds=descriptors,
        env={**os.environ, "PYTHONPATH": os.pathsep.join(sys.path)},
        start_new_session=True,  # Ctrl-C is for the daemon, which drains its processes
    )
    stack.push_async_callback(_wait_for_exit, process)
    stack.callback(process.kill)
    return process


async def _wait_for_exit(process: subprocess.Popen[bytes]) -> int | None:
    with suppress(subprocess.TimeoutExpired):
        return await asyncio.to_thread(process.wait, EXIT_SECONDS)
    return None

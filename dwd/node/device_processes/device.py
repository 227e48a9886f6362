"""The daemon's proxy for a device that runs in its own process. The proxy survives restarts of that process.

Invariants: the device counts as FAILED while its process does not respond. After a failed write or sync, no new process
opens the device until the daemon restarts.
"""

import asyncio
import socket
import subprocess
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from dataclasses import replace
from typing import Any

from dwd.api.admin.gateway_workers import GatewayWorkerState
from dwd.api.config import Gateway
from dwd.base.clock import Clock
from dwd.base.errors import DwError, Unavailable
from dwd.base.frozen import frozen
from dwd.base.ids import DeviceId, hex_id
from dwd.base.json_form import to_json
from dwd.blocks.devices.device_facts import CLOSE_SECONDS, STATS_SECONDS, DeviceState, DeviceStats
from dwd.node.device_processes.messages import STREAM_BYTES_MAX, NewStream, Pace, ProcessConfig, Report, Status
from dwd.node.device_processes.server import DeviceServer
from dwd.node.processes.calls import Handlers, IpcClient, log_if_bug, serve_ipc_calls
from dwd.node.processes.child import ChildProcess, open_socket_pair, spawn
from dwd.node.processes.methods import invoke
from dwd.node.processes.supervisor import ProcessKind, WorkerProcess
from dwd.runtime.observability import increments, metrics, recent_lines
from dwd.runtime.observability.increments import IncrementMerger
from dwd.runtime.observability.metrics import Audience
from dwd.runtime.tasks import Tasks

_REPLACED = metrics.counter(
    "dwd.devices.processes.replaced",
    "Device processes that exited or were terminated",
    "{process}",
    needed_by=Audience.ON_CALL,
)


@frozen
class ProcessSetup:
    """The setup shared by all device processes.

    Each process is started with `python -m` and the arguments in `module`. `calls` handles the requests that the
    processes send to the daemon.
    """

    module: Sequence[str]
    build: str
    limits: Gateway
    clock: Clock
    tasks: Tasks
    calls: Handlers
    pace: Callable[[], Pace]
    on_report: Callable[[DeviceProcess, Report], None]
    on_restart: Callable[[], None]
    pass_local: Callable[[DeviceId, socket.socket], None] = lambda *_: None


class _Child(ChildProcess):
    def __init__(self, device: DeviceProcess, process: subprocess.Popen[bytes], line: IpcClient) -> None:
        super().__init__(process, line, device.setup.clock, CLOSE_SECONDS)
        self._device, self.metrics = device, IncrementMerger()
        self.streams: socket.socket
        self.status = Status()

    async def heartbeat(self) -> None:
        report = await invoke(self.line, DeviceServer.heartbeat, self._device.setup.pace())
        self.metrics.merge_increments(report.metrics)
        recent_lines.add_child_lines(report.log, "device", self.pid)
        self.leaving = report.leaving
        self._device.record_status(self, report.status)
        self._device.setup.on_report(self._device, report)


class DeviceProcess:
    """A proxy with the methods of `Device` that open, check and close a device."""

    def __init__(self, config: ProcessConfig, setup: ProcessSetup) -> None:
        self.id, self.path, self.setup, self._config = config.marker.device, config.path, setup, config
        self._child: _Child | None = None
        self._poisoned = ""
        self._stats: DeviceStats | None = None
        self._settled = asyncio.Event()
        kind = ProcessKind(
            name="device process", fields={"device": hex_id(self.id)}, count_replacement=lambda: _REPLACED.add(1)
        )
        self._supervisor = WorkerProcess(
            0, self._start, setup.limits, self._on_state_change, clock=setup.clock, tasks=setup.tasks, kind=kind
        )
        self._running = setup.tasks.spawn(self._supervisor.run(), name="supervisor")
        self._running.add_done_callback(lambda _: self._settled.set())

    @property
    def status(self) -> Status:
        """The device's status, at most one heartbeat old."""
        child, supervisor = self._child, self._supervisor
        if child is not None and child.status.state is not DeviceState.CLOSED and self._is_responsive:
            return child.status
        silent = supervisor.state is GatewayWorkerState.SILENT
        problem = "does not respond" if silent else supervisor.last_end or "is not running"
        return Status(state=DeviceState.FAILED, reason=self._poisoned or f"its process {problem}")

    @property
    def state(self) -> DeviceState:
        return self.status.state

    @property
    def reason(self) -> str:
        return self.status.reason

    @property
    def lost_places(self) -> int:
        return self.status.lost_places

    @property
    def serves(self) -> bool:
        return self.state in {DeviceState.OPEN, DeviceState.READ_ONLY}

    async def open(self) -> None:
        """Waits for the first process to start, and opens the device in it.

        Raises the errors of `Device.open`, or Unavailable if the process does not start.
        """
        _ = await self._settled.wait()
        await self.reopen()

    async def reopen(self) -> None:
        await self.call_and_record_status(DeviceServer.open)

    async def check(self) -> None:
        with suppress(Unavailable):
            await self.call_and_record_status(DeviceServer.check)

    async def may_return(self) -> bool:
        """Returns whether the device is ready to be reopened. After a failed write or sync, it always returns False."""
        with suppress(DwError):
            return not self._poisoned and await self.call(DeviceServer.may_return)
        return False

    async def stats(self, *, recount: bool) -> DeviceStats | None:
        """Returns the device's statistics, or the last known ones if the process does not respond. Never raises."""
        with suppress(DwError, TimeoutError):
            async with asyncio.timeout(2 * STATS_SECONDS):
                for stats in await self.call(DeviceServer.stats, recount):
                    self._stats = stats
                    return stats
        return self._stats and replace(self._stats, state=self.state, reason=self.reason, hung=self.serves)

    async def close(self) -> None:
        self._supervisor.stop()
        _ = await asyncio.wait({self._running})

    async def call[*Ts, R](self, method: Callable[[Any, *Ts], Awaitable[R]], *arguments: *Ts) -> R:
        """Invokes a method of `DeviceServer` in the device process. Raises the method's errors, or Unavailable."""
        return await invoke(self._require_child().line, method, *arguments)

    async def call_and_record_status[*Ts](
        self, method: Callable[[Any, *Ts], Awaitable[Status]], *arguments: *Ts
    ) -> None:
        """Invokes a method of `DeviceServer` that returns the new status, and records that status."""
        child = self._require_child()
        self.record_status(child, await invoke(child.line, method, *arguments))

    def record_status(self, child: _Child, status: Status) -> None:
        child.status = status
        if status.poisoned:
            self._poisoned = status.reason

    def require_responsive(self) -> None:
        """Raises Unavailable while no process responds."""
        _ = self._require_child()

    def send_socket(self, connection: socket.socket, stream: NewStream) -> asyncio.Future[None]:
        """Sends a copy of the socket to the process. Raises Unavailable.

        Returns a future that completes when the process exits.
        """
        child = self._require_child()
        try:
            _ = socket.send_fds(child.streams, [to_json(stream)], [connection.fileno()])
        except OSError as error:
            raise self._unavailable_error(f"takes no connection: {error.strerror}") from error
        return child.gone

    @property
    def _is_responsive(self) -> bool:
        is_there = self._child is not None and not self._child.gone.done()
        return is_there and self._supervisor.state is GatewayWorkerState.SERVING

    def _require_child(self) -> _Child:
        if self._child is None or not self._is_responsive:
            raise self._unavailable_error(self._supervisor.last_end or "does not respond")
        return self._child

    def _unavailable_error(self, fate: str) -> Unavailable:
        return Unavailable("blocks.device_process", f"the process of device {hex_id(self.id)} {fate}")

    def _on_state_change(self) -> None:
        if self._supervisor.state is not GatewayWorkerState.STARTING:
            self._settled.set()
        if self._is_responsive and self._supervisor.replaced:
            self.setup.on_restart()

    def _forward_socket_to_other_device(self, streams: socket.socket) -> None:
        """Forwards a socket from this device's process to another device's process.

        The sending process opened the stream with a `LocalDialer`.
        """
        with suppress(OSError, Unavailable):  # the process sees its stream end
            device, descriptors, *_ = socket.recv_fds(streams, STREAM_BYTES_MAX, 1)
            for descriptor in descriptors:
                with socket.socket(fileno=descriptor) as connection:
                    self.setup.pass_local(DeviceId(int.from_bytes(device)), connection)

    @asynccontextmanager
    async def _start(self) -> AsyncIterator[_Child]:
        setup = self.setup
        async with AsyncExitStack() as stack:
            tasks = await stack.enter_async_context(Tasks("device process", log_if_bug))
            (heartbeats, its_heartbeats), (calls, its_calls) = (
                await open_socket_pair(stack),
                await open_socket_pair(stack),
            )
            pair = socket.socketpair(type=socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
            streams, its_streams = map(stack.enter_context, pair)
            config = replace(self._config, calls=its_calls.fileno(), streams=its_streams.fileno(), build=setup.build)
            await heartbeats.write(to_json(config))
            with its_heartbeats, its_calls, its_streams:
                process = spawn(stack, setup.module, setup.build, its_heartbeats.fileno(), config.calls, config.streams)
            _ = tasks.spawn(serve_ipc_calls(calls, setup.calls, setup.clock, tasks), name="calls")
            child = self._child = _Child(self, process, IpcClient(heartbeats, setup.clock, tasks))
            child.streams = streams
            asyncio.get_running_loop().add_reader(streams, self._forward_socket_to_other_device, streams)
            stack.callback(asyncio.get_running_loop().remove_reader, streams)
            stack.callback(child.metrics.close)
            stack.callback(increments.register_gatherer(self._supervisor.collect_report))
            yield child

"""Starts and supervises the shard processes, which are child processes that apply the Raft logs of metadata shards.

Each shard is assigned to the process with the fewest shards.
"""

import asyncio
import socket
import subprocess
import threading
from collections.abc import AsyncIterator, Sequence
from contextlib import AsyncExitStack, ExitStack, asynccontextmanager
from functools import partial
from queue import LifoQueue

from dwd.api.admin.gateway_workers import GatewayWorkerState
from dwd.api.config import Gateway
from dwd.base.clock import Clock
from dwd.base.json_form import to_json
from dwd.meta.store.delegating_machine import MachineProcess
from dwd.meta.store.meter import Meter
from dwd.node.interpreter import ProcessOptions
from dwd.node.processes.build import compute_build_id
from dwd.node.processes.calls import IpcClient, log_if_bug
from dwd.node.processes.child import EXIT_SECONDS, ChildProcess, open_socket_pair, spawn
from dwd.node.processes.methods import invoke
from dwd.node.processes.supervisor import ProcessKind, WorkerProcess
from dwd.node.shard_processes.connection import Connection
from dwd.node.shard_processes.process import Reporter, ShardProcessConfig
from dwd.runtime.observability import metrics
from dwd.runtime.observability.metrics import Audience
from dwd.runtime.observability.recent_lines import add_child_lines
from dwd.runtime.tasks import Tasks

CONNECTIONS = 4
"""How many requests a shard process handles at once.

Several are allowed so that one shard's checkpoint does not block the other shards.
"""
SILENCE_SECONDS = 4
"""The heartbeat timeout of a shard process.

It is shorter than a gateway worker's, because a hung process stalls its shards, and killing it aborts no request.
"""

_REPLACED = metrics.counter(
    "dwd.shards.processes.replaced",
    "Shard processes that exited or were terminated",
    "{process}",
    needed_by=Audience.ON_CALL,
)


class _Child(ChildProcess):
    """The daemon's handle on one shard process. Implements `MachineProcess`."""

    def __init__(
        self,
        process: subprocess.Popen[bytes],
        line: IpcClient,
        clock: Clock,
        meter: Meter,
        connections: list[Connection],
    ) -> None:
        super().__init__(process, line, clock, EXIT_SECONDS)
        self.machines: set[int] = set()
        self._meter = meter
        self._has_worked = False
        self._idle: LifoQueue[Connection] = LifoQueue(CONNECTIONS)
        for connection in connections:
            self._idle.put(connection)

    @property
    def has_exited(self) -> bool:
        return self._process.returncode is not None

    def is_resting(self) -> bool:
        return not self._has_worked and self._idle.full()

    async def heartbeat(self) -> None:
        self._has_worked, has_more = False, True
        while has_more:
            report = await invoke(self.line, Reporter.report)
            self._meter.merge(report.traffic)
            self._meter.add_losses(report.losses)
            add_child_lines(report.log, "shard", self.pid)
            self.leaving, has_more = report.leaving, report.has_more

    def call(self, request: Sequence[bytes]) -> list[bytes] | None:
        """Sends the request and blocks for the reply. On failure, kills the process and returns None."""
        connection = self._idle.get()
        try:
            connection.send(request)
            return connection.receive()
        except OSError, MemoryError:
            self._process.kill()
            _ = self._process.wait()
            connection.close()
            return None
        finally:
            self._has_worked = True
            self._idle.put(connection)

    def disconnect(self) -> None:
        """Kills the process, and closes each connection once no thread uses it. It blocks."""
        self._process.kill()
        for connection in [self._idle.get() for _ in range(CONNECTIONS)]:
            connection.close()
            self._idle.put(connection)


class ShardProcesses:
    """The pool of shard processes, which exist only inside `run_processes`. Their writes are counted in `meter`."""

    def __init__(
        self,
        count: int,
        options: ProcessOptions,
        limits: Gateway,
        clock: Clock,
        meter: Meter,
        module: Sequence[str] = (),
    ) -> None:
        self._module = module or ("dwd.node.shard_processes",)
        self._count, self._options, self._clock, self._meter = count, options, clock, meter
        self._limits = limits.model_copy(update={"worker_silence_seconds": SILENCE_SECONDS})
        self._supervisors: dict[int, WorkerProcess] = {}
        self._children: dict[int, _Child] = {}
        self._choices: list[_Child] = []
        self._lock = threading.Lock()

    def assign_process(self, machine: int) -> MachineProcess | None:
        """Assigns a state machine to the process with the fewest state machines, and returns that process.

        Returns None unless all processes are serving. Implements `ChooseProcess`, and may be called on any thread.
        """
        with self._lock:
            if not self._choices or any(child.has_exited for child in self._choices):
                return None
            child = min(self._choices, key=lambda child: len(child.machines))
            child.machines.add(machine)
            return child

    @asynccontextmanager
    async def run_processes(self) -> AsyncIterator[None]:
        """Runs the processes for the duration of the block, without waiting for them to start."""
        build = await asyncio.to_thread(compute_build_id)
        async with Tasks("shard processes", log_if_bug) as tasks:
            for number in range(1, self._count + 1):
                fields, start = {"shard_process": number}, partial(self._start, number, build)
                kind = ProcessKind(name="shard process", fields=fields, count_replacement=lambda: _REPLACED.add(1))
                self._supervisors[number] = WorkerProcess(
                    number, start, self._limits, self._update_choices, clock=self._clock, tasks=tasks, kind=kind
                )
            runs = [tasks.spawn(supervisor.run(), name="supervisor") for supervisor in self._supervisors.values()]
            try:
                yield
            finally:
                for supervisor in self._supervisors.values():
                    supervisor.stop()
                _ = await asyncio.wait(runs)

    def _update_choices(self) -> None:
        """Makes the processes available for shard assignment only once all of them are serving.

        Shards never move between processes, so a process that started late would get no shards.
        """
        is_complete = all(supervisor.state is GatewayWorkerState.SERVING for supervisor in self._supervisors.values())
        with self._lock:
            self._choices = list(self._children.values()) if is_complete else []

    @asynccontextmanager
    async def _start(self, number: int, build: str) -> AsyncIterator[_Child]:
        async with AsyncExitStack() as stack:
            tasks = await stack.enter_async_context(Tasks("shard process", log_if_bug))
            heartbeats, child_socket = await open_socket_pair(stack)
            connections, inherited = list[Connection](), list[int]()
            with child_socket, ExitStack() as child_ends:
                for _ in range(CONNECTIONS):
                    daemon_end, child_end = socket.socketpair()
                    inherited.append(child_ends.enter_context(child_end).fileno())
                    connections.append(Connection(daemon_end))
                    stack.callback(connections[-1].close)
                await heartbeats.write(to_json(ShardProcessConfig(options=self._options, connections=tuple(inherited))))
                process = spawn(stack, self._module, build, child_socket.fileno(), *inherited)
            line = IpcClient(heartbeats, self._clock, tasks)
            child = self._children[number] = _Child(process, line, self._clock, self._meter, connections)
            stack.push_async_callback(asyncio.to_thread, child.disconnect)
            yield child

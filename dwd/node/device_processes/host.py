"""Starts and manages one process per device, behind the same interface as `DeviceHost`.

The devices' background work runs in their processes, but the daemon triggers each step of it. `dwctl worker` can
therefore show, throttle and pause that work like any of the daemon's own.
"""

import asyncio
import socket
from collections.abc import Callable, Collection, Mapping, Sequence
from concurrent.futures import Executor
from contextlib import suppress
from pathlib import Path

from dwd.base.errors import Unavailable
from dwd.base.ids import DeviceId
from dwd.blocks.devices.bad_fragments import BadFragments
from dwd.blocks.devices.core.scrub_schedule import PERIOD_DAYS, ScrubLimits, ScrubState
from dwd.blocks.devices.device_facts import DeviceOptions
from dwd.blocks.devices.marker import Marker
from dwd.blocks.devices.purges import Purges
from dwd.blocks.devices.scrub_worker import ScrubWorker, compute_idle_sleep_seconds
from dwd.blocks.devices.volume_workers import SHORT_SECONDS, CompactionWorker, IndexWorker
from dwd.blocks.rpc.server import Context
from dwd.net.rpc.bulk.listener import BulkListener
from dwd.net.rpc.guard import certificate_of
from dwd.node.context import NodeContext
from dwd.node.device_processes.device import DeviceProcess, ProcessSetup
from dwd.node.device_processes.fragments import ProcessFragments, process_of
from dwd.node.device_processes.messages import NewStream, Pace, ProcessConfig, Report
from dwd.node.device_processes.server import DeviceServer, ShardServer
from dwd.node.interpreter import build_process_options
from dwd.node.processes.calls import log_if_bug
from dwd.node.processes.methods import make_method_handlers
from dwd.runtime.isolated_steps import IsolatedSteps
from dwd.runtime.tasks import Tasks
from dwd.runtime.worker import Progress, Worker


class ProcessHost:
    """Manages the device processes. `on_restart` is called when a new process waits to open its device."""

    def __init__(self, node_context: NodeContext, build: str) -> None:
        clock, self._tasks = node_context.clock, Tasks("device processes", log_if_bug)
        self.fragments = ProcessFragments(node_context.identity.node_id, clock, self._tasks)
        self.purges, self.findings = Purges(clock), BadFragments()
        self.scrub_days: Callable[[], float] = lambda: PERIOD_DAYS.default
        self.scrub_limits: Callable[[], ScrubLimits] = ScrubLimits
        self.on_restart: Callable[[], None] = lambda: None
        self._processes, self._options = self.fragments.processes, build_process_options(node_context.settings)
        self.scrub = _Scrub(self._processes, self._tasks, lambda: self._build_pace().scrub_days)
        self.upkeep: tuple[Worker, ...] = tuple(
            _Steps(worker.name, self._processes, self._tasks) for worker in (IndexWorker, CompactionWorker)
        )
        self.shard_server = ShardServer(self.purges, clock)
        self._setup = ProcessSetup(
            module=node_context.ports.device_module,
            build=build,
            limits=node_context.settings.gateway,
            clock=clock,
            tasks=self._tasks,
            calls=make_method_handlers(self.shard_server),
            pace=self._build_pace,
            on_report=self._handle_report,
            on_restart=self._notify_restart,
            pass_local=self.pass_local_socket,
        )

    async def open(self, path: Path, marker: Marker, options: DeviceOptions, _: Executor) -> DeviceProcess:
        """Starts a process that opens the device. Raises as `DeviceProcess.open`."""
        config = ProcessConfig(
            options=self._options,
            path=path,
            marker=marker,
            scratch=options.scratch,
            volume_bytes=options.volume_bytes,
            reserve_share=options.reserve_share,
            rotating=options.rotating,
        )
        process = DeviceProcess(config, self._setup)
        try:
            await process.open()
        except BaseException:
            await process.close()
            raise
        self._processes[process.id] = process
        return process

    async def close(self) -> None:
        _ = await asyncio.gather(*(process.close() for process in self._processes.values()))
        await self._tasks.close()

    def pass_local_socket(self, device: DeviceId, connection: socket.socket) -> None:
        """Passes a stream from another local process to the device's process. Raises Unavailable."""
        _ = process_of(self._processes, device).send_socket(connection, NewStream())

    async def pass_bulk_socket(self, device: DeviceId, bulk: BulkListener, context: Context) -> None:
        """Accepts another node's data connection (a bulk socket), and passes it to the device's process.

        The daemon keeps a copy of the socket, to shut it down when the gRPC call that requested it ends.
        """
        process = process_of(self._processes, device)
        process.require_responsive()  # a refusal after the ticket would look like a firewall
        async with bulk.accept_with_ticket(context) as connection:
            gone = process.send_socket(
                connection, NewStream(caller=certificate_of(context), credential=bulk.credential)
            )
            try:
                _ = await asyncio.wait({gone})
            finally:
                with suppress(OSError):
                    connection.shutdown(socket.SHUT_RDWR)
        raise Unavailable("blocks.device_process", "the process of the device has ended")

    def _build_pace(self) -> Pace:
        pacing = self.fragments.pacing
        return Pace(
            repair_ceiling=pacing.ceiling,
            repair_fixed=pacing.fixed,
            repair_floors=tuple(pacing.get_floors().items()),
            lag=pacing.lag(),
            scrub_days=self.scrub_days(),
            scrub_limits=self.scrub_limits(),
        )

    def _handle_report(self, process: DeviceProcess, report: Report) -> None:
        self.fragments.pacing.reported[process.id] = report.status.repair_rate
        for finding in report.findings:
            self.findings.enqueue(finding)
        if report.has_new_purge:
            self.purges.on_order()

    def _notify_restart(self) -> None:
        self.on_restart()


class _Steps:
    """A proxy worker that runs the background worker called `name` in each device process, one step at a time."""

    def __init__(self, name: str, processes: Mapping[DeviceId, DeviceProcess], tasks: Tasks) -> None:
        self.name, self._processes, self._steps = name, processes, IsolatedSteps[DeviceProcess](tasks)
        self._idle_seconds: dict[DeviceId, float] = {}

    @property
    def idle_seconds(self) -> float:
        rests = (self._idle_seconds.get(process.id, SHORT_SECONDS) for process in self._list_serving())
        return min(rests, default=SHORT_SECONDS)

    async def work(self) -> Progress:
        """Runs one step of this worker in each device process that is serving."""
        return await self._steps.run(self._list_serving(), self._run_step)

    async def _run_step(self, process: DeviceProcess) -> bool:
        progress = Progress.THROTTLED
        while progress is Progress.THROTTLED:  # the step is still under way there, and each call waits for it
            progress, self._idle_seconds[process.id] = await self._request_step(process)
        return progress is Progress.BUSY

    async def _request_step(self, process: DeviceProcess) -> tuple[Progress, float]:
        return await process.call(DeviceServer.work, self.name)

    def _list_serving(self) -> Sequence[DeviceProcess]:
        return [process for process in self._processes.values() if process.serves]


class _Scrub(_Steps):
    """Runs the scrub worker in each device process, and forwards scrub requests to those processes (`Scrubbing`)."""

    def __init__(
        self, processes: Mapping[DeviceId, DeviceProcess], tasks: Tasks, period_days: Callable[[], float]
    ) -> None:
        super().__init__(ScrubWorker.name, processes, tasks)
        self._orders = IsolatedSteps[DeviceProcess](tasks)
        self._period_days = period_days

    @property
    def period_days(self) -> float:
        return self._period_days()

    @property
    def quiet_seconds(self) -> float:
        return compute_idle_sleep_seconds(self.period_days)

    async def _request_step(self, process: DeviceProcess) -> tuple[Progress, float]:
        return await process.call(DeviceServer.scrub, process.setup.pace())

    def states(self) -> dict[DeviceId, tuple[ScrubState, float]]:
        """Returns the last reported scrub state of each device."""
        return {process.id: scrub for process in self._processes.values() if (scrub := process.status.scrub)}

    async def order(self, order: str, devices: Collection[DeviceId], *, full_speed: bool) -> None:
        """Requests a scrub of the devices. `order` is the id of the request."""
        ordered = [process for process in self._list_serving() if process.id in devices]
        _ = await self._orders.run(
            ordered, lambda process: process.call_and_record_status(DeviceServer.order_scrub, order, full_speed)
        )

    async def drop_order(self, order: str) -> None:
        """Withdraws the scrub request `order` from all serving devices. Its scrubs continue as background scrubs."""
        _ = await asyncio.gather(
            *(process.call_and_record_status(DeviceServer.drop_scrub_order, order) for process in self._list_serving())
        )

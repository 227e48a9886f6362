"""The daemon's handle on one gateway worker process."""

import select
import subprocess
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import AsyncExitStack, asynccontextmanager

from dwd.base.clock import Clock
from dwd.blocks.pins.messages import ASK_SECONDS, PinAnswer, PinQuery
from dwd.meta.codec import decode_value, encode_value
from dwd.node.gateway_workers.daemon.read_rounds import RoundServer
from dwd.node.gateway_workers.daemon.rpc_handler import WorkerRpcHandler
from dwd.node.gateway_workers.local_socket import open_local_socket
from dwd.node.gateway_workers.messages import DaemonState, WorkerConfig, WorkerReport
from dwd.node.processes.calls import STALL_SECONDS, IpcCall, IpcClient, Verb, log_if_bug, serve_ipc_calls
from dwd.node.processes.child import ChildProcess, open_socket_pair, spawn
from dwd.runtime.observability import recent_lines, watched_requests
from dwd.runtime.observability.busiest import BUCKETS
from dwd.runtime.observability.increments import IncrementMerger
from dwd.runtime.tasks import Tasks

HEARTBEATS_IN_A_ROW_MAX = 32


class Child(ChildProcess):
    def __init__(
        self,
        process: subprocess.Popen[bytes],
        line: IpcClient,
        handler: WorkerRpcHandler,
        metrics: IncrementMerger,
        clock: Clock,
        *,
        drain_seconds: float,
        sockets: Sequence[int] = (),
    ) -> None:
        super().__init__(process, line=line, clock=clock, drain_seconds=drain_seconds)
        self._handler, self._metrics = handler, metrics
        self._sent_state: DaemonState | None = None
        self._is_idle = self._is_woken = False
        self._backlog = select.poll()
        for descriptor in sockets:
            self._backlog.register(descriptor, select.POLLIN)

    def is_resting(self) -> bool:
        """Returns whether the worker is idle.

        An idle worker normally tells the daemon when it gets a request, but a hung worker cannot. So the daemon also
        checks for connections that wait to be accepted. If there is one, the worker is not idle.
        """
        return (
            self._is_idle and not (self._is_woken or self._backlog.poll(0)) and self._handler.news() == self._sent_state
        )

    async def wake(self, _call: IpcCall) -> bytes:
        self._is_woken = True
        return b""

    async def ask_pins(self, query: PinQuery) -> PinAnswer:
        """Asks the worker which blocks its downloads still need.

        A worker that has not started, or has exited, needs none. Raises DwError if the worker does not respond.
        """
        if self._sent_state is None or self.line.over.done():
            return PinAnswer()
        deadline = self._clock.monotonic() + ASK_SECONDS
        return decode_value(PinAnswer, await self.line.call(Verb.PINS, 0, encode_value(query), deadline=deadline))

    async def heartbeat(self) -> None:
        for _ in range(HEARTBEATS_IN_A_ROW_MAX):
            state, self._is_idle, self._is_woken = self._handler.news(), False, False
            payload, self._sent_state = b"" if state == self._sent_state else state.encode(), state
            answer = await self.line.call(Verb.PULSE, 0, payload, deadline=self._clock.monotonic() + STALL_SECONDS)
            report = WorkerReport.model_validate_json(answer)
            self._metrics.merge_increments(report.metrics)
            recent_lines.add_child_lines(report.log, "gateway", self.pid)
            watched_requests.add_worker_requests(report.traced)
            BUCKETS.rerank_if_due(self._clock.monotonic())
            self._handler.apply_report(report)
            self.active, self.leaving = report.active, report.leaving
            if not report.more:
                self._is_idle = report.is_idle
                return


@asynccontextmanager
async def start_child(
    build: str,
    config_for: Callable[[int, int], WorkerConfig],
    handler: WorkerRpcHandler,
    clock: Clock,
    rounds: RoundServer | None = None,
) -> AsyncIterator[Child]:
    """Starts a worker, and kills it when the context exits. Raises OSError.

    `config_for` builds the worker's configuration from two file descriptors. The first carries the worker's calls to
    the daemon, and the second opens streams to this node's devices.
    """
    async with AsyncExitStack() as stack:
        tasks = await stack.enter_async_context(Tasks("gateway worker", log_if_bug))
        (heartbeats, its_heartbeats), (calls, its_calls) = await open_socket_pair(stack), await open_socket_pair(stack)
        hatch = stack.enter_context(open_local_socket(handler.fragments, tasks, handler.pass_local))
        reads, its_reads = await open_socket_pair(stack)
        config = config_for(its_calls.fileno(), hatch.fileno()).model_copy(update={"rounds": its_reads.fileno()})
        await heartbeats.write(config.encode())
        with its_heartbeats, its_calls, its_reads:
            inherited = (its_heartbeats.fileno(), config.line, config.hatch, config.board, *config.sockets)
            process = spawn(stack, ["dwd.node.gateway_workers"], build, *inherited, config.rounds)
        metrics = IncrementMerger(gateway_worker=config.number)
        stack.callback(metrics.close)
        _ = tasks.spawn((rounds or RoundServer(handler.run_read_index, clock, tasks)).serve(reads), name="reads")
        child = Child(
            process,
            IpcClient(heartbeats, clock, tasks),
            handler,
            metrics,
            clock,
            drain_seconds=config.settings.stop.drain_seconds,
            sockets=config.sockets,
        )
        handlers = {**handler.handlers(tasks), Verb.WAKE: child.wake}
        _ = tasks.spawn(serve_ipc_calls(calls, handlers, clock, tasks), name="calls")
        handler.pins.workers.add(child.ask_pins)
        stack.callback(handler.pins.workers.discard, child.ask_pins)
        yield child

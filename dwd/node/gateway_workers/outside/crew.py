"""Manages a node's gateway workers and their listening sockets.

Invariant: the daemon keeps every listening socket open, and accepts on those whose worker is not serving. So a worker
that dies loses only its own connections, and a node whose workers cannot start still serves S3.
"""

from __future__ import annotations

import asyncio
import socket
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from functools import partial

from dwd.admin.gateway_workers import GatewayWorker, GatewayWorkerState
from dwd.audit.core.backlog import worker_crash_note
from dwd.base.ids import CONTROL_GROUP
from dwd.gateway.server import S3Server
from dwd.meta.core.control.state import Part
from dwd.node.essentials import Essentials
from dwd.node.gateway_workers.board import Board
from dwd.node.gateway_workers.build import build_on_disk
from dwd.node.gateway_workers.calls import log_defect
from dwd.node.gateway_workers.messages import Orders
from dwd.node.gateway_workers.outside.child import started
from dwd.node.gateway_workers.outside.desk import Desk
from dwd.node.gateway_workers.outside.seat import Seat
from dwd.node.metadata import Metadata
from dwd.observability import increments
from dwd.rpc.bulk.tickets import BulkMode
from dwd.runtime.tasks import Tasks


class Crew:
    """Has no workers outside of `serving`."""

    def __init__(self, essentials: Essentials, metadata: Metadata) -> None:
        self._essentials, self._metadata = essentials, metadata
        self._seats: dict[Seat, list[socket.socket]] = {}

    def status(self) -> list[GatewayWorker]:
        return [seat.status() for seat in self._seats]

    def why_not_started(self) -> str:
        """Returns a reason until each worker has served or failed once."""
        starting = any(seat.state is GatewayWorkerState.STARTING and not seat.replaced for seat in self._seats)
        return "gateway workers are starting" if starting or not self._seats else ""

    @asynccontextmanager
    async def serving(self, server: S3Server, sockets: list[socket.socket], desk: Desk) -> AsyncIterator[None]:
        """Starts the server and the workers, and drains the workers at the end. Each has one copy of the sockets."""
        essentials, limits = self._essentials, self._essentials.settings.gateway
        listener, stopping = server.start_on(sockets), False

        def changed() -> None:
            if not stopping:
                for seat, own in self._seats.items():
                    (listener.give_back if seat.state is GatewayWorkerState.SERVING else listener.take)(own)
                server.keeps_connections = any(seat.state is not GatewayWorkerState.SERVING for seat in self._seats)

        async with AsyncExitStack() as stack:
            board, build = self._board(stack), await asyncio.to_thread(build_on_disk)
            pulses = await stack.enter_async_context(Tasks("pulses", log_defect))
            tasks = await stack.enter_async_context(Tasks("seats", lambda _name, error: essentials.on_fatal(error)))
            for number in range(1, limits.workers + 1):
                own = sockets[number - 1 :: limits.workers]
                start = partial(started, build, partial(self._orders, number, own, board), desk, essentials.clock)
                seat = Seat(number, start, limits, changed, clock=essentials.clock, tasks=pulses)
                self._seats[seat], seat.on_crash = own, self._note_crash
                stack.callback(self._metadata.client.view.watch(seat.wake, frozenset({Part.TOPOLOGY})))
                stack.callback(desk.watch_routes(seat.wake))
                stack.callback(increments.before_export(seat.gather))
            runs = [tasks.spawn(seat.run(), name="seat") for seat in self._seats]
            try:
                yield
            finally:
                stopping = True
                listener.give_back(sockets)
                for seat, own in self._seats.items():
                    seat.stop()
                    while own:
                        own.pop().close()
                _ = await asyncio.wait(runs)

    def _note_crash(self, number: int) -> None:
        self._metadata.trail.note(worker_crash_note(self._essentials.clock.unix_ms(), number))

    def _board(self, stack: AsyncExitStack) -> Board:
        board, databases = Board(), self._metadata.databases
        stack.callback(board.close)

        def post(parts: frozenset[Part]) -> None:
            board.post(parts, databases.live_number(CONTROL_GROUP))

        databases.on_changed(post)
        post(frozenset(Part))
        return board

    def _orders(self, number: int, sockets: list[socket.socket], board: Board, line: int, hatch: int) -> Orders:
        return Orders(
            number=number,
            settings=self._essentials.settings,
            connections=self._essentials.descriptors.s3,
            # A worker knows the daemon's ways to gRPC ports only, and must not dial past a detour.
            bulk=BulkMode.OFF if self._essentials.ports.detour else self._essentials.settings.rpc.bulk,
            line=line,
            hatch=hatch,
            board=board.descriptor,
            sockets=tuple(one.fileno() for one in sockets),
        )

"""The supervision of one gateway worker."""

import asyncio
import socket
from contextlib import nullcontext
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest

from dwd.api.admin.gateway_workers import GatewayWorkerState
from dwd.api.config import Gateway
from dwd.node.gateway_workers.daemon.child import Child
from dwd.node.gateway_workers.messages import WorkerReport
from dwd.node.processes import supervisor as seats
from dwd.node.processes.calls import log_if_bug
from dwd.runtime.clock import SystemClock
from dwd.runtime.observability.recent_lines import NewLines
from dwd.runtime.tasks import Tasks


async def test_stop_does_not_wait_out_the_patience_for_a_silent_worker(monkeypatch: pytest.MonkeyPatch) -> None:
    async def heartbeat() -> None:
        if seat.state is not GatewayWorkerState.STARTING:
            seat.stop()
            await asyncio.Event().wait()

    monkeypatch.setattr(seats, "HEARTBEAT_SECONDS", 0.001)
    child: Any = SimpleNamespace(heartbeat=heartbeat, gone=asyncio.Future(), leaving=False, pid=0, is_resting=bool)
    patient = Gateway().model_copy(update={"worker_silence_seconds": 10**9})
    async with Tasks("pulses", log_if_bug) as tasks, asyncio.timeout(60):
        seat: seats.WorkerProcess = seats.WorkerProcess(
            1, lambda: nullcontext(child), patient, lambda: None, clock=SystemClock(), tasks=tasks
        )
        crashed: list[int] = []
        seat.on_crash = crashed.append
        await seat.run()
    assert crashed == [1]


@pytest.mark.parametrize("cause", ["request", "news", "connection"])
async def test_idle_worker_rests_until_it_is_needed(cause: str, monkeypatch: pytest.MonkeyPatch) -> None:
    report = Mock(log=NewLines(), traced=(), more=False, is_idle=True)
    monkeypatch.setattr(WorkerReport, "model_validate_json", lambda _: report)
    handler = Mock()
    with socket.create_server(("127.0.0.1", 0)) as listener, socket.socket() as client:
        child = Child(Mock(), AsyncMock(), handler, Mock(), SystemClock(), drain_seconds=1, sockets=[listener.fileno()])
        await child.heartbeat()
        assert child.is_resting()
        if cause == "request":
            await child.wake(Mock())
        elif cause == "news":
            handler.news = Mock()
        else:
            client.connect(listener.getsockname())
        assert not child.is_resting()

"""The supervision of one gateway worker."""

from __future__ import annotations

import asyncio
from contextlib import nullcontext
from types import SimpleNamespace
from typing import Any

import pytest

from dwd.api.admin.gateway_workers import GatewayWorkerState
from dwd.api.config import Gateway
from dwd.node.processes import supervisor as seats
from dwd.node.processes.calls import log_defect
from dwd.runtime.clock import SystemClock
from dwd.runtime.tasks import Tasks


async def test_stop_does_not_wait_out_the_patience_for_a_silent_worker(monkeypatch: pytest.MonkeyPatch) -> None:
    async def heartbeat() -> None:
        if seat.state is not GatewayWorkerState.STARTING:
            seat.stop()
            await asyncio.Event().wait()

    monkeypatch.setattr(seats, "HEARTBEAT_SECONDS", 0.001)
    child: Any = SimpleNamespace(heartbeat=heartbeat, gone=asyncio.Future(), leaving=False, pid=0)
    patient = Gateway().model_copy(update={"worker_silence_seconds": 10**9})
    async with Tasks("pulses", log_defect) as tasks, asyncio.timeout(60):
        seat: seats.WorkerProcess = seats.WorkerProcess(
            1, lambda: nullcontext(child), patient, lambda: None, clock=SystemClock(), tasks=tasks
        )
        crashed: list[int] = []
        seat.on_crash = crashed.append
        await seat.run()
    assert crashed == [1]

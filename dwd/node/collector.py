"""Connects a process to the OpenTelemetry collector that its settings name."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import TYPE_CHECKING

from dwd.base.clock import Clock
from dwd.meta.view import ControlView
from dwd.node.config.settings import Settings
from dwd.runtime.observability import increments, sampling
from dwd.runtime.turns import run_in_steps
from dwd.runtime.worker import Progress

if TYPE_CHECKING:
    from dwd.runtime.observability.otlp.sender import Sender


@asynccontextmanager
async def export_traces(settings: Settings, view: ControlView) -> AsyncIterator[Sender | None]:
    """Exports request traces while the context is open. Yields None if no collector is configured."""
    telemetry = settings.telemetry
    if not telemetry.otlp_endpoint:
        yield None
        return
    from dwd.runtime.observability.otlp.sender import Sender  # noqa: PLC0415 - most daemons do not pay for the SDK

    sender = Sender(telemetry.otlp_endpoint, node=settings.node.name)

    def send(trace: sampling.Kept) -> bool:
        topology = view.topology_or_none()
        return sender.send_trace(trace, {row.node: row.name for row in topology.nodes} if topology else {})

    sampling.install_sampler(
        sampling.Sampler(send, slow_seconds=telemetry.trace_slow_seconds, share=telemetry.trace_share)
    )
    try:
        yield sender
    finally:
        sampling.install_sampler(None)
        await asyncio.to_thread(sender.close)


class MetricsPush:
    """The worker that hands this node's metrics to the collector."""

    name = "metrics.push"

    def __init__(self, sender: Sender, settings: Settings, clock: Clock) -> None:
        self.idle_seconds = float(settings.telemetry.otlp_metrics_seconds)
        self._sender, self._node, self._clock = sender, settings.node.name, clock
        self._began_ms = clock.unix_ms()

    async def work(self) -> Progress:
        """Collects this node's metrics and sends them to the collector."""
        from dwd.runtime.observability.otlp.points import Period, collect  # noqa: PLC0415 - as above

        await increments.gather_process_metrics()
        period = Period(began_ns=self._began_ms * 1_000_000, now_ns=self._clock.unix_ms() * 1_000_000)
        self._sender.send_metrics(await run_in_steps(collect(self._node, period)))
        return Progress.IDLE

"""Exports telemetry on a separate thread, so that a hung collector delays no request.

Invariant: at most QUEUE_BYTES_MAX of traces and one snapshot of the metrics are queued. Unsendable data is dropped.

A collector may reject some data in a call that succeeds, so the exporters check its response.
Source: opentelemetry-proto, `ExportTracePartialSuccess` and `ExportMetricsPartialSuccess`.
Hazard: the OpenTelemetry SDK does not expose that response, so the exporters override a private SDK method. A
test fails if a new SDK version removes that method.
"""

import logging
from collections.abc import Callable, Mapping
from threading import Condition, Thread
from typing import Any

import structlog
from opentelemetry.exporter.otlp.proto.grpc.metric_exporter import OTLPMetricExporter
from opentelemetry.exporter.otlp.proto.grpc.trace_exporter import OTLPSpanExporter
from opentelemetry.sdk.metrics.export import MetricExportResult, MetricsData
from opentelemetry.sdk.trace.export import SpanExportResult

from dwd.base.units import KIB, MIB
from dwd.runtime.observability.otlp.spans import decode_spans
from dwd.runtime.observability.sampling import EXPORTS, Kept

QUEUE_BYTES_MAX = 2 * MIB
BATCH_BYTES = 64 * KIB
"""The size at which no more traces are added to an export batch. The last trace may exceed it."""
EXPORT_SECONDS = 5.0
"""The timeout of one export, including its retries."""
CLOSE_SECONDS = 2.0

_log = structlog.get_logger("dwd.observability")


class Rejected(Exception):
    """The collector dropped some or all of an export."""


class SpanExporter(OTLPSpanExporter):
    """An exporter that raises Rejected if the collector drops spans."""

    def _initialize_channel_and_stub(self) -> None:
        """Creates the gRPC stub, and makes its exports raise Rejected if the collector rejects any span."""
        super()._initialize_channel_and_stub()  # type: ignore[no-untyped-call]
        _install_rejection_check(self._client, "rejected_spans")


class MetricExporter(OTLPMetricExporter):
    """An exporter that raises Rejected if the collector drops data points."""

    def _initialize_channel_and_stub(self) -> None:
        """Creates the gRPC stub, and makes its exports raise Rejected if the collector rejects any data point."""
        super()._initialize_channel_and_stub()  # type: ignore[no-untyped-call]
        _install_rejection_check(self._client, "rejected_data_points")


class Sender:
    """Queues and exports the telemetry of the node named `node`. `endpoint` is "http://host:4317", or https for TLS."""

    def __init__(self, endpoint: str, *, node: str) -> None:
        # The exporters log every attempt, with the endpoint, which may hold a password.
        logging.getLogger("opentelemetry.exporter.otlp").setLevel(logging.CRITICAL)
        insecure = endpoint.startswith("http://")
        self._spans = SpanExporter(endpoint=endpoint, insecure=insecure, timeout=EXPORT_SECONDS)
        self._points = MetricExporter(endpoint=endpoint, insecure=insecure, timeout=EXPORT_SECONDS)
        self._node = node
        self._names: Mapping[int, str] = {}
        self._changed = Condition()
        self._traces: list[Kept] = []
        self._queued_bytes = 0
        self._metrics: MetricsData | None = None
        self._closing = False
        self._failing: set[str] = set()
        self._thread = Thread(target=self._run, name="dwd-otlp", daemon=True)
        self._thread.start()

    def send_trace(self, kept: Kept, names: Mapping[int, str]) -> bool:
        """Queues the trace, or returns False if the queue is full. `names` maps node IDs to their current names."""
        with self._changed:
            if self._queued_bytes + len(kept.encoded) > QUEUE_BYTES_MAX:
                return False
            self._names = names
            self._traces.append(kept)
            self._queued_bytes += len(kept.encoded)
            self._changed.notify()
        return True

    def send_metrics(self, reading: MetricsData) -> None:
        """Queues the metrics, replacing any unsent ones. Counters are cumulative, so nothing is lost."""
        with self._changed:
            self._metrics = reading
            self._changed.notify()

    def close(self) -> None:
        """Flushes the queue, blocking for at most CLOSE_SECONDS."""
        with self._changed:
            self._closing = True
            self._changed.notify()
        self._thread.join(CLOSE_SECONDS)
        self._spans.shutdown()
        self._points.shutdown()

    def _run(self) -> None:
        while self._send_next():
            pass

    def _send_next(self) -> bool:
        """Waits for queued telemetry and exports one batch. Returns False once the sender is closed and drained."""
        with self._changed:
            self._changed.wait_for(lambda: self._traces or self._metrics or self._closing)
            batch, size = [], 0
            while self._traces and size < BATCH_BYTES:
                batch.append(self._traces.pop(0))
                size += len(batch[-1].encoded)
            self._queued_bytes -= size
            reading, self._metrics = self._metrics, None
        if batch:
            self._export("traces", lambda: self._export_traces(batch))
        if reading is not None:
            self._export("metrics", lambda: self._points.export(reading) is MetricExportResult.SUCCESS)
        return bool(batch) or reading is not None

    def _export_traces(self, batch: list[Kept]) -> bool:
        spans = [span for trace in batch for span in decode_spans(trace, self._node, self._names)]
        return self._spans.export(spans) is SpanExportResult.SUCCESS

    def _export(self, signal: str, export: Callable[[], bool]) -> None:
        """Runs an export. Logs only the first of consecutive failures, and the recovery."""
        try:
            accepted = export()
        except Rejected:
            accepted = False
        except Exception:  # noqa: BLE001 - one batch that cannot be encoded must not end all exports
            _log.exception("cannot encode telemetry", signal=signal)
            accepted = False
        EXPORTS.add(signal=signal, outcome="sent" if accepted else "failed")
        if accepted and signal in self._failing:
            self._failing.remove(signal)
            _log.info("the collector accepts telemetry again", signal=signal)
        elif not accepted and signal not in self._failing:
            self._failing.add(signal)
            _log.warning("cannot send telemetry to the collector", signal=signal, hint="see [telemetry] otlp_endpoint")


def _install_rejection_check(stub: Any, count_field: str) -> None:
    export = stub.Export

    def export_and_check(**arguments: Any) -> Any:
        answer = export(**arguments)
        if getattr(answer.partial_success, count_field):
            raise Rejected
        return answer

    stub.Export = export_and_check

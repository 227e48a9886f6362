"""OpenTelemetry's exporters, made to read the answer: a collector may reject data in a call that succeeds.

Source: opentelemetry-proto, `ExportTracePartialSuccess` and `ExportMetricsPartialSuccess`.
Hazard: the library offers no public way to the answer, so a private method is overridden. A test fails if it goes.
"""

from __future__ import annotations

from typing import Any

from opentelemetry.exporter.otlp.proto.grpc.metric_exporter import OTLPMetricExporter
from opentelemetry.exporter.otlp.proto.grpc.trace_exporter import OTLPSpanExporter


class Rejected(Exception):
    """The collector dropped some or all of an export."""


class SpanExporter(OTLPSpanExporter):
    """`export` raises Rejected."""

    def _initialize_channel_and_stub(self) -> None:
        super()._initialize_channel_and_stub()  # type: ignore[no-untyped-call]
        _check_answers(self._client, "rejected_spans")


class MetricExporter(OTLPMetricExporter):
    """`export` raises Rejected."""

    def _initialize_channel_and_stub(self) -> None:
        super()._initialize_channel_and_stub()  # type: ignore[no-untyped-call]
        _check_answers(self._client, "rejected_data_points")


def _check_answers(stub: Any, count_field: str) -> None:
    export = stub.Export

    def checked(**arguments: Any) -> Any:
        answer = export(**arguments)
        if getattr(answer.partial_success, count_field):
            raise Rejected
        return answer

    stub.Export = checked

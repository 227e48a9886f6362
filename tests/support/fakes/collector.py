"""An OpenTelemetry collector on loopback that keeps what it is sent.

Source: opentelemetry-proto, collector/trace/v1/trace_service.proto: `Export`, and `partial_success` in its answer.
"""

from collections.abc import Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass, field
from threading import Event
from typing import Any

import grpc
from opentelemetry.proto.collector.metrics.v1 import metrics_service_pb2 as metrics_pb
from opentelemetry.proto.collector.trace.v1 import trace_service_pb2 as trace_pb


@dataclass(frozen=True, slots=True, kw_only=True)
class Seen:
    """A span. `path` holds the names from the root down to it."""

    node: str
    path: tuple[str, ...]
    attributes: dict[str, str | int]
    error: str
    start_ns: int
    end_ns: int


@dataclass(slots=True)
class Collector:
    """While `answers` is cleared it takes traces and says nothing."""

    endpoint: str = ""
    spans: list[tuple[str, Any]] = field(default_factory=list)
    metrics: dict[tuple[str, str], Any] = field(default_factory=dict)
    """The newest of each node and name."""
    rejected: int = 0
    """Its answers say that it dropped so many spans or points."""
    answers: Event = field(default_factory=Event)

    def trace(self, request_id: str) -> list[Seen]:
        """Returns the spans of a request; none if its trace has not come."""
        wanted = int(request_id, 16).to_bytes(16)
        found = {span.span_id: (node, span) for node, span in list(self.spans) if span.trace_id == wanted}

        def path(span: Any) -> tuple[str, ...]:
            return (*(path(found[span.parent_span_id][1]) if span.parent_span_id else ()), span.name)

        return [
            Seen(
                node=node,
                path=path(span),
                attributes=_plain(span.attributes),
                error=span.status.message,
                start_ns=span.start_time_unix_nano,
                end_ns=span.end_time_unix_nano,
            )
            for node, span in found.values()
        ]

    def take_traces(self, request: bytes, _context: object) -> bytes:
        groups = trace_pb.ExportTraceServiceRequest.FromString(request).resource_spans
        self.answers.wait()
        self.spans += [(_node(one), span) for one in groups for scope in one.scope_spans for span in scope.spans]
        return trace_pb.ExportTraceServiceResponse(
            partial_success={"rejected_spans": self.rejected}
        ).SerializeToString()

    def take_metrics(self, request: bytes, _context: object) -> bytes:
        for one in metrics_pb.ExportMetricsServiceRequest.FromString(request).resource_metrics:
            self.metrics |= {(_node(one), found.name): found for scope in one.scope_metrics for found in scope.metrics}
        partial = {"rejected_data_points": self.rejected}
        return metrics_pb.ExportMetricsServiceResponse(partial_success=partial).SerializeToString()


@contextmanager
def collecting() -> Iterator[Collector]:
    collector = Collector()
    collector.answers.set()
    services = {"trace.v1.TraceService": collector.take_traces, "metrics.v1.MetricsService": collector.take_metrics}
    handlers = [
        grpc.method_handlers_generic_handler(
            f"opentelemetry.proto.collector.{name}", {"Export": grpc.unary_unary_rpc_method_handler(take)}
        )
        for name, take in services.items()
    ]
    with ThreadPoolExecutor(8) as threads:
        server = grpc.server(threads, handlers)
        collector.endpoint = f"http://127.0.0.1:{server.add_insecure_port('127.0.0.1:0')}"
        server.start()
        try:
            yield collector
        finally:
            collector.answers.set()
            server.stop(None).wait()


def _node(group: Any) -> str:
    return str(_plain(group.resource.attributes)["service.instance.id"])


def _plain(attributes: Iterable[Any]) -> dict[str, str | int]:
    return {one.key: getattr(one.value, one.value.WhichOneof("value")) for one in attributes}

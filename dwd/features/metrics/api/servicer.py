"""The Metrics service: messages in, messages out."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import grpc

from dwd.base.clock import Clock
from dwd.base.errors import InvalidArgument
from dwd.base.work import Work
from dwd.features.metrics import catalogue
from dwd.features.metrics.api.cluster import ClusterHistory
from dwd.features.metrics.api.messages import query_message, query_of, require_modest, span_of
from dwd.features.metrics.evaluation import VALUES_A_PIECE, too_large
from dwd.features.metrics.promql import duration, promql
from dwd.pb.admin.v1 import metrics_pb2 as pb
from dwd.pb.admin.v1 import metrics_pb2_grpc
from dwd.runtime.observability import metrics
from dwd.runtime.observability.prometheus_names import prometheus_name
from dwd.runtime.observability.query import Answer, Query, Span
from dwd.runtime.turns import in_turns

Context = grpc.aio.ServicerContext[Any, Any]
NOW_SECONDS = 3.0
"""How long the nodes are waited for when a single point is asked for."""
SPAN_SECONDS = 8.0
POINTS_A_REPLY_MAX = 100_000


class MetricsServicer(metrics_pb2_grpc.MetricsServicer):
    """One a node."""

    def __init__(self, history: ClusterHistory, clock: Clock) -> None:
        self._history = history
        self._clock = clock

    async def ListMetrics(self, request: pb.ListMetricsRequest, context: Context) -> pb.ListMetricsReply:
        wanted = request.containing.casefold()
        return pb.ListMetricsReply(
            metrics=[
                pb.MetricInfo(
                    name=one.name,
                    kind=catalogue.kind(one),
                    unit=one.unit,
                    description=one.description,
                    labels=one.labels,
                    prometheus_name=prometheus_name(one),
                )
                for one in metrics.instruments()
                if wanted in one.name or wanted in one.description.casefold()
            ]
        )

    async def QueryMetrics(self, request: pb.QueryMetricsRequest, context: Context) -> pb.QueryMetricsReply:
        if not request.queries:
            raise InvalidArgument("metrics.query", "no query was given", hint="name a metric in `queries`")
        require_modest(request)
        queries, span = tuple(map(_checked, request.queries)), span_of(request)
        seconds = SPAN_SECONDS if span.points > 1 else NOW_SECONDS
        answer = await self._history.ask(queries, span, self._clock.monotonic() + seconds)
        return await in_turns(_reply(queries, span, answer))

    async def TellMetrics(self, request: pb.TellMetricsRequest, context: Context) -> pb.TellMetricsReply:
        seconds = min(context.time_remaining() or SPAN_SECONDS, SPAN_SECONDS)
        return await self._history.tell(request, self._clock.monotonic() + seconds)


def _checked(message: pb.MetricQuery) -> Query:
    """Fills in the defaults, and refuses what the metric cannot answer. Raises InvalidArgument and NotFound."""
    instrument = catalogue.declared(query_of(message).metric)
    query = replace(query_of(message, catalogue.reads(instrument)[0]), metric=instrument.name)
    catalogue.require_answerable(query, instrument)
    return query


def _reply(queries: tuple[Query, ...], span: Span, answer: Answer) -> Work[pb.QueryMetricsReply]:
    times = answer.times_ms
    reply = pb.QueryMetricsReply(
        start_unix_ms=times[0], end_unix_ms=times[-1], step_seconds=span.step, unreachable=answer.unreachable
    )
    points = 0
    for query, found in zip(queries, answer.results, strict=True):
        result = reply.results.add(
            query=query_message(query),
            unit=catalogue.unit_of(catalogue.declared(query.metric), query.read),
            promql=promql(query, window=duration(span.step)),
        )
        for series in found:
            told = result.series.add(labels=series.labels)
            for at, value in zip(times, series.values, strict=True):
                if value is not None:
                    told.points.add(unix_ms=at, value=value)
            if (points := points + len(times)) > POINTS_A_REPLY_MAX:
                raise too_large(query)
            if points % VALUES_A_PIECE < len(times):
                yield
    return reply

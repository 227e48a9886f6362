"""Lists metrics and answers the queries of operators."""

from dataclasses import replace

from dwd.base.clock import Clock
from dwd.base.errors import InvalidArgument
from dwd.base.work import Work
from dwd.features.metrics import catalogue
from dwd.features.metrics.api.cluster import (
    SPAN_SECONDS,
    ClusterHistory,
    check_request_limits,
    query_message,
    query_of,
    span_of,
)
from dwd.features.metrics.evaluation import VALUES_A_PIECE, result_too_large_error
from dwd.features.metrics.promql import format_promql_duration, to_promql
from dwd.pb.admin.v1 import metrics_pb2 as pb
from dwd.runtime.observability.prometheus_names import prometheus_name
from dwd.runtime.observability.query import Answer, Query, Span
from dwd.runtime.turns import run_in_steps

NOW_SECONDS = 3.0
"""How long a query for a single point waits for the nodes."""
POINTS_A_REPLY_MAX = 100_000


def list_metrics(request: pb.ListMetricsRequest) -> pb.ListMetricsReply:
    wanted = request.containing.casefold()
    return pb.ListMetricsReply(
        metrics=[
            pb.MetricInfo(
                name=metric.name,
                kind=catalogue.kind(metric),
                unit=metric.unit,
                description=metric.description,
                labels=metric.labels,
                prometheus_name=prometheus_name(metric),
            )
            for metric in catalogue.instruments().values()
            if wanted in metric.name or wanted in metric.description.casefold()
        ]
    )


async def query_metrics(history: ClusterHistory, clock: Clock, request: pb.QueryMetricsRequest) -> pb.QueryMetricsReply:
    if not request.queries:
        raise InvalidArgument("metrics.query", "no query specified", hint="specify a metric in `queries`")
    check_request_limits(request)
    queries, span = tuple(map(_parse_and_check_query, request.queries)), span_of(request)
    seconds = SPAN_SECONDS if span.point_count > 1 else NOW_SECONDS
    answer = await history.ask(queries, span, clock.monotonic() + seconds)
    return await run_in_steps(_build_reply(queries, span, answer))


def _parse_and_check_query(message: pb.MetricQuery) -> Query:
    """Parses a query, fills in its defaults, and checks that the metric supports it.

    Raises InvalidArgument and NotFound.
    """
    instrument = catalogue.find_metric(query_of(message).metric)
    query = replace(query_of(message, catalogue.supported_reads(instrument)[0]), metric=instrument.name)
    catalogue.require_supported_query(query, instrument)
    return query


def _build_reply(queries: tuple[Query, ...], span: Span, answer: Answer) -> Work[pb.QueryMetricsReply]:
    times = answer.times_ms
    reply = pb.QueryMetricsReply(
        start_unix_ms=times[0], end_unix_ms=times[-1], step_seconds=span.step, unreachable=answer.unreachable
    )
    points = 0
    for query, all_series in zip(queries, answer.results, strict=True):
        result = reply.results.add(
            query=query_message(query),
            unit=catalogue.unit_of(catalogue.find_metric(query.metric), query.read),
            promql=to_promql(query, window=format_promql_duration(span.step)),
        )
        for series in all_series:
            message = result.series.add(labels=series.labels)
            for unix_ms, value in zip(times, series.values, strict=True):
                if value is not None:
                    message.points.add(unix_ms=unix_ms, value=value)
            if (points := points + len(times)) > POINTS_A_REPLY_MAX:
                raise result_too_large_error(query)
            if points % VALUES_A_PIECE < len(times):
                yield
    return reply

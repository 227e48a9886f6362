"""Queries and partial answers as messages, and back."""

from __future__ import annotations

from collections.abc import Sequence
from enum import StrEnum
from typing import TypeVar

from dwd.base.errors import Corrupt, InvalidArgument
from dwd.features.metrics.codec import column_bytes, column_of
from dwd.features.metrics.evaluation import Partial
from dwd.pb.admin.v1 import metrics_pb2 as pb
from dwd.runtime.observability.query import PATTERNS_MAX, QUERIES_MAX, Combine, Match, Matcher, Query, Read, Span

Word = TypeVar("Word", bound=StrEnum)


def request_message(queries: Sequence[Query], span: Span) -> pb.QueryMetricsRequest:
    return pb.QueryMetricsRequest(
        queries=map(query_message, queries),
        seconds=span.seconds,
        step_seconds=span.step_seconds,
        end_unix_ms=span.end_unix_ms,
    )


def query_message(query: Query) -> pb.MetricQuery:
    return pb.MetricQuery(
        metric=query.metric,
        read=query.read,
        where=[pb.LabelMatcher(label=one.label, match=one.match, value=one.value) for one in query.where],
        window_seconds=query.window_seconds,
        quantile=query.quantile if query.read is Read.QUANTILE else None,
        by=query.by,
        combine=query.combine,
    )


def query_of(message: pb.MetricQuery, usual: Read = Read.VALUE) -> Query:
    """Raises InvalidArgument."""
    return Query(
        metric=message.metric,
        read=_word(message.read, usual, "way to read a metric"),
        where=tuple(Matcher(one.label, one.value, _word(one.match, Match.EQUAL, "match")) for one in message.where),
        window_seconds=message.window_seconds,
        quantile=message.quantile if message.HasField("quantile") else 0.99,
        by=tuple(message.by),
        combine=_word(message.combine, Combine.SUM, "way to combine series"),
    )


def span_of(request: pb.QueryMetricsRequest) -> Span:
    """Raises InvalidArgument."""
    return Span(seconds=request.seconds, step_seconds=request.step_seconds, end_unix_ms=request.end_unix_ms)


def require_few(queries: int) -> None:
    if queries > QUERIES_MAX:
        raise InvalidArgument("metrics.query", f"{queries} queries are too many", hint=f"send {QUERIES_MAX} at most")


def require_modest(request: pb.QueryMetricsRequest) -> None:
    """Call it before any query of the request is read. Raises InvalidArgument."""
    require_few(len(request.queries))
    patterns = {one.value for query in request.queries for one in query.where if one.match.endswith("~")}
    if len(patterns) > PATTERNS_MAX:
        message = f"{len(patterns)} patterns are too many"
        raise InvalidArgument("metrics.query", message, hint=f"send {PATTERNS_MAX} different ones at most")


def partials_message(partials: Sequence[Partial]) -> pb.TellMetricsReply:
    return pb.TellMetricsReply(
        columns=[
            pb.PartialColumn(query=number, labels=dict(group), part=part, values=column_bytes(column))
            for number, partial in enumerate(partials)
            for group, parts in partial.items()
            for part, column in parts.items()
        ]
    )


def partials_of(reply: pb.TellMetricsReply, queries: int, points: int) -> list[Partial]:
    """Raises Corrupt when the reply does not fit what was asked."""
    partials = [Partial() for _ in range(queries)]
    for one in reply.columns:
        if one.query >= queries or len(one.values) != 8 * points:
            raise Corrupt("metrics.answer", "a node answered something else than it was asked")
        partials[one.query].setdefault(tuple(sorted(one.labels.items())), {})[one.part] = column_of(one.values)
    return partials


def _word(text: str, default: Word, what: str) -> Word:
    try:
        return type(default)(text) if text else default
    except ValueError:
        known = ", ".join(type(default))
        raise InvalidArgument("metrics.query", f"{text[:64]!r} is no {what}", hint=f"choose one of {known}") from None

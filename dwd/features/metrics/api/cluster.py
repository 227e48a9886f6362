"""Sends a metrics query to every node, and merges the results that each computes from its own history."""

import asyncio
from collections.abc import Awaitable, Callable, Mapping, Sequence
from enum import StrEnum
from functools import lru_cache

from dwd.base.clock import Clock
from dwd.base.errors import Corrupt, DwError, InvalidArgument
from dwd.base.ids import NodeId
from dwd.base.units import KIB
from dwd.base.work import Work
from dwd.features.metrics.codec import column_bytes, column_from_bytes
from dwd.features.metrics.evaluation import Partial, count_values, merge
from dwd.features.metrics.local import RANGES_AT_ONCE, LocalHistory, acquire_range_permit
from dwd.net.rpc.calls import call
from dwd.net.rpc.channels import Channels
from dwd.pb.admin.v1 import metrics_pb2 as pb
from dwd.pb.admin.v1 import metrics_pb2_grpc
from dwd.runtime.concurrency import map_concurrent
from dwd.runtime.observability.query import (
    PATTERNS_MAX,
    QUERIES_MAX,
    Answer,
    Combine,
    Match,
    Matcher,
    Query,
    Read,
    Series,
    Span,
)
from dwd.runtime.turns import run_in_steps

SPAN_SECONDS = 8.0
PROBE_SECONDS = 0.5
"""The timeout of an empty probe request. A node that failed the last query must answer a probe before the next one."""
QUERIES_CACHED = 256
"""The size of the query caches. Alert rules repeat the same queries every few seconds."""
REQUESTS_CACHED, REQUEST_BYTES_MAX = 16, 32 * KIB
"""Limits of the parsed request cache. Alert rules send few distinct requests. Larger requests are not cached."""
MERGED_VALUES_MAX = 100
"""A merged result is cached only if the nodes sent at most this many values for it."""
MERGE_SECONDS = 0.1
"""The time reserved for merging results. Nodes must answer this long before the query's deadline."""

Calls = Callable[[NodeId, pb.TellMetricsRequest, float], Awaitable[pb.TellMetricsReply]]
"""Queries another node, with a timeout in seconds. Raises DwError."""


class ClusterHistory:
    """A `MetricHistory` that queries all nodes. `names` returns every node's name by ID, including this node's."""

    def __init__(
        self,
        local: LocalHistory,
        *,
        node: NodeId,
        names: Callable[[], Mapping[NodeId, str]],
        calls: Calls,
        clock: Clock,
    ) -> None:
        self._local = local
        self._node = node
        self._names = names
        self._calls = calls
        self._clock = clock
        self._silent: set[NodeId] = set()
        self._merged: dict[Query, tuple[list[Partial], tuple[Series, ...]]] = {}
        self._ranges = asyncio.Semaphore(2 * RANGES_AT_ONCE)

    async def ask(self, queries: tuple[Query, ...], span: Span, deadline: float) -> Answer:
        """Runs the queries on all nodes and merges the results. The answer names any node that did not respond."""
        check_query_count(len(queries))
        async with acquire_range_permit(self._ranges, span, deadline - MERGE_SECONDS - self._clock.monotonic()):
            return await self._query_all_nodes(queries, span, deadline)

    async def _query_all_nodes(self, queries: tuple[Query, ...], span: Span, deadline: float) -> Answer:
        names, now_ms = self._names(), self._clock.unix_ms()
        request = pb.TellMetricsRequest(asked=request_message(queries, span), now_unix_ms=now_ms)

        async def query_node(node: NodeId) -> list[Partial] | None:
            try:
                return await self._fetch_partials(node, request, queries, span, deadline - MERGE_SECONDS)
            except InvalidArgument:
                raise
            except DwError, TimeoutError:
                return None

        replies = await map_concurrent(names, query_node)
        answers = [reply for reply in replies if reply is not None]
        silent = [node for node, reply in zip(names, replies, strict=True) if reply is None]
        self._silent = set(silent)
        return Answer(
            times_ms=span.times_ms(now_ms),
            results=await run_in_steps(self._merge_answers(queries, answers)),
            unreachable=tuple(sorted(names[node] for node in silent)),
        )

    async def answer_peer(self, request: pb.TellMetricsRequest, deadline: float) -> pb.TellMetricsReply:
        """Evaluates another node's queries on this node's history. Raises DwError."""
        encoded = request.asked.SerializeToString()
        queries, span = _decode_request(encoded) if len(encoded) <= REQUEST_BYTES_MAX else _parse_request(request.asked)
        name = self._names()[self._node]
        return encode_partials(await self._local.evaluate_partials(name, queries, span, request.now_unix_ms, deadline))

    async def _fetch_partials(
        self, node: NodeId, request: pb.TellMetricsRequest, queries: Sequence[Query], span: Span, deadline: float
    ) -> list[Partial]:
        if node == self._node:
            async with asyncio.timeout(deadline - self._clock.monotonic()):
                return await self._local.evaluate_partials(
                    self._names()[node], queries, span, request.now_unix_ms, deadline
                )
        if node in self._silent:
            await self._calls(node, pb.TellMetricsRequest(), min(PROBE_SECONDS, deadline - self._clock.monotonic()))
        reply = await self._calls(node, request, deadline - self._clock.monotonic())
        return decode_partials(reply, len(queries), span.point_count)

    def _merge_answers(
        self, queries: Sequence[Query], answers: list[list[Partial]]
    ) -> Work[tuple[tuple[Series, ...], ...]]:
        """Merges each query's partial answers, or reuses its last result if they are unchanged."""
        results, merges = [], 0
        for number, query in enumerate(queries):
            partials = [answer[number] for answer in answers if answer[number]]
            merged = self._merged.get(query)
            if merged is None or merged[0] != partials:
                merged = partials, (yield from merge(query, partials))
                if len(self._merged) >= QUERIES_CACHED:
                    self._merged.clear()
                if sum(map(count_values, partials)) <= MERGED_VALUES_MAX:
                    self._merged[query] = merged
                if (merges := merges + 1) % 16 == 0:
                    yield
            results.append(merged[1])
        return tuple(results)


def build_peer_query_function(channels: Channels) -> Calls:
    async def query_node(node: NodeId, request: pb.TellMetricsRequest, seconds: float) -> pb.TellMetricsReply:
        stub = metrics_pb2_grpc.MetricsStub(channels.to(node))
        return await call(stub.TellMetrics, request, seconds=seconds, mutation=False)

    return query_node


def request_message(queries: Sequence[Query], span: Span) -> pb.QueryMetricsRequest:
    return pb.QueryMetricsRequest(
        queries=map(_encode_query, queries),
        seconds=span.seconds,
        step_seconds=span.step_seconds,
        end_unix_ms=span.end_unix_ms,
    )


def query_message(query: Query) -> pb.MetricQuery:
    return pb.MetricQuery(
        metric=query.metric,
        read=query.read,
        where=[
            pb.LabelMatcher(label=matcher.label, match=matcher.match, value=matcher.value) for matcher in query.where
        ],
        window_seconds=query.window_seconds,
        quantile=query.quantile if query.read is Read.QUANTILE else None,
        by=query.by,
        combine=query.combine,
    )


_encode_query = lru_cache(maxsize=QUERIES_CACHED)(query_message)


@lru_cache(maxsize=REQUESTS_CACHED)
def _decode_request(encoded: bytes) -> tuple[tuple[Query, ...], Span]:
    return _parse_request(pb.QueryMetricsRequest.FromString(encoded))


def _parse_request(request: pb.QueryMetricsRequest) -> tuple[tuple[Query, ...], Span]:
    check_request_limits(request)
    request.DiscardUnknownFields()  # they would make the cache's keys unbounded
    return tuple(_decode_query(query.SerializeToString()) for query in request.queries), span_of(request)


@lru_cache(maxsize=QUERIES_CACHED)
def _decode_query(encoded: bytes) -> Query:
    return query_of(pb.MetricQuery.FromString(encoded))


def query_of(message: pb.MetricQuery, usual: Read = Read.VALUE) -> Query:
    """Parses a query message. `usual` is the default read function. Raises InvalidArgument."""
    return Query(
        metric=message.metric,
        read=_parse_enum(message.read, usual, "read function"),
        where=tuple(
            Matcher(matcher.label, matcher.value, _parse_enum(matcher.match, Match.EQUAL, "match"))
            for matcher in message.where
        ),
        window_seconds=message.window_seconds,
        quantile=message.quantile if message.HasField("quantile") else 0.99,
        by=tuple(message.by),
        combine=_parse_enum(message.combine, Combine.SUM, "series aggregation"),
    )


def span_of(request: pb.QueryMetricsRequest) -> Span:
    """Returns the request's time range. Raises InvalidArgument."""
    return Span(seconds=request.seconds, step_seconds=request.step_seconds, end_unix_ms=request.end_unix_ms)


def check_query_count(queries: int) -> None:
    if queries > QUERIES_MAX:
        raise InvalidArgument("metrics.query", f"too many queries: {queries}", hint=f"send at most {QUERIES_MAX}")


def check_request_limits(request: pb.QueryMetricsRequest) -> None:
    """Raises InvalidArgument for too many queries or patterns. Call it before parsing any query."""
    check_query_count(len(request.queries))
    patterns = {matcher.value for query in request.queries for matcher in query.where if matcher.match.endswith("~")}
    if len(patterns) > PATTERNS_MAX:
        message = f"too many patterns: {len(patterns)}"
        raise InvalidArgument("metrics.query", message, hint=f"send at most {PATTERNS_MAX} distinct patterns")


def encode_partials(partials: Sequence[Partial]) -> pb.TellMetricsReply:
    reply = pb.TellMetricsReply()
    for number, partial in enumerate(partials):
        for group, parts in partial.items():
            for part, column in parts.items():
                reply.columns.add(query=number, labels=dict(group), part=part, values=column_bytes(column))
    return reply


def decode_partials(reply: pb.TellMetricsReply, queries: int, points: int) -> list[Partial]:
    """Decodes a node's partial answers. Raises Corrupt if they do not match the request."""
    partials: list[Partial] = [{} for _ in range(queries)]
    for column in reply.columns:
        if column.query >= queries or len(column.values) != 8 * points:
            raise Corrupt("metrics.answer", "a node's response does not match the query")
        labels = column.labels  # its `items` is written in Python, and slow
        group = tuple([(name, labels[name]) for name in sorted(labels)])
        partials[column.query].setdefault(group, {})[column.part] = column_from_bytes(column.values)
    return partials


def _parse_enum[Word: StrEnum](text: str, default: Word, what: str) -> Word:
    try:
        return type(default)(text) if text else default
    except ValueError:
        known = ", ".join(type(default))
        raise InvalidArgument("metrics.query", f"unknown {what} {text[:64]!r}", hint=f"use one of: {known}") from None

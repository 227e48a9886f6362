"""Implements the Metrics gRPC service."""

from typing import Any

import grpc

from dwd.base.clock import Clock
from dwd.features.metrics.api.cluster import SPAN_SECONDS, ClusterHistory
from dwd.pb.admin.v1 import metrics_pb2 as pb
from dwd.pb.admin.v1 import metrics_pb2_grpc
from dwd.runtime import lazy

Context = grpc.aio.ServicerContext[Any, Any]


class MetricsServicer(metrics_pb2_grpc.MetricsServicer):
    """Serves metric queries.

    Evaluating alert rules calls `TellMetrics` on every node, so its code is always loaded. The other methods load their
    code at first use.
    """

    def __init__(self, history: ClusterHistory, clock: Clock) -> None:
        self._history = history
        self._clock = clock

    async def ListMetrics(self, request: pb.ListMetricsRequest, context: Context) -> pb.ListMetricsReply:
        reply: pb.ListMetricsReply = (await lazy.load("dwd.features.metrics.api.queries:list_metrics"))(request)
        return reply

    async def QueryMetrics(self, request: pb.QueryMetricsRequest, context: Context) -> pb.QueryMetricsReply:
        answer = await lazy.load("dwd.features.metrics.api.queries:query_metrics")
        reply: pb.QueryMetricsReply = await answer(self._history, self._clock, request)
        return reply

    async def TellMetrics(self, request: pb.TellMetricsRequest, context: Context) -> pb.TellMetricsReply:
        """Returns this node's partial answers to another node's queries."""
        seconds = min(context.time_remaining() or SPAN_SECONDS, SPAN_SECONDS)
        return await self._history.answer_peer(request, self._clock.monotonic() + seconds)

"""Metrics and logs for REST requests. This module sees only the ids of tokens, never their secrets."""

import structlog

from dwd.api.s3.telemetry import ONLY_COUNTED, AccessRecord, finish_trace, offer_to_traces
from dwd.base.clock import Clock
from dwd.runtime.observability import metrics, watched_requests
from dwd.runtime.observability.metrics import Audience

_REQUESTS = metrics.counter(
    "dwd.rest.requests",
    "REST requests completed",
    "{request}",
    labels=("operation", "status"),
    needed_by=Audience.ON_CALL,
)
_SECONDS = metrics.histogram(
    "dwd.rest.request.duration",
    "Time from receiving the request headers to the end of the response",
    "s",
    labels=("operation",),
    needed_by=Audience.ON_CALL,
)
_LIMITED = metrics.counter(
    "dwd.rest.limited",
    "REST requests rejected by a limit, by limit",
    "{request}",
    labels=("limit",),
    needed_by=Audience.OWNERS,
)
_LOG = structlog.get_logger("dwd.rest")


def count_rejection(limit: str) -> None:
    _LIMITED.add(1, limit=limit)


def record_request(record: AccessRecord, seconds: float, clock: Clock) -> None:
    """Records the request's metrics, and logs authentication failures, denials and server errors."""
    if watched_requests.BUFFERS:
        offer_to_traces(record, "rest", seconds, clock)
    _REQUESTS.add(1, operation=record.operation, status=record.status)
    _SECONDS.record(seconds, finish_trace(record, "rest", seconds, clock), operation=record.operation)
    if record.error and record.error not in ONLY_COUNTED and (record.status in {401, 403} or record.status >= 500):
        _LOG.info(
            "refused" if record.status < 500 else "failed",
            request_id=record.request_id,
            caller=record.caller,
            op=record.operation,
            status=record.status,
            error=record.error,
            ms=round(seconds * 1_000, 2),
        )

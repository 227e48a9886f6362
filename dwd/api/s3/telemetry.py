"""Records metrics, traces and logs for S3 requests. Object keys are logged, but secrets and signatures never are."""

from collections.abc import Mapping
from dataclasses import dataclass, field

import structlog

from dwd.api.s3.core.head import RequestHead
from dwd.api.s3.core.routing import Operation
from dwd.base.clock import Clock
from dwd.base.limits import KEY_BYTES_MAX
from dwd.base.slo.meter import SloMeter
from dwd.base.slo.objectives import RequestClass
from dwd.net.http.proxies import Sender
from dwd.objects.access.facts import RequestFacts
from dwd.runtime.observability import metrics, sampling, watched_requests
from dwd.runtime.observability.busiest import BUCKETS
from dwd.runtime.observability.logs import UNLIMITED
from dwd.runtime.observability.metrics import Audience, Exemplar
from dwd.runtime.observability.tracing import Attribute, Recording, sum_steps

_REQUESTS = metrics.counter(
    "dwd.gateway.requests",
    "S3 requests completed",
    "{request}",
    labels=("operation", "status"),
    needed_by=Audience.ON_CALL,
)
_SECONDS = metrics.histogram(
    "dwd.gateway.request.duration",
    "Time from receiving the request headers to the end of the response",
    "s",
    labels=("operation",),
    needed_by=Audience.ON_CALL,
)
_WORK_SECONDS = metrics.histogram(
    "dwd.gateway.work.duration",
    "Duration of S3 requests, without waits for the client",
    "s",
    labels=("operation",),
    needed_by=Audience.ON_CALL,
)
_BYTES_IN = metrics.counter("dwd.gateway.received", "Body bytes received", "By", needed_by=Audience.PLANNERS)
_BYTES_OUT = metrics.counter("dwd.gateway.sent", "Body bytes sent", "By", needed_by=Audience.PLANNERS)
_SHED = metrics.counter("dwd.gateway.shed", "Requests rejected with SlowDown", "{request}", needed_by=Audience.ON_CALL)
_LIMITED = metrics.counter(
    "dwd.gateway.limited", "Requests that exceeded the caller's rate limit", "{request}", needed_by=Audience.OWNERS
)
_ABORTED = metrics.counter(
    "dwd.gateway.aborted", "Responses aborted after the headers were sent", "{request}", needed_by=Audience.ON_CALL
)
IN_FLIGHT = metrics.gauge("dwd.gateway.in_flight", "S3 requests in progress", "{request}", needed_by=Audience.ON_CALL)
_BUCKET_REQUESTS = metrics.counter(
    "dwd.gateway.bucket.requests",
    "S3 requests by bucket, and by outcome: ok, refused (4xx) or failed (5xx)",
    "{request}",
    labels=("bucket", "outcome"),
    needed_by=Audience.OWNERS,
)
_BUCKET_SECONDS = metrics.histogram(
    "dwd.gateway.bucket.request.duration",
    "Duration of S3 requests, by bucket",
    "s",
    (0.005, 0.025, 0.1, 0.5, 2.5, 10.0),
    labels=("bucket",),
    needed_by=Audience.OWNERS,
)
_BUCKET_IN = metrics.counter(
    "dwd.gateway.bucket.received", "Body bytes received, by bucket", "By", labels=("bucket",), needed_by=Audience.OWNERS
)
_BUCKET_OUT = metrics.counter(
    "dwd.gateway.bucket.sent", "Body bytes sent, by bucket", "By", labels=("bucket",), needed_by=Audience.OWNERS
)

ONLY_COUNTED = frozenset({"audit.full", "audit.too_many_refusals"})
"""The error codes that are counted but not logged by default.

Requests fail with these errors when the audit log stops accepting records, to keep the disk from filling. Anyone can
trigger them, so a line in the node's own log for each would fill the disk anyway.
"""
_LOG = structlog.get_logger("dwd.gateway")
ANSWERS = frozenset({404, 409, 412, 416})
"""The 4xx statuses that correctly answer a valid request, and so count as successes for the SLOs.

Every other 4xx, and 501, means that the request was invalid.
"""
NOT_OFFERED = 501
NAME_CHARACTERS_MAX = 128

Classes = Mapping[str, RequestClass]
"""Maps each operation that has a latency SLO to its class of requests.

Copies, multipart completions and batch deletes are omitted, because their body size does not show how much work they
do.
"""

_OBJECT_OPERATIONS = (
    Operation.PUT_OBJECT,
    Operation.POST_OBJECT,
    Operation.UPLOAD_PART,
    Operation.GET_OBJECT,
    Operation.HEAD_OBJECT,
    Operation.DELETE_OBJECT,
)
_LISTINGS = (Operation.LIST_OBJECTS, Operation.LIST_OBJECTS_V2, Operation.LIST_VERSIONS, Operation.LIST_UPLOADS)
S3_CLASSES: Classes = {operation.value: RequestClass.SMALL for operation in _OBJECT_OPERATIONS} | {
    operation.value: RequestClass.LIST for operation in _LISTINGS
}


@dataclass(slots=True, kw_only=True)
class AccessRecord:
    """The data about one request for logs and metrics. The fields are filled in while the request is served."""

    request_id: str
    method: str
    sender: Sender = field(default_factory=Sender)
    operation: str = "unknown"
    caller: str = ""
    bucket: str = ""
    key: str = ""
    status: int = 0
    error: str = ""
    s3_error: str = ""
    reason: str = ""
    """Why the request was refused or failed, without the object's key."""
    broken: str = ""
    """The error code, if this node rather than the client aborted the response."""
    is_shed: bool = False
    """Whether the request was rejected because the node was overloaded."""
    head: RequestHead | None = None
    """The parsed request line and headers, or None until the operation is known."""
    facts: RequestFacts | None = None
    """The request's attributes for policy conditions, or None until the caller is known."""
    bytes_in: int = 0
    bytes_out: int = 0
    trace: Recording | None = None
    """The trace that is being recorded, or None if the request is not traced."""
    credential: str = field(default="", repr=False)
    """The access key ID that the client sent. It is set only if the request fails."""


def count_shed() -> None:
    _SHED.add(1)


def count_rate_limited() -> None:
    _LIMITED.add(1)


def record_abort(request_id: str, reason: str) -> None:
    _ABORTED.add(1)
    _LOG.info("response aborted", request_id=request_id, reason=reason)


def log_unexpected_error(request_id: str, error: BaseException) -> None:
    """Logs an unexpected exception, which indicates a bug or memory corruption rather than a client error."""
    _LOG.error("request failed", request_id=request_id, exc_info=error)


def finish_trace(record: AccessRecord, interface: str, seconds: float, clock: Clock) -> Exemplar | None:
    """Ends the request's trace, and returns an exemplar that links the latency metric to the request.

    Returns None if the request was traced but its trace was not kept.
    """
    if record.trace is None:
        return Exemplar(seconds, clock.unix_ms(), record.request_id, "")
    if not record.trace.trace.is_detailed:
        sampling.discard_request(record.trace)
        return None
    attributes: dict[str, Attribute] = {
        "dwd.request_id": record.request_id,
        "dwd.bucket": record.bucket if record.bucket.isascii() else "",
        "dwd.error": record.error if record.status >= 400 else "",
        "http.request.method": record.method,
        "http.response.status_code": record.status,
        "http.request.body.size": record.bytes_in,
        "http.response.body.size": record.bytes_out,
    }
    was_aborted = record.status < 400 and record.error
    trace_id = sampling.end_request(
        record.trace,
        f"{interface}.{record.operation}",
        attributes,
        request_id=record.request_id,
        error="gateway.aborted" if was_aborted else record.error if record.status >= 500 else "",
        body_bytes=record.bytes_in + record.bytes_out,
    )
    return Exemplar(seconds, clock.unix_ms(), record.request_id, trace_id) if trace_id else None


def offer_to_traces(record: AccessRecord, interface: str, seconds: float, clock: Clock, waited: float = 0.0) -> None:
    """Gives a finished request to the running traces whose filters select it. Call it before `finish_trace`."""
    watched_requests.drop_ended_leases(clock.monotonic())
    fields: tuple[object, ...] = ()
    for wanted, buffer in watched_requests.BUFFERS.items():
        if wanted.matches(record.bucket, record.caller, record.credential, record.status, seconds):
            fields = fields or _describe_for_trace(record, interface, seconds, clock.unix_ms(), waited)
            buffer.add(fields)


def _describe_for_trace(
    record: AccessRecord, interface: str, seconds: float, unix_ms: int, waited: float
) -> tuple[object, ...]:
    """Returns the fields in the order in which `dwd.api.admin.rpc.feeds.local` reads them."""
    steps = {} if record.trace is None else sum_steps(record.trace)
    if waited > 0:
        steps["client"] = round(waited * 1e6)
    return (
        record.credential[:NAME_CHARACTERS_MAX],
        record.caller,
        record.bucket[:NAME_CHARACTERS_MAX],
        record.key[:KEY_BYTES_MAX],
        record.reason,
        record.sender.address,
        unix_ms,
        record.request_id,
        interface,
        record.method,
        record.operation,
        record.status,
        record.bytes_in,
        record.bytes_out,
        round(seconds * 1e6),
        steps,
        record.s3_error or record.error,
    )


def record_request(
    record: AccessRecord, seconds: float, clock: Clock, *, log: bool, waited_seconds: float = 0.0
) -> None:
    """Records a finished request's metrics and trace, and logs it if needed."""
    if watched_requests.BUFFERS:
        offer_to_traces(record, "s3", seconds, clock, waited_seconds)
    _REQUESTS.add(1, operation=record.operation, status=record.status)
    _SECONDS.record(seconds, finish_trace(record, "gateway", seconds, clock), operation=record.operation)
    _WORK_SECONDS.record(max(0.0, seconds - waited_seconds), operation=record.operation)
    if record.bucket:
        BUCKETS.rerank_if_due(clock.monotonic())
        _count_for_bucket(record, seconds)
    if record.bytes_in:
        _BYTES_IN.add(record.bytes_in)
    if record.bytes_out:
        _BYTES_OUT.add(record.bytes_out)
    if log or (record.status >= 500 and record.error not in ONLY_COUNTED):
        _LOG.info(
            "access",
            request_id=record.request_id,
            caller=record.caller,
            op=record.operation,
            method=record.method,
            bucket=record.bucket,
            key=record.key,
            status=record.status,
            error=record.error,
            bytes_in=record.bytes_in,
            bytes_out=record.bytes_out,
            ms=round(seconds * 1_000, 2),
            **{UNLIMITED: log},
        )


def count_request(meter: SloMeter, record: AccessRecord, seconds: float, classes: Classes) -> None:
    """Counts a finished request against the SLOs."""
    status = record.status
    if record.broken:
        meter.failed(record.bucket, record.broken)
    elif 0 < status < 400 or status in ANSWERS:
        abandoned = status < 400 and record.error
        kind = None if abandoned else classes.get(record.operation)
        meter.record_success(record.bucket, record.operation, kind, record.bytes_in + record.bytes_out, seconds)
    elif status >= 500 and status != NOT_OFFERED and not _is_rate_limited(record):
        meter.failed(record.bucket, record.error)


def _count_for_bucket(record: AccessRecord, seconds: float) -> None:
    """Records per-bucket metrics. A bucket's name becomes a label only after a successful request proves it exists."""
    outcome = "ok" if 200 <= record.status < 400 else "failed" if record.status >= 500 else "refused"
    bucket = BUCKETS.count_and_label(record.bucket, 1 if outcome == "ok" or BUCKETS.is_tracked(record.bucket) else 0)
    _BUCKET_REQUESTS.add(1, bucket=bucket, outcome=outcome)
    _BUCKET_SECONDS.record(seconds, bucket=bucket)
    if record.bytes_in:
        _BUCKET_IN.add(record.bytes_in, bucket=bucket)
    if record.bytes_out:
        _BUCKET_OUT.add(record.bytes_out, bucket=bucket)


def _is_rate_limited(record: AccessRecord) -> bool:
    """Returns whether a SlowDown came from the caller's rate limit, rather than from overload."""
    return record.error in {"s3.slow_down", "security.slowed"} and record.head is not None and not record.is_shed

"""Streams S3 requests to `mc admin trace`, as lines of JSON. They have no headers, query or body.

Invariant: the key is checked again in each round.
"""

import json
from collections.abc import AsyncGenerator, Iterator, Mapping
from contextlib import aclosing
from datetime import UTC, datetime

from dwd.api.admin.context import AdminContext
from dwd.api.admin.rpc.feeds.follow import follow_feed
from dwd.api.iam import access
from dwd.api.s3.exchange import Exchange, Reply
from dwd.base.admission import Admission
from dwd.base.errors import DwError, InvalidArgument, PermissionDenied
from dwd.base.escaping import escape_invisible
from dwd.base.feed_gaps import describe_gaps
from dwd.base.quantities import parse_exact_seconds
from dwd.base.units import DAY_SECONDS
from dwd.meta.view import ControlView
from dwd.objects.authentication import Credential
from dwd.objects.iam.stand_in import stands_in_for_minio
from dwd.pb.admin.v1 import diagnosis_pb2 as pb
from dwd.runtime.files import Buffer

_S3, _NOTICE = 1 << 2, 1 << 12
"""The bits of two of mc's trace types. It prints the second, "bootstrap", as a plain message."""
_HEADERS = {"Content-Type": "text/event-stream", "Cache-Control": "no-store", "X-Accel-Buffering": "no"}
_ROOT_USER = "admin"


async def open_trace(context: AdminContext, exchange: Exchange, credential: Credential) -> Reply:
    """Replies once the nodes are tracing. Raises PermissionDenied or InvalidArgument."""
    _require_root_key(context.meta.view, credential)
    stream = _generate(context, exchange, credential, _read_request(exchange.head.query))
    return Reply(headers=_HEADERS, ahead=[await anext(stream)], stream=stream)


def _require_root_key(view: ControlView, credential: Credential) -> None:
    access.require_grant(view, credential)
    if not (stands_in_for_minio(view) and credential.caller.admin and credential.caller.user == _ROOT_USER):
        message = "only the root key of a store that stands in for MinIO may trace"
        raise PermissionDenied("iam.denied", message, hint="an operator can run `dwctl trace`")


def _read_request(query: Mapping[str, str]) -> pb.FeedRequest:
    types = query.get("types", "")
    wants_s3 = query.get("s3") == "true" or (types.isascii() and types.isdigit() and int(types[:20]) & _S3)
    if not wants_s3 or query.get("threshold-ttfb", "0s") != "0s":
        message = "only S3 calls can be traced, and only by their whole duration"
        raise InvalidArgument("s3.invalid_argument", message, hint="omit --call and --response-ttfb")
    threshold = query.get("threshold", "0s")
    seconds = 0 if threshold.endswith(("µs", "ns")) else min(float(parse_exact_seconds(threshold)), DAY_SECONDS)
    wanted = pb.RequestFilter(status_min=400 if query.get("err") == "true" else 0, duration_us_min=int(seconds * 10**6))
    return pb.FeedRequest(filter=pb.FeedFilter(requests=wanted))


async def _generate(
    context: AdminContext, exchange: Exchange, credential: Credential, request: pb.FeedRequest
) -> AsyncGenerator[Buffer]:
    """Yields each round's requests, or a space that keeps the connection alive."""
    services, errors, entries = exchange.minio, dict[str, str](), list[dict[str, object]]()
    async with aclosing(follow_feed(context, request)) as pages:
        async for page in pages:
            entries += _describe_page(page, errors, context.clock.unix_ms())
            if not page.ends_round:
                continue
            yield "".join(json.dumps(entry) + "\n" for entry in entries).encode() or b" "
            entries.clear()
            if services is None or services.admission() is not Admission.OPEN:
                return
            try:
                present = await services.find_credential(credential.caller.access_key, exchange.head)
                _require_root_key(context.meta.view, present)
                await exchange.middleware.check_again(exchange.request)
            except DwError:
                return
            if present.secret != credential.secret:
                return


def _describe_page(page: pb.FeedPage, errors: dict[str, str], now_ms: int) -> Iterator[dict[str, object]]:
    for gap in describe_gaps(page, errors):
        yield {"type": _NOTICE, "nodename": page.node, "funcname": "dwd", "time": _format_time(now_ms), "msg": gap}
    for request in page.requests:
        if request.interface != "s3":
            continue
        path = escape_invisible(f"/{request.bucket}/{request.key}" if request.key else f"/{request.bucket}")
        began, nanoseconds = _format_time(request.unix_ms - request.duration_us // 1_000), request.duration_us * 1_000
        steps = {name: f"{us / 1_000}ms" for name, us in request.steps_us.items()}
        yield {
            "type": _S3,
            "nodename": page.node,
            "funcname": f"s3.{request.operation}",
            "time": began,
            "path": path,
            "dur": nanoseconds,
            "bytes": request.received_bytes + request.sent_bytes,
            "error": escape_invisible(request.reason or request.error),
            "custom": {"user": escape_invisible(request.user), **steps},
            "http": {
                "request": {"time": began, "method": request.method, "path": path, "client": request.address},
                "response": {
                    "time": _format_time(request.unix_ms),
                    "statuscode": request.status,
                    "headers": {"X-Amz-Request-Id": [request.request_id]},
                },
                "stats": {
                    "inputbytes": request.received_bytes,
                    "outputbytes": request.sent_bytes,
                    "latency": nanoseconds,
                },
            },
        }


def _format_time(unix_ms: int) -> str:
    return datetime.fromtimestamp(unix_ms / 1_000, UTC).isoformat(timespec="milliseconds")

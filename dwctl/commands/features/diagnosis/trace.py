"""dwctl trace: prints the requests of all nodes as they end."""

import math
import re
import time
from typing import TYPE_CHECKING, Annotated

import typer

from dwctl.diagnosis.feeds import Feed, format_moment
from dwctl.output import Output, print_line
from dwctl.session import Client, ContextOption, as_document
from dwd.base.errors import InvalidArgument
from dwd.base.escaping import escape_invisible
from dwd.base.exits import Exit
from dwd.base.quantities import parse_exact_seconds
from dwd.base.units import DAY_SECONDS, format_bytes, join_first_few

if TYPE_CHECKING:
    from dwd.pb.admin.v1.diagnosis_pb2 import FeedRequest, TracedRequest

EXAMPLE = "Example: dwctl trace --slower-than 500ms; dwctl trace --status 4xx --user ann --limit 1"


def trace(
    sink: Output,
    bucket: Annotated[str, typer.Option(help="Only requests to this bucket.")] = "",
    user: Annotated[str, typer.Option(help="Only requests of this user.")] = "",
    status: Annotated[
        str, typer.Option(help="Only this HTTP status: such as 403, 5xx, or errors for 400 and up.")
    ] = "",
    slower_than: Annotated[str, typer.Option(help="Only requests that take at least this long, such as 500ms.")] = "",
    node: Annotated[str, typer.Option(help="Only requests that this node answers.")] = "",
    limit: Annotated[int | None, typer.Option(min=1, help="Stop after this many requests.")] = None,
    duration: Annotated[str, typer.Option(help="Stop after this time, such as 30s.")] = "",
    context: ContextOption = None,
) -> None:
    """Print S3 and REST requests as they end, with where their time went and why they were refused."""
    status_min, status_max = _parse_status(status)
    slow_us = int(min(float(parse_exact_seconds(slower_than or "0s")), DAY_SECONDS) * 10**6)
    seconds = float(parse_exact_seconds(duration)) if duration else math.inf

    def build_request(client: Client) -> FeedRequest:
        wanted = client.diagnosis_pb.RequestFilter(
            bucket=bucket, user=user, status_min=status_min, status_max=status_max, duration_us_min=slow_us
        )
        request: FeedRequest = client.diagnosis_pb.FeedRequest(node=node, filter={"requests": wanted})
        return request

    feed, printed, began = Feed(sink, context, build_request), 0, None
    for pages in feed.iter_rounds():
        if began is None:
            began = time.monotonic()
            sink.note(f"tracing on {join_first_few(page.node for page in pages if not page.error) or 'no node yet'}")
        ended = sorted(((row, page.node) for page in pages for row in page.requests), key=lambda pair: pair[0].unix_ms)
        shown = ended[: None if limit is None else limit - printed]
        printed += len(shown)
        if sink.as_json:
            for request, name in shown:
                sink.print_result({**as_document(request), "node": name}, "")
        elif shown:
            print_line("\n".join(_format_request(request, name) for request, name in shown))
        if printed == limit or time.monotonic() >= began + seconds:
            break
    if feed.has_gaps:
        raise typer.Exit(Exit.UNAVAILABLE)


def _parse_status(text: str) -> tuple[int, int]:
    """Returns the least and the greatest status, where 0 sets no limit."""
    if text in {"", "errors"}:
        return (400 if text else 0), 0
    if not re.fullmatch(r"[1-5]([0-9][0-9]|xx)", text):
        raise InvalidArgument("dwctl.usage", f"invalid --status {text[:40]!r}", hint="use 403, 4xx, 5xx or errors")
    return int(text.replace("x", "0")), int(text.replace("x", "9"))


def _format_request(request: TracedRequest, node: str) -> str:
    steps = sorted(request.steps_us.items(), key=lambda step: -step[1])
    parts = (
        format_moment(request.unix_ms),
        node,
        f"{request.user or '-'}@{request.address}",
        request.operation,
        f"{request.bucket}/{request.key}" if request.key else request.bucket or "-",
        str(request.status),
        f"in {format_bytes(request.received_bytes)}, out {format_bytes(request.sent_bytes)}",
        f"{request.duration_us / 1_000:.1f} ms",
        f"({', '.join(f'{name} {us / 1_000:.1f}' for name, us in steps)})" if steps else "",
        request.request_id,
        ": ".join(filter(None, (request.error, request.reason))),
    )
    return escape_invisible("  ".join(filter(None, parts)))

"""dwctl logs: merges the recent logs of all nodes by time."""

import json
from typing import TYPE_CHECKING, Annotated

import typer

from dwctl.credentials import now_unix_ms
from dwctl.diagnosis.feeds import Feed, format_moment
from dwctl.gaps import cut_result_error
from dwctl.output import Output, print_line
from dwctl.session import Client, ContextOption, as_document
from dwd.base.escaping import escape_invisible
from dwd.base.exits import Exit
from dwd.base.instants import parse_since

if TYPE_CHECKING:
    from dwd.pb.admin.v1.diagnosis_pb2 import FeedPage, FeedRequest, LogLine

EXAMPLE = "Example: dwctl logs --level warning --since 1h; dwctl logs --node n2 --follow"
LATEST_DEFAULT = 100


def logs(
    sink: Output,
    since: Annotated[str, typer.Option(help="Show all lines since this time, such as 10m or 2026-03-01.")] = "",
    level: Annotated[str, typer.Option(help="The lowest level to show: debug, info, warning or error.")] = "",
    node: Annotated[str, typer.Option(help="Only lines of this node.")] = "",
    request_id: Annotated[str, typer.Option(help="Only lines that name this request, by its x-amz-request-id.")] = "",
    limit: Annotated[
        int | None, typer.Option(min=0, help=f"Number of recent lines to show; {LATEST_DEFAULT} unless --since is set.")
    ] = None,
    follow: Annotated[bool, typer.Option("--follow", "-f", help="Keep printing new lines.")] = False,
    context: ContextOption = None,
) -> None:
    """Show the recent logs of all nodes and their processes, oldest first. It needs no quorum."""
    since_ms = parse_since(since, now_unix_ms(), code="units.duration") if since else 0

    def build_request(client: Client) -> FeedRequest:
        wanted = client.diagnosis_pb.LogFilter(
            level=level.lower(), since_unix_ms=max(0, since_ms), request_id=request_id
        )
        request: FeedRequest = client.diagnosis_pb.FeedRequest(node=node, filter={"logs": wanted})
        return request

    feed = Feed(sink, context, build_request)
    rounds = feed.iter_rounds()
    pages = next(rounds)
    lines = _merge(pages)
    shown = (len(lines) if since else LATEST_DEFAULT) if limit is None else limit
    if len(lines) > shown and limit is None:
        sink.note("earlier lines are not shown; use --since or --limit")
    latest = lines[max(0, len(lines) - shown) :]
    _print_lines(sink, latest)
    is_cut = False
    if (since or (request_id and not lines)) and limit != 0:
        is_cut = _report_horizons(sink, pages, latest[0][0].unix_ms if len(latest) == limit else since_ms)
    for pages in rounds if follow else ():
        _print_lines(sink, _merge(pages))
    if not lines:
        sink.note("no lines match")
    if feed.has_gaps:
        raise typer.Exit(Exit.UNAVAILABLE)
    if is_cut:
        raise typer.Exit(Exit.FAILED)


def _report_horizons(sink: Output, pages: list[FeedPage], since_ms: int) -> bool:
    """Names the nodes whose logs begin after this time. Returns whether one has dropped lines, rather than started."""
    late = [page for page in pages if page.complete_since_unix_ms > since_ms]
    for page in late:
        text = f"{page.node} has all lines only since {format_moment(page.complete_since_unix_ms)}"
        if page.has_dropped_lines:
            sink.error(cut_result_error(text, "use a shorter --since, or `journalctl -u dwd` on the node"))
        else:
            sink.note(f"{text}, when it started")
    return any(page.has_dropped_lines for page in late)


def _merge(pages: list[FeedPage]) -> list[tuple[LogLine, str]]:
    return sorted(((line, page.node) for page in pages for line in page.lines), key=lambda pair: pair[0].unix_ms)


def _print_lines(sink: Output, lines: list[tuple[LogLine, str]]) -> None:
    for line, node in lines:
        if sink.as_json:
            sink.print_result({**as_document(line), "node": node}, "")
            continue
        parts = (
            format_moment(line.unix_ms),
            f"{node}/{line.process}" if line.process else node,
            f"{line.level:7}",
            f"{line.event}; {line.hint}" if line.hint else line.event,
            " ".join(f"{name}={_quote(text)}" for name, text in sorted(line.fields.items())),
        )
        print_line(escape_invisible("  ".join(filter(None, parts))))


def _quote(text: str) -> str:
    return json.dumps(text, ensure_ascii=False) if not text or " " in text or '"' in text else text

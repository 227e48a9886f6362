"""dwctl top: shows the cluster's current activity."""

import os
import sys
import time
from typing import Annotated

import typer

from dwctl.gaps import require_responses
from dwctl.live_view import poll_cluster
from dwctl.output import Output
from dwctl.session import Client, ContextOption, admin, as_document
lazy from dwctl.commands.features.metrics.verbs import seconds_since
lazy from dwctl.top import live, past
lazy from dwctl.top.head import format_plain_header
lazy from dwctl.top.live import update_rates_and_panels
lazy from dwctl.top.page import append_panels, render_snapshot
lazy from dwctl.top.panels import as_table
lazy from dwctl.top.rates import Rates
lazy from dwctl.top.view import View
lazy from dwd.base.terminal import terminal_width
lazy from dwd.pb.admin.v1 import diagnosis_pb2

EXAMPLE = "Example: dwctl top; dwctl top --filter n3; dwctl top --since 3h; dwctl top --once --interval 10 --json"
INTERVAL_SECONDS = 2.0
OVERVIEW_SECONDS = 6.0
"""How long to wait for a node to return the cluster overview. The live view then tries another node."""


def top(
    sink: Output,
    interval: Annotated[
        float, typer.Option(min=0.2, max=3600, help="Seconds between refreshes. Rates are averaged over this interval.")
    ] = INTERVAL_SECONDS,
    wanted: Annotated[str, typer.Option("--filter", help="Show only rows that contain this text.")] = "",
    once: Annotated[bool, typer.Option("--once", help="Print one snapshot and exit, as when output is piped.")] = False,
    since: Annotated[str, typer.Option(help="Summarize the history since this time, such as 3h or 7d, and exit.")] = "",
    context: ContextOption = None,
) -> None:
    """Watch nodes, shards, traffic, repairs, jobs, alerts and events. Press ? for keyboard shortcuts."""
    view = View(wanted=wanted)
    if since:
        _print_history(sink, context, view, since)
    elif once or not sink.on_terminal or not sys.stdin.isatty() or os.environ.get("TERM") == "dumb":
        _print_once(sink, context, view, interval)
    else:
        live.run(poll_cluster(lambda: admin(context), _fetch_overview, seconds=interval), view, interval)


def _fetch_overview(client: Client) -> diagnosis_pb2.Overview:
    return client.ask(client.diagnosis.GetOverview, client.diagnosis_pb.GetOverviewRequest(), seconds=OVERVIEW_SECONDS)


def _print_history(sink: Output, context: str | None, view: View, since: str) -> None:
    seconds, width = max(past.SECONDS_MIN, seconds_since(since)), terminal_width(sys.stdout)
    with admin(context) as client:
        history = past.fetch_history(client, seconds, width)
    panels = past.panels(history)
    if sink.on_terminal:
        sink.lines(append_panels(list(past.render_history_header(history, width)), panels, view, width))
    else:
        sink.page([past.title(history)], [as_table(panel, view.rows(panel)) for panel in panels], history.document())
    require_responses(history.whole.unreachable)


def _print_once(sink: Output, context: str | None, view: View, interval: float) -> None:
    rates = Rates()
    with admin(context) as client:
        rates.update(_fetch_overview(client))
        time.sleep(interval)
        picture = update_rates_and_panels(_fetch_overview(client), rates)
    if sink.on_terminal:
        sink.lines(render_snapshot(picture, view, terminal_width(sys.stdout)))
        return
    tables = [as_table(panel, view.rows(panel)) for panel in picture.panels]
    document = as_document(picture.found) | {"traffic": rates.document()}
    sink.page(format_plain_header(picture.found, rates), tables, document)

"""dwctl top: what the cluster is doing now."""

from __future__ import annotations

import os
import sys
import time
from typing import TYPE_CHECKING, Annotated

import typer

from dwctl.session import ContextOption, JsonFlag, admin, as_document, output
from dwctl.watching import follow

if TYPE_CHECKING:
    from dwctl.client import AdminClient
    from dwctl.output import Output
    from dwctl.top.view import View
    from dwd.pb.admin.v1 import diagnosis_pb2

EXAMPLE = "Example: dwctl top; dwctl top --filter n3; dwctl top --once --interval 10 --json"
INTERVAL_SECONDS = 2.0
OVERVIEW_SECONDS = 6.0
"""A node that takes longer is given up for another."""


def top(
    interval: Annotated[
        float, typer.Option(min=0.2, max=3600, help="Seconds between two looks; rates are means over them.")
    ] = INTERVAL_SECONDS,
    wanted: Annotated[str, typer.Option("--filter", help="Show only the rows that hold this text.")] = "",
    once: Annotated[bool, typer.Option("--once", help="Print one picture and end, as in a pipe.")] = False,
    context: ContextOption = None,
    as_json: JsonFlag = False,
) -> None:
    """Watch nodes, shards, traffic, healing, jobs and events. Press ? for the keys."""
    from dwctl.top import live
    from dwctl.top.view import View

    sink, view = output(as_json), View(wanted=wanted)
    if once or not sink.on_terminal or not sys.stdin.isatty() or os.environ.get("TERM") == "dumb":
        _print_once(sink, context, view, interval)
    else:
        live.run(follow(lambda: admin(context), _overview, seconds=interval), view, interval)


def _overview(client: AdminClient) -> diagnosis_pb2.Overview:
    return client.ask(client.diagnosis.GetOverview, client.diagnosis_pb.GetOverviewRequest(), seconds=OVERVIEW_SECONDS)


def _print_once(sink: Output, context: str | None, view: View, interval: float) -> None:
    from dwctl.terminal import width_of
    from dwctl.top.head import sentences
    from dwctl.top.live import picture_of
    from dwctl.top.page import still
    from dwctl.top.panels import as_table
    from dwctl.top.rates import Rates

    rates = Rates()
    with admin(context) as client:
        rates.take(_overview(client))
        time.sleep(interval)
        picture = picture_of(_overview(client), rates)
    if sink.on_terminal:
        sink.lines(still(picture, view, width_of(sys.stdout)))
        return
    tables = [as_table(panel, view.rows(panel)) for panel in picture.panels]
    document = as_document(picture.found) | {"traffic": rates.document()}
    sink.page(sentences(picture.found, rates), tables, document)

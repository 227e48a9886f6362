"""Serves the console pages for SLOs: error budgets, what consumed them, and the monthly reports."""

from typing import Any

from dwd.api.console.graph import Graph, Line
from dwd.api.console.history import SPANS, parse_time_range, query_history
from dwd.api.console.options import ROOT
from dwd.api.console.page import Page, Part, Section, Transfer, TransferRoute, Values, View
from dwd.api.console.pages.downloads import attachment_headers
from dwd.api.s3.exchange import Reply
from dwd.base.errors import InvalidArgument

FORMATS = {"pdf": "pdf", "html": "html", "markdown": "md"}
"""Maps each report format to its file extension."""
PERIODS = {"": "Last 30 days", "this": "This month", "last": "Last month"}


async def _load_page(view: View) -> Values:
    return {"periods": PERIODS, "span": parse_time_range(view), "spans": SPANS}


async def _load_objectives(view: View) -> Values:
    return {"status": await view.read("Slos/GetSloStatus", month=view.arguments["month"])}


async def _load_reports(view: View) -> Values:
    return {"months": (await view.read("Slos/ListSloReports")).months[::-1], "formats": FORMATS}


async def _load_explanation(view: View) -> Values:
    explanation = await view.read(
        "Slos/ExplainObjective", name=view.arguments["objective"], month=view.arguments["month"]
    )
    return {"found": explanation, "days": _plot_days(explanation)}


def _plot_days(explanation: Any) -> Graph:
    target = explanation.standing.objective.target
    lines = (
        Line(label="bad", values=[day.bad / day.total if day.total else None for day in explanation.days]),
        Line(label="allowed", values=[1 - target] * len(explanation.days), tone="warn", dashed=True),
    )
    return Graph(unix_ms=[day.from_unix_ms for day in explanation.days], lines=lines, unit="%", dots=True)


async def _load_burn(view: View) -> Values:
    objective = {"label": "objective", "value": view.arguments["objective"]}
    windows = {"label": "window", "match": "=~", "value": "5m|1h"}
    queries = (
        {"metric": "dwd.slo.budget.left", "read": "min", "where": [objective], "combine": "min"},
        {"metric": "dwd.slo.burn", "read": "max", "where": [objective, windows], "by": ["window"], "combine": "max"},
    )
    past = await query_history(view, queries, SPANS[parse_time_range(view)])
    rates = [Line(label=f"over {window}", values=values) for window, values in past.series(1).items()]
    return {
        "budget": Graph(unix_ms=past.unix_ms, lines=[Line(label="left", values=past.values(0))], unit="%"),
        "rates": Graph(unix_ms=past.unix_ms, lines=rates),
    }


async def _download_report(transfer: Transfer) -> Reply:
    arguments = transfer.view.arguments
    if (wanted := arguments["format"]) not in FORMATS:
        raise InvalidArgument("console.format", "unknown format", hint=f"use one of: {', '.join(FORMATS)}")
    report = await transfer.view.call("Slos/GetSloReport", month=arguments["month"], format=wanted)
    return Reply(headers=attachment_headers(f"slo-report-{report.month}.{FORMATS[wanted]}"), body=report.content)


PAGES = (
    Page(
        path=f"{ROOT}/slos",
        title="SLOs",
        template="slos.html",
        section=Section.WATCH,
        query=("month",),
        load=_load_page,
        parts=(Part(name="objectives", load=_load_objectives), Part(name="reports", load=_load_reports, seconds=None)),
        transfers=(
            TransferRoute(
                method="GET", path=f"{ROOT}/slos/reports/{{month}}", query=("format",), handle=_download_report
            ),
        ),
    ),
    Page(
        path=f"{ROOT}/slos/{{objective}}",
        title="SLO: {objective}",
        template="slo.html",
        query=("month", "span"),
        load=_load_page,
        parts=(
            Part(name="explanation", load=_load_explanation, seconds=10),
            Part(name="burn", load=_load_burn, seconds=30),
        ),
    ),
)

"""Renders the output of `dwctl metrics graph`: a title, the plot, and a legend with statistics."""

from __future__ import annotations

from statistics import fmean

from dwctl.commands.features.metrics.figures import (
    describe_aggregation,
    format_metric_value,
    series_name,
    values_per_step,
)
from dwctl.commands.features.metrics.plot import Curve, plot
from dwctl.tables import Line
from dwctl.top.lines import justify_line, truncate_line, width_of_text
from dwd.base.units import natural_sort_key
lazy from dwd.pb.admin.v1 import metrics_pb2

STYLES = ("cyan", "yellow", "magenta", "green", "red", "bold")
FIGURE_CHARS = 12
ROWS_APART = 7
"""The maximum height of each plot when every series gets a separate plot."""


def render_graph(reply: metrics_pb2.QueryMetricsReply, *, width: int, rows: int, coloured: bool) -> list[Line]:
    """Draws the series with the highest peaks. Without colors, each series gets a separate plot."""
    result, times = reply.results[0], (reply.start_unix_ms, reply.end_unix_ms)
    highest = sorted(result.series, key=lambda series: -max(point.value for point in series.points))[: len(STYLES)]
    shown = sorted(highest, key=lambda series: natural_sort_key(series_name(series.labels)))
    names = [series_name(series.labels) for series in shown]
    curves = [
        Curve(values=values_per_step(series, reply), style=style) for series, style in zip(shown, STYLES, strict=False)
    ]
    title: Line = [
        (result.query.metric, "bold"),
        (f"  {describe_aggregation(result.query, reply.step_seconds)} ", "dim"),
    ]
    lines = [justify_line(title, [("UTC", "dim")], width), []]
    if coloured or len(curves) == 1:
        lines += [*plot(curves, result.unit, times, width=width, rows=rows), []]
    else:
        for name, curve in zip(names, curves, strict=True):
            lines += [[(name, "")], *plot([curve], result.unit, times, width=width, rows=min(rows, ROWS_APART)), []]
    lines += _render_legend(names, curves, result.unit, width)
    if hidden := len(result.series) - len(shown):
        lines.append([(f"{hidden} series with lower peaks not shown; filter with --where", "dim")])
    return [truncate_line(line, width) for line in lines]


def _render_legend(names: list[str], curves: list[Curve], unit: str, width: int) -> list[Line]:
    left = min(max(map(width_of_text, names)) + 3, width // 2)
    heads = ("last", "max", "mean", "min")[: max(1, (width - left) // FIGURE_CHARS)]
    lines: list[Line] = [[(" " * left + "".join(head.rjust(FIGURE_CHARS) for head in heads), "dim")]]
    for name, curve in zip(names, curves, strict=True):
        known = [value for value in curve.values if value is not None]
        figures = (curve.values[-1], max(known), fmean(known), min(known))[: len(heads)]
        texts = "".join(
            ("-" if value is None else format_metric_value(value, unit)).rjust(FIGURE_CHARS) for value in figures
        )
        lines.append([*justify_line([("━━ ", curve.style), (name, "")], [], left), (texts, "")])
    return lines

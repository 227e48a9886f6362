"""Renders the output of `dwctl metrics graph`: a title, the plot, and a legend with statistics.

The plot draws series as lines of Braille dots, with axes. A character holds two dots across and four down.

Source: Unicode, block "Braille Patterns": U+2800 plus one bit for each dot.
"""

import math
from collections.abc import Iterator, Sequence
from datetime import UTC, datetime
from statistics import fmean

from dwctl.commands.features.metrics.figures import (
    choose_display_unit,
    describe_aggregation,
    format_metric_value,
    series_name,
    values_per_step,
)
from dwctl.tables import Line
from dwctl.top.lines import justify_line, truncate_line, width_of_text
from dwd.base.frozen import frozen
from dwd.base.units import DAY_SECONDS, HOUR_SECONDS, natural_sort_key
lazy from dwd.pb.admin.v1 import metrics_pb2

STYLES = ("cyan", "yellow", "magenta", "green", "red", "bold")
FIGURE_CHARS = 12
ROWS_APART = 7
"""The maximum height of each plot when every series gets a separate plot."""
_BLANK = 0x2800
_DOTS = ((0x01, 0x02, 0x04, 0x40), (0x08, 0x10, 0x20, 0x80))
_TIME_STEPS = (
    *(10, 30, 60, 120, 300, 600, 900, 1_800),
    *(hours * HOUR_SECONDS for hours in (1, 2, 3, 6, 12)),
    *(days * DAY_SECONDS for days in (1, 2, 7, 14, 30, 60, 120, 400)),
)


@frozen
class Curve:
    """One line of a plot. Its values are evenly spaced across the plot's width, and None marks a gap."""

    values: Sequence[float | None]
    style: str = ""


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


def plot(curves: Sequence[Curve], unit: str, times_ms: tuple[int, int], *, width: int, rows: int) -> list[Line]:
    """Draws the curves as about `rows` lines of text, followed by the time axis. No line is wider than `width`.

    Where curves overlap, the first curve is drawn on top.
    """
    known = [value for curve in curves for value in curve.values if value is not None]
    ticks = _choose_ticks(min(0.0, *known), max(0.0, *known), unit, most=max(2, rows // 3))
    rows_per_tick = max(1, (rows - 1) // (len(ticks) - 1))
    rows, margin = rows_per_tick * (len(ticks) - 1) + 1, max(len(label) for _, label in ticks)
    columns = max(2, width - margin - 2)
    cells: dict[tuple[int, int], tuple[int, str]] = {}
    for curve in reversed(curves):
        for x, y in _rasterize(curve.values, ticks[0][0], ticks[-1][0], columns * 2, (rows - 1) * 4):
            # A tick marks the middle of its row, so the lowest value lies two dots below that row's top.
            row, down = divmod((rows - 1) * 4 - y + 2, 4)
            bits, _ = cells.get((row, x // 2), (0, ""))
            cells[row, x // 2] = (bits | _DOTS[x % 2][down], curve.style)
    lines = []
    for row in range(rows):
        tick, between = divmod(rows - 1 - row, rows_per_tick)
        axis = " " * margin + " │" if between else f"{ticks[tick][1]:>{margin}} ┤"
        lines.append([(axis, "dim"), *_render_row([cells.get((row, column)) for column in range(columns)])])
    return [*lines, *_render_time_axis(times_ms, margin, columns)]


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


def _choose_ticks(low: float, high: float, unit: str, *, most: int) -> list[tuple[float, str]]:
    """Returns labeled axis ticks at round values that cover the range from `low` to `high`."""
    high = high if high > low else low + 1
    size, name = choose_display_unit(max(-low, high), unit)
    rough = (high - low) / size / most
    power = 10 ** math.floor(math.log10(rough))
    step = next(power * factor for factor in (1, 2, 2.5, 5, 10) if power * factor >= rough * (1 - 1e-9))
    first = math.floor(low / size / step)
    last = max(first + 1, math.ceil(high / size / step - 1e-9))
    return [(n * step * size, f"{n * step:g}{name}" if n else "0") for n in range(first, last + 1)]


def _rasterize(
    values: Sequence[float | None], low: float, high: float, width_dots: int, height_dots: int
) -> Iterator[tuple[int, int]]:
    previous: tuple[int, int] | None = None
    for position, value in enumerate(values):
        if value is None:
            previous = None
            continue
        x = round(position * (width_dots - 1) / max(1, len(values) - 1))
        y = round((value - low) / (high - low) * height_dots)
        x0, y0 = previous or (x, y)
        length = max(abs(x - x0), abs(y - y0), 1)
        for n in range(length + 1):
            yield round(x0 + (x - x0) * n / length), round(y0 + (y - y0) * n / length)
        previous = x, y


def _render_row(cells: list[tuple[int, str] | None]) -> Line:
    while cells and cells[-1] is None:
        cells.pop()
    line: Line = []
    for cell in cells:
        text, style = (" ", line[-1][1] if line else "") if cell is None else (chr(_BLANK + cell[0]), cell[1])
        if line and line[-1][1] == style:
            text = line.pop()[0] + text
        line.append((text, style))
    return line


def _render_time_axis(times_ms: tuple[int, int], margin: int, columns: int) -> list[Line]:
    start, end = times_ms[0] / 1000, times_ms[1] / 1000
    seconds = max(1.0, end - start)
    step = next((candidate for candidate in _TIME_STEPS if candidate * columns / seconds >= 11), _TIME_STEPS[-1])
    rule, labels = ["─"] * columns, ""
    for tick_seconds in range(math.ceil(start / step) * step, int(end) + 1, step):
        column = round((tick_seconds - start) / seconds * (columns - 1))
        form = (
            "%m-%d"
            if tick_seconds % DAY_SECONDS == 0 and seconds > HOUR_SECONDS
            else "%H:%M:%S"
            if step < 60
            else "%H:%M"
        )
        label = datetime.fromtimestamp(tick_seconds, UTC).strftime(form)
        begin = margin + 2 + column - len(label) // 2
        if begin > len(labels) and begin + len(label) <= margin + 2 + columns:
            rule[column], labels = "┬", labels.ljust(begin) + label
    return [[(" " * margin + " └" + "".join(rule), "dim")], [(labels, "dim")]]

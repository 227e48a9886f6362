"""Draws series as lines of Braille dots, with axes. A character holds two dots across and four down.

Source: Unicode, block "Braille Patterns": U+2800 plus one bit for each dot.
"""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence
from datetime import UTC, datetime

from dwctl.commands.features.metrics.figures import scale_of
from dwctl.tables import Line
from dwd.base.frozen import frozen
from dwd.base.units import DAY_SECONDS, HOUR_SECONDS

_BLANK = 0x2800
_DOTS = ((0x01, 0x02, 0x04, 0x40), (0x08, 0x10, 0x20, 0x80))
_TIME_STEPS = (
    *(10, 30, 60, 120, 300, 600, 900, 1_800),
    *(hours * HOUR_SECONDS for hours in (1, 2, 3, 6, 12)),
    *(days * DAY_SECONDS for days in (1, 2, 7, 14, 30, 60, 120, 400)),
)


@frozen
class Curve:
    """Values at even distances from the plot's start to its end. None is a gap, and the line breaks there."""

    values: Sequence[float | None]
    style: str = ""


def plot(curves: Sequence[Curve], unit: str, times_ms: tuple[int, int], *, width: int, rows: int) -> list[Line]:
    """Returns about `rows` lines and the time axis, none wider than `width`. The first curve lies on top."""
    known = [value for curve in curves for value in curve.values if value is not None]
    ticks = _ticks(min(0.0, *known), max(0.0, *known), unit, most=max(2, rows // 3))
    apart = max(1, (rows - 1) // (len(ticks) - 1))
    rows, margin = apart * (len(ticks) - 1) + 1, max(len(label) for _, label in ticks)
    columns = max(2, width - margin - 2)
    cells: dict[tuple[int, int], tuple[int, str]] = {}
    for curve in reversed(curves):
        for x, y in _dots(curve.values, ticks[0][0], ticks[-1][0], columns * 2, (rows - 1) * 4):
            # A tick marks the middle of its row, so the lowest value lies two dots below that row's top.
            row, down = divmod((rows - 1) * 4 - y + 2, 4)
            bits, _ = cells.get((row, x // 2), (0, ""))
            cells[row, x // 2] = (bits | _DOTS[x % 2][down], curve.style)
    lines = []
    for row in range(rows):
        tick, between = divmod(rows - 1 - row, apart)
        axis = " " * margin + " │" if between else f"{ticks[tick][1]:>{margin}} ┤"
        lines.append([(axis, "dim"), *_row([cells.get((row, column)) for column in range(columns)])])
    return [*lines, *_time_axis(times_ms, margin, columns)]


def _ticks(low: float, high: float, unit: str, *, most: int) -> list[tuple[float, str]]:
    """Returns round values from `low` or less to `high` or more, each with its label."""
    high = high if high > low else low + 1
    size, name = scale_of(max(-low, high), unit)
    rough = (high - low) / size / most
    power = 10 ** math.floor(math.log10(rough))
    step = next(power * factor for factor in (1, 2, 2.5, 5, 10) if power * factor >= rough * (1 - 1e-9))
    first = math.floor(low / size / step)
    last = max(first + 1, math.ceil(high / size / step - 1e-9))
    return [(n * step * size, f"{n * step:g}{name}" if n else "0") for n in range(first, last + 1)]


def _dots(values: Sequence[float | None], low: float, high: float, across: int, up: int) -> Iterator[tuple[int, int]]:
    before: tuple[int, int] | None = None
    for position, value in enumerate(values):
        if value is None:
            before = None
            continue
        x = round(position * (across - 1) / max(1, len(values) - 1))
        y = round((value - low) / (high - low) * up)
        x0, y0 = before or (x, y)
        length = max(abs(x - x0), abs(y - y0), 1)
        for n in range(length + 1):
            yield round(x0 + (x - x0) * n / length), round(y0 + (y - y0) * n / length)
        before = x, y


def _row(cells: list[tuple[int, str] | None]) -> Line:
    while cells and cells[-1] is None:
        cells.pop()
    line: Line = []
    for cell in cells:
        text, style = (" ", line[-1][1] if line else "") if cell is None else (chr(_BLANK + cell[0]), cell[1])
        if line and line[-1][1] == style:
            text = line.pop()[0] + text
        line.append((text, style))
    return line


def _time_axis(times_ms: tuple[int, int], margin: int, columns: int) -> list[Line]:
    start, end = times_ms[0] / 1000, times_ms[1] / 1000
    seconds = max(1.0, end - start)
    step = next((one for one in _TIME_STEPS if one * columns / seconds >= 11), _TIME_STEPS[-1])
    rule, labels = ["─"] * columns, ""
    for at in range(math.ceil(start / step) * step, int(end) + 1, step):
        column = round((at - start) / seconds * (columns - 1))
        form = "%m-%d" if at % DAY_SECONDS == 0 and seconds > HOUR_SECONDS else "%H:%M:%S" if step < 60 else "%H:%M"
        label = datetime.fromtimestamp(at, UTC).strftime(form)
        begin = margin + 2 + column - len(label) // 2
        if begin > len(labels) and begin + len(label) <= margin + 2 + columns:
            rule[column], labels = "┬", labels.ljust(begin) + label
    return [[(" " * margin + " └" + "".join(rule), "dim")], [(labels, "dim")]]

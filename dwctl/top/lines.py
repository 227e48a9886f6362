"""Measures, cuts and fills lines that are made of styled pieces."""

from __future__ import annotations

from dwctl.tables import Line
from dwd.base.escaping import visible
from dwd.base.terminal import columns_of

ONE_WIDE = dict.fromkeys(map(ord, "▁▂▃▄▅▆▇█━╌─●▲…↑↓←→·"), "x")
"""The signs that top draws. Knowing them spares a look into the tables of Unicode for nearly every line."""


def width_of_text(text: str) -> int:
    return len(text) if text.isascii() else columns_of(text.translate(ONE_WIDE))


def width_of_line(line: Line) -> int:
    return sum(width_of_text(text) for text, _ in line)


def cut(line: Line, width: int) -> Line:
    """Returns the line in at most `width` columns, without characters that would steer a terminal."""
    line = [(visible(text), style) for text, style in line]
    if width_of_line(line) <= width:
        return line
    kept: Line = []
    room = width - 1
    for text, style in line:
        if width_of_text(text) > room:
            part = text[: max(0, room)]
            while width_of_text(part) > max(0, room):
                part = part[:-1]
            return [*kept, (f"{part}…" if part.strip() or text.strip() else part, style)] if width > 0 else []
        kept.append((text, style))
        room -= width_of_text(text)
    return kept


def spread(left: Line, right: Line, width: int, *, fill: tuple[str, str] = (" ", "")) -> Line:
    """Puts `right` at the right edge. `left` gives way to it."""
    room = width - width_of_line(right)
    left = cut(left, room)
    return [*left, (fill[0] * (room - width_of_line(left)), fill[1]), *right]

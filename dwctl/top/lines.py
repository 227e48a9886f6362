"""Measures, truncates and pads the screen lines of `dwctl top`. A line is a list of (text, style) pairs."""

from dwctl.tables import Line
from dwd.base.escaping import escape_invisible
from dwd.base.terminal import display_width

ONE_WIDE = dict.fromkeys(map(ord, "▁▂▃▄▅▆▇█━╌─●▲…↑↓←→·"), "x")
"""A translation table that replaces each single-width symbol of `dwctl top` with "x".

Most lines are plain ASCII after this replacement, so measuring them needs no Unicode width lookups.
"""


def width_of_text(text: str) -> int:
    return len(text) if text.isascii() else display_width(text.translate(ONE_WIDE))


def width_of_line(line: Line) -> int:
    return sum(width_of_text(text) for text, _ in line)


def truncate_line(line: Line, width: int) -> Line:
    """Escapes control characters and truncates the line to `width` columns."""
    line = [(escape_invisible(text), style) for text, style in line]
    if width_of_line(line) <= width:
        return line
    pieces: Line = []
    room = width - 1
    for text, style in line:
        if width_of_text(text) > room:
            part = text[: max(0, room)]
            while width_of_text(part) > max(0, room):
                part = part[:-1]
            return [*pieces, (f"{part}…" if part.strip() or text.strip() else part, style)] if width > 0 else []
        pieces.append((text, style))
        room -= width_of_text(text)
    return pieces


def justify_line(left: Line, right: Line, width: int, *, fill: tuple[str, str] = (" ", "")) -> Line:
    """Aligns `right` to the right edge, and truncates `left` to make room."""
    room = width - width_of_line(right)
    left = truncate_line(left, room)
    return [*left, (fill[0] * (room - width_of_line(left)), fill[1]), *right]

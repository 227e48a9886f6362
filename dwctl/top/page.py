"""Lays out the header, panels and key hints of `dwctl top` for any screen size."""

from collections.abc import Iterator, Sequence

from dwctl.tables import PADDING, Column, Line, Table, select_visible_columns
from dwctl.top.cells import NUMBER_CHARS
from dwctl.top.head import render_header
from dwctl.top.lines import justify_line, truncate_line, width_of_line, width_of_text
from dwctl.top.panels import Panel, Row
from dwctl.top.rates import Rates
from dwctl.top.view import KEYS, View
from dwd.base.escaping import escape_invisible
from dwd.base.frozen import frozen
from dwd.base.terminal import wrap_to_width
lazy from dwd.pb.admin.v1 import diagnosis_pb2

AIRY_LINES = 36
"""The minimum screen height at which a blank line is added above each panel."""
FIGURE_CHARS = 16
TURNS = {"nodes": 5, "shards": 2, "jobs": 2, "alerts": 2}
"""The number of table rows that each panel gets per turn when the free screen lines are assigned round-robin.

A panel that is not listed gets one row per turn.
"""
HINTS = (
    ("q", "quit"),
    ("?", "keys"),
    ("tab", "panel"),
    ("enter", "open"),
    ("s", "sort"),
    ("/", "filter"),
    ("z", "zoom"),
)


@frozen
class Picture:
    """The data to display. `trouble` explains why it is out of date, if it is."""

    found: diagnosis_pb2.Overview
    rates: Rates
    panels: Sequence[Panel]
    trouble: str = ""


def render_screen(picture: Picture, view: View, width: int, height: int) -> list[Line]:
    """Renders the whole screen as exactly `height` lines, none wider than `width`."""
    lines = render_header(picture.found, picture.rates, width, reasons_max=max(1, height // 12))
    if picture.trouble:
        lines[0] = justify_line([(f" {picture.trouble}", "bold red reverse")], [], width, fill=(" ", "red reverse"))
    room = max(0, height - 1 - len(lines))
    if view.helping:
        lines += _render_fields("keys", KEYS, view, width, room)
    elif view.opened:
        lines += _render_row_details(picture.panels[view.focus], view, width, room)
    else:
        lines += _render_panels(picture.panels, view, width, room, airy=height >= AIRY_LINES)
    body = (lines + [[]] * height)[: max(0, height - 1)]
    return [truncate_line(line, width) for line in (*body, _render_footer(view, width))][:height]


def render_snapshot(picture: Picture, view: View, width: int) -> list[Line]:
    """Renders the header and all rows of every panel, for output that is not limited to one screen."""
    lines = render_header(picture.found, picture.rates, width, reasons_max=len(picture.found.status.reasons) + 1)
    return append_panels(lines, picture.panels, view, width)


def append_panels(lines: list[Line], panels: Sequence[Panel], view: View, width: int) -> list[Line]:
    """Appends every panel, with all rows that pass the filter, to `lines`. Returns the lines cut to `width`."""
    for number, panel in enumerate(panels):
        rows = view.rows(panel)
        lines += [[], *_render_panel(number, panel, rows, view, width, len(rows), live=False)]
    return [truncate_line(line, width) for line in lines]


def _render_panels(panels: Sequence[Panel], view: View, width: int, room: int, *, airy: bool) -> Iterator[Line]:
    rows = {number: view.rows(panel) for number, panel in enumerate(panels) if number == view.focus or not view.zoomed}
    allotted: dict[int, int] = {}
    for number in sorted(rows, key=lambda index: index != view.focus):
        least = airy + 1 + (panels[number].headed + 1 if rows[number] else 0)
        if least <= room:
            allotted[number], room = min(1, len(rows[number])), room - least
    while room and (wanting := [number for number in sorted(allotted) if allotted[number] < len(rows[number])]):
        for number in wanting:
            more = min(room, TURNS.get(panels[number].name, 1), len(rows[number]) - allotted[number])
            allotted[number], room = allotted[number] + more, room - more
    for number in sorted(allotted):
        yield from [[]] * airy
        yield from _render_panel(number, panels[number], rows[number], view, width, allotted[number], live=True)


def _render_panel(
    number: int, panel: Panel, rows: list[Row], view: View, width: int, count: int, *, live: bool
) -> list[Line]:
    focused = live and number == view.focus
    position = view.cursor_position(panel, rows) if focused else 0
    first = max(0, min(position - count // 2, len(rows) - count))
    on_screen = rows[first : first + count]
    column, descending = view.sort_order(panel)
    summary = f"{first + 1}-{first + count} of {len(rows)}" if count < len(rows) else str(len(rows) or "none")
    sorting = f"by {panel.columns[column].name} {'↓' if descending else '↑'}" if focused and rows else ""
    lines = [
        _render_title_bar(
            f"{number + 1} {panel.name}" if live else panel.name, summary, sorting, width, focused=focused
        )
    ]
    if not on_screen:
        return lines
    sizes = _fit_column_widths(panel, on_screen, width - 2, keep=column)
    if panel.headed:
        names = [
            (heading.name, "bold cyan" if focused and i == column else "dim") for i, heading in enumerate(panel.columns)
        ]
        lines.append([(" ", ""), *_align_cells(panel, sizes, names)])
    for index, row in enumerate(on_screen, first):
        line = _align_cells(panel, sizes, [(escape_invisible(cell.text), cell.style) for cell in row.cells])
        if focused and index == position:
            text = "".join(text for text, _ in line)
            lines.append(justify_line([(f">{text}", "reverse")], [], width, fill=(" ", "reverse")))
        else:
            lines.append([(" ", ""), *line])
    return lines


def _fit_column_widths(panel: Panel, rows: Sequence[Row], width: int, *, keep: int) -> dict[int, int]:
    """Maps the index of each column that fits to its width. The sort column, `keep`, is always included."""
    widths = [
        max(
            len(column.name) * panel.headed,
            NUMBER_CHARS * column.is_number,
            *(width_of_text(escape_invisible(row.cells[i].text)) for row in rows),
        )
        for i, column in enumerate(panel.columns)
    ]
    columns = tuple(Column(name="", rank=0 if i == keep else column.rank) for i, column in enumerate(panel.columns))
    sketch = Table(title=panel.name, columns=columns, rows=(tuple("x" * size for size in widths),))
    return {i: widths[i] for i in select_visible_columns(sketch, width)}


def _align_cells(panel: Panel, sizes: dict[int, int], cells: Line) -> Line:
    line: Line = []
    for i, size in sizes.items():
        text, style = cells[i]
        free = " " * (size - width_of_text(text))
        before, after = (free, "") if panel.columns[i].is_number else ("", free)
        line += [(before, ""), (text, style), (after + " " * PADDING, "")]
    return line[:-1]


def _render_title_bar(title: str, text: str, remark: str, width: int, *, focused: bool) -> Line:
    style = "cyan" if focused else "dim"
    left: Line = [("─ ", style), (title, "bold cyan" if focused else "bold"), (f" · {text} " if text else " ", "dim")]
    right: Line = [(f" {remark} ", "dim"), ("─", style)] if remark else []
    return justify_line(left, right if width_of_line([*left, *right]) < width else [], width, fill=("─", style))


def _render_row_details(panel: Panel, view: View, width: int, room: int) -> list[Line]:
    row = next((candidate for candidate in panel.rows if candidate.key == view.cursor.get(panel.name)), None)
    if row is None:
        return _render_fields(panel.name, [("gone", "This row no longer exists.")], view, width, room)
    pairs = list(zip(panel.columns, row.cells, strict=True))[1:]
    words = [(column.name, cell.text.strip()) for column, cell in pairs if not column.is_number]
    figures = [f"{column.name} {cell.text}".ljust(FIGURE_CHARS) for column, cell in pairs if column.is_number]
    across = max(1, width * 2 // 3 // FIGURE_CHARS)
    grid = [("" if n else "figures", "".join(figures[n : n + across]).rstrip()) for n in range(0, len(figures), across)]
    facts = [*words, *grid, *row.details()]
    return _render_fields(f"{panel.columns[0].name} {row.cells[0].text}", facts, view, width, room)


def _render_fields(title: str, facts: Sequence[tuple[str, str]], view: View, width: int, room: int) -> list[Line]:
    """Renders a list of labeled values, and keeps the view from scrolling past the end of the list."""
    labels = min(max(len(name) for name, _ in facts), width // 3)
    lines: list[Line] = []
    for name, text in facts:
        for number, part in enumerate(wrap_to_width(escape_invisible(text), max(1, width - labels - PADDING - 2))):
            label = justify_line([("" if number else name, "dim")], [], labels)
            lines.append([(" ", ""), *label, (" " * PADDING, ""), (part, "")])
    view.scrolled = max(0, min(view.scrolled, len(lines) - (room - 1)))
    more = "more ↓" if view.scrolled + room - 1 < len(lines) else ""
    return [_render_title_bar(title, "", more, width, focused=True), *lines[view.scrolled :]][:room]


def _render_footer(view: View, width: int) -> Line:
    if view.typing:
        return [
            (" filter: ", "bold cyan"),
            (view.wanted, "bold"),
            (" ", "reverse"),
            ("  enter applies, esc clears", "dim"),
        ]
    line: Line = [(f" /{view.wanted} ", "bold yellow reverse")] if view.wanted else []
    back = view.opened or view.helping
    for key, does in (("q", "quit"), ("esc", "back"), ("↑↓", "scroll")) if back else HINTS:
        hint = [(f" {key}", "bold cyan"), (f" {does} ", "dim")]
        if width_of_line([*line, *hint]) <= width:
            line += hint
    return line

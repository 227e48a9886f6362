"""Lays out tables to fit the terminal, or as tab-separated lines for pipes."""

from collections.abc import Iterable, Iterator, Sequence
from itertools import zip_longest

lazy from rich.text import Text

from dwd.base.escaping import escape_invisible
from dwd.base.frozen import frozen
from dwd.base.terminal import display_width, wrap_to_width
from dwd.base.units import format_time

ID_CHARS = 8
"""The length of an abbreviated ID on a terminal. Pipes and JSON get full IDs."""
PADDING = 3
"""Characters between two columns."""
FOLDED_CHARS_MIN = 24
"""The minimum width of a wrapped column. Shorter text is never wrapped, so names, times and numbers stay intact."""
NUMBERED = frozenset({"group", "shard", "epoch"})
"""Numeric columns that hold identifiers rather than quantities."""
COLOURS = {
    "acknowledged": "yellow",
    "active": "green",
    "applied": "green",
    "at risk": "yellow",
    "backing_off": "yellow",
    "blocks": "red",
    "burning": "red",
    "busy": "green",
    "changed": "red",
    "clean": "green",
    "critical": "bold red",
    "current": "green",
    "dead": "red",
    "delivered": "green",
    "different": "red",
    "degraded": "yellow",
    "disabled": "yellow",
    "done": "green",
    "down": "red",
    "drained": "yellow",
    "draining": "yellow",
    "enforced": "green",
    "equal": "green",
    "exhausted": "red",
    "failed": "red",
    "fails": "red",
    "fenced": "red",
    "finalized": "green",
    "firing": "red",
    "foreign writes": "red",
    "overlap": "red",
    "healthy": "green",
    "high": "red",
    "idle": "green",
    "in sync": "green",
    "incomplete": "red",
    "kept": "green",
    "leader": "bold green",
    "lost": "red",
    "low": "yellow",
    "maintenance": "yellow",
    "medium": "yellow",
    "missing": "red",
    "muted": "dim",
    "no data": "dim",
    "none": "red",
    "ok": "green",
    "not assessed": "yellow",
    "not kept": "red",
    "passed": "green",
    "paused": "yellow",
    "probe": "yellow",
    "quarantined": "red",
    "refused": "red",
    "replicate": "green",
    "retired": "dim",
    "running": "green",
    "safe": "green",
    "sending": "green",
    "slow": "yellow",
    "snapshot": "yellow",
    "stopped": "red",
    "throttled": "green",
    "unreachable": "red",
    "unreadable": "red",
    "unhealthy": "red",
    "unjudged": "yellow",
    "unjustified": "red",
    "unreviewed": "yellow",
    "up": "green",
    "vulnerable": "red",
    "violated": "red",
    "waived": "yellow",
    "warning": "yellow",
}
"""The color of each state. The state's name is always printed too."""


@frozen
class Column:
    """A table column.

    On a narrow terminal, columns are hidden in order of `rank`, highest first. A column of rank 0 is never hidden.
    """

    name: str
    rank: int = 0
    is_id: bool = False
    is_state: bool = False
    is_number: bool = False
    folded_chars: int = FOLDED_CHARS_MIN
    """The width reserved for this column if it comes last and its text must wrap.

    Optional columns are hidden until this much space is free.
    """


@frozen
class Table:
    """A titled table. Its cells hold unescaped text, which may contain line breaks and other control characters."""

    title: str
    columns: tuple[Column, ...]
    rows: tuple[tuple[str, ...], ...]


Line = list[tuple[str, str]]
"""Pieces of text, each with its style."""


def table(title: str, columns: Iterable[str | Column], rows: Iterable[Sequence[str]]) -> Table:
    definitions = tuple(c if isinstance(c, Column) else Column(name=c) for c in columns)
    return Table(title=title, columns=definitions, rows=tuple(tuple(row) for row in rows))


def to_tsv_lines(found: Table) -> Iterator[str]:
    """Yields the table as tab-separated lines with all columns: a header line, then exactly one line per row."""
    yield "\t".join(escape_invisible(column.name) for column in found.columns)
    for row in found.rows:
        yield "\t".join(map(escape_invisible, row))


def list_row_identifiers(found: Table) -> list[str]:
    """Returns the identifier of each row, which is what --quiet prints.

    The identifier comes from a column that is never hidden (rank 0). A column of device or block IDs is preferred.
    Otherwise the first column that does not hold a quantity is used.
    """
    staying = [i for i, column in enumerate(found.columns) if not column.rank]
    staying.sort(key=lambda i: not (found.columns[i].is_id and found.columns[i].name in {"device", "block"}))
    named = (i for i in staying if not found.columns[i].is_number or found.columns[i].name in NUMBERED)
    position = next(named, 0)
    return [row[position] for row in found.rows]


def select_visible_columns(found: Table, width: int) -> tuple[int, ...]:
    """Returns the positions of the columns that a terminal of this width shows."""
    return _select_columns(found.columns, _measure_columns(found.columns, _escape_cells(found)), width)


def lay_out_table(found: Table, width: int) -> list[Line]:
    """Lays out a table as lines that are at most `width` characters wide.

    Ranked columns are hidden, highest first, until the rest fit. Long text wraps within its own column. If the table
    still does not fit, each row becomes a block with one field per line.
    """
    cells = _escape_cells(found)
    widths = _measure_columns(found.columns, cells)
    chosen = _select_columns(found.columns, widths, width)
    columns, sizes = [found.columns[i] for i in chosen], _shrink_columns([widths[i] for i in chosen], width)
    if _compute_total_width(sizes) > width:
        return list(_render_rows_vertically(found.columns, cells, width))
    lines = list(_render_row(columns, sizes, [(column.name, "bold") for column in columns]))
    lines.append([("─" * _compute_total_width(sizes), "")])
    for row in cells:
        lines += _render_row(columns, sizes, [(row[i], _choose_style(found.columns[i], row[i])) for i in chosen])
    return lines


def to_rich_text(found: Table, width: int) -> Text:
    """Lays out the table as `rich` text, for use within a larger page."""
    return Text("\n", no_wrap=True).join(Text.assemble(*line) for line in lay_out_table(found, width))


def format_utc(unix_ms: int) -> str:
    """Formats Unix milliseconds as UTC, such as "2026-03-01 12:00:00Z". Zero becomes "-"."""
    return format_time(unix_ms) if unix_ms else "-"


def add_revocation_warning(what: str) -> str:
    """Appends a warning that disconnected nodes still accept a revoked credential."""
    return f"{what}\na disconnected node still accepts it for reads that need no quorum, until it reconnects"


def _escape_cells(source: Table) -> list[list[str]]:
    cut = [ID_CHARS if column.is_id else None for column in source.columns]
    return [[escape_invisible(cell)[:end] for cell, end in zip(row, cut, strict=True)] for row in source.rows]


def _measure_columns(columns: Sequence[Column], cells: Sequence[Sequence[str]]) -> list[int]:
    return [max([len(column.name), *(display_width(row[i]) for row in cells)]) for i, column in enumerate(columns)]


def _compute_total_width(sizes: Sequence[int]) -> int:
    """Returns the total width of columns with these sizes, including the padding between them."""
    return sum(sizes) + PADDING * (len(sizes) - 1)


def _select_columns(columns: Sequence[Column], widths: Sequence[int], width: int) -> tuple[int, ...]:
    """Returns the indexes of the columns that fit in `width`.

    The last column needs at most `folded_chars`, because its text is wrapped before any column is hidden.
    """
    chosen = list(range(len(columns)))
    while (
        _compute_total_width(
            [*(widths[i] for i in chosen[:-1]), min(widths[chosen[-1]], columns[chosen[-1]].folded_chars)]
        )
        > width
    ):
        least = max(chosen, key=lambda i: (columns[i].rank, i))
        if not columns[least].rank or len(chosen) == 1:
            break
        chosen.remove(least)
    return tuple(chosen)


def _shrink_columns(widths: Sequence[int], width: int) -> list[int]:
    """Narrows the last column, then the widest ones, but none below FOLDED_CHARS_MIN."""
    sizes = list(widths)
    for i in (-1, *sorted(range(len(sizes)), key=lambda i: -sizes[i])):
        sizes[i] = min(sizes[i], max(FOLDED_CHARS_MIN, sizes[i] - (_compute_total_width(sizes) - width)))
    return sizes


def _choose_style(column: Column, cell: str) -> str:
    return COLOURS.get(cell, COLOURS.get(cell.partition(" ")[0].rstrip(",:"), "")) if column.is_state else ""


def _render_row(columns: Sequence[Column], sizes: Sequence[int], cells: Line) -> Iterator[Line]:
    parts = [wrap_to_width(text, size) for (text, _), size in zip(cells, sizes, strict=True)]
    for texts in zip_longest(*parts, fillvalue=""):
        line: Line = []
        gap = 0
        for column, size, text, (_, style) in zip(columns, sizes, texts, cells, strict=True):
            free = size - display_width(text)
            before, after = (free, 0) if column.is_number else (0, free)
            gap += before
            if text:
                line += [(" " * gap, ""), (text, style)]
                gap = 0
            gap += after + PADDING
        yield line


def _render_rows_vertically(columns: Sequence[Column], cells: Sequence[Sequence[str]], width: int) -> Iterator[Line]:
    labels = min(max(len(column.name) for column in columns), width // 2)
    pair, sizes = (Column(name="fact"), Column(name="value")), (labels, width - labels - PADDING)
    for number, row in enumerate(cells):
        if number:
            yield []
        for column, cell in zip(columns, row, strict=True):
            yield from _render_row(pair, sizes, [(column.name, "bold"), (cell, _choose_style(column, cell))])

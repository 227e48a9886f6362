"""Tables for people: which columns fit the terminal, how cells look; tab-separated lines where the output is piped."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from itertools import zip_longest
from typing import TYPE_CHECKING

from dwd.base.escaping import visible
from dwd.base.former_paths import offer_moved_names
from dwd.base.frozen import frozen
from dwd.base.terminal import columns_of, folded
from dwd.base.units import format_time

if TYPE_CHECKING:
    from rich.text import Text

ID_CHARS = 8
"""Of an id, on a terminal: enough to tell nodes and devices apart. Pipes and JSON get ids whole."""
PADDING = 3
"""Characters between two columns."""
FOLDED_CHARS_MIN = 24
"""Only text that is longer folds, so that no name, time or figure is broken."""
NUMBERED = frozenset({"group", "shard", "epoch"})
"""Columns whose numbers are names."""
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
    "healthy": "green",
    "high": "red",
    "idle": "green",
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
"""What a state looks like; the word itself always stands there too."""


@frozen
class Column:
    """`rank` 0 always stays; where the terminal is narrow the highest ranks are left out first."""

    name: str
    rank: int = 0
    is_id: bool = False
    is_state: bool = False
    is_number: bool = False
    folded_chars: int = FOLDED_CHARS_MIN
    """A last column wants this much before ranked ones may stay beside it."""


@frozen
class Table:
    """`columns` given as plain strings always stay. The cells of `rows` are exact: a key may hold a line break."""

    title: str
    columns: tuple[Column, ...]
    rows: tuple[tuple[str, ...], ...]


Line = list[tuple[str, str]]
"""Pieces of text, each with its style."""


def table(title: str, columns: Iterable[str | Column], rows: Iterable[Sequence[str]]) -> Table:
    made = tuple(c if isinstance(c, Column) else Column(name=c) for c in columns)
    return Table(title=title, columns=made, rows=tuple(tuple(row) for row in rows))


def plain(found: Table) -> Iterator[str]:
    """Yields tab-separated lines with all columns, names first. One row is one line."""
    yield "\t".join(visible(column.name) for column in found.columns)
    for row in found.rows:
        yield "\t".join(map(visible, row))


def names(found: Table) -> list[str]:
    """Returns what each row is about: the first column that always stays and is no quantity.

    A device or a block comes before the node or the time beside it.
    """
    staying = [i for i, column in enumerate(found.columns) if not column.rank]
    staying.sort(key=lambda i: not (found.columns[i].is_id and found.columns[i].name in {"device", "block"}))
    named = (i for i in staying if not found.columns[i].is_number or found.columns[i].name in NUMBERED)
    position = next(named, 0)
    return [row[position] for row in found.rows]


def shown(found: Table, width: int) -> tuple[int, ...]:
    """Returns the positions of the columns that a terminal of this width shows."""
    return _chosen(found.columns, _widths(found.columns, _cells(found)), width)


def laid_out(found: Table, width: int) -> list[Line]:
    """Returns lines of at most `width` columns.

    Ranked columns are left out until the rest fits. Long text folds within its own column, and only there. Where even
    that does not fit, each row becomes a block with one fact a line.
    """
    cells = _cells(found)
    widths = _widths(found.columns, cells)
    chosen = _chosen(found.columns, widths, width)
    columns, sizes = [found.columns[i] for i in chosen], _squeezed([widths[i] for i in chosen], width)
    if _total(sizes) > width:
        return list(_blocks(found.columns, cells, width))
    lines = list(_row(columns, sizes, [(column.name, "bold") for column in columns]))
    lines.append([("─" * _total(sizes), "")])
    for row in cells:
        lines += _row(columns, sizes, [(row[i], _style(found.columns[i], row[i])) for i in chosen])
    return lines


def for_terminal(found: Table, width: int) -> Text:
    """Returns the table as a part of a page that rich draws."""
    from rich.text import Text

    return Text("\n", no_wrap=True).join(Text.assemble(*line) for line in laid_out(found, width))


def when(unix_ms: int) -> str:
    """Unix milliseconds as UTC: "2026-03-01 12:00:00Z"."""
    return format_time(unix_ms) if unix_ms else "-"


def revoked(what: str) -> str:
    """Adds what a revocation cannot reach."""
    return f"{what}\na disconnected node still accepts it for reads that need no quorum, until it reconnects"


def _cells(found: Table) -> list[list[str]]:
    cut = [ID_CHARS if column.is_id else None for column in found.columns]
    return [[visible(cell)[:end] for cell, end in zip(row, cut, strict=True)] for row in found.rows]


def _widths(columns: Sequence[Column], cells: Sequence[Sequence[str]]) -> list[int]:
    return [max([len(column.name), *(columns_of(row[i]) for row in cells)]) for i, column in enumerate(columns)]


def _total(sizes: Sequence[int]) -> int:
    return sum(sizes) + PADDING * (len(sizes) - 1)


def _chosen(columns: Sequence[Column], widths: Sequence[int], width: int) -> tuple[int, ...]:
    """A last column that holds long text counts as folded: a reason in two lines is better than none."""
    chosen = list(range(len(columns)))
    while (
        _total([*(widths[i] for i in chosen[:-1]), min(widths[chosen[-1]], columns[chosen[-1]].folded_chars)]) > width
    ):
        least = max(chosen, key=lambda i: (columns[i].rank, i))
        if not columns[least].rank or len(chosen) == 1:
            break
        chosen.remove(least)
    return tuple(chosen)


def _squeezed(widths: Sequence[int], width: int) -> list[int]:
    """Narrows the last column, then the widest ones, but none below FOLDED_CHARS_MIN."""
    sizes = list(widths)
    for i in (-1, *sorted(range(len(sizes)), key=lambda i: -sizes[i])):
        sizes[i] = min(sizes[i], max(FOLDED_CHARS_MIN, sizes[i] - (_total(sizes) - width)))
    return sizes


def _style(column: Column, cell: str) -> str:
    return COLOURS.get(cell, COLOURS.get(cell.partition(" ")[0].rstrip(",:"), "")) if column.is_state else ""


def _row(columns: Sequence[Column], sizes: Sequence[int], cells: Line) -> Iterator[Line]:
    parts = [folded(text, size) for (text, _), size in zip(cells, sizes, strict=True)]
    for texts in zip_longest(*parts, fillvalue=""):
        line: Line = []
        gap = 0
        for column, size, text, (_, style) in zip(columns, sizes, texts, cells, strict=True):
            free = size - columns_of(text)
            before, after = (free, 0) if column.is_number else (0, free)
            gap += before
            if text:
                line += [(" " * gap, ""), (text, style)]
                gap = 0
            gap += after + PADDING
        yield line


def _blocks(columns: Sequence[Column], cells: Sequence[Sequence[str]], width: int) -> Iterator[Line]:
    labels = min(max(len(column.name) for column in columns), width // 2)
    pair, sizes = (Column(name="fact"), Column(name="value")), (labels, width - labels - PADDING)
    for number, row in enumerate(cells):
        if number:
            yield []
        for column, cell in zip(columns, row, strict=True):
            yield from _row(pair, sizes, [(column.name, "bold"), (cell, _style(column, cell))])


offer_moved_names(__name__)

"""The one table: a row for each figure, a column for each size, and each cell beside the last kept one."""

import json
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from enum import StrEnum
from pathlib import Path

from rich import box
from rich.table import Table

KEPT = Path(__file__).with_name("kept.json")


class How(StrEnum):
    COUNTED = "c"
    SIMULATED = "s"
    TIMED = "t"


LEGEND = (
    "c: counted; the same on every machine. s: simulated time, in which work takes none; the same on every machine.\n"
    "t: processor time or memory of this machine. In brackets: the change since the kept table. !: an aim is missed."
)
NOISE = {How.COUNTED: 0.005, How.SIMULATED: 0.005, How.TIMED: 0.25}
"""A change by a smaller share than this is not shown."""


@dataclass(frozen=True, slots=True)
class Row:
    """`aim` is the most that the figure may be, at every size."""

    name: str
    how: How
    aim: float | None = None


Figures = dict[Row, float]
Cells = Mapping[str, Mapping[str, Mapping[str, float]]]
"""Figures by section, row and size."""


def timed[T](work: Callable[[], T]) -> tuple[T, float]:
    """Return what `work` does, and its seconds of processor."""
    began = time.process_time()
    return work(), time.process_time() - began


def kept() -> tuple[str, Cells]:
    """Return what the kept table says of its run, and its figures."""
    if not KEPT.exists():
        return "none is kept yet", {}
    found = json.loads(KEPT.read_text())
    return found["run"], found["figures"]


def keep(run: str, sections: Mapping[str, Mapping[int, Figures]]) -> None:
    figures: dict[str, dict[str, dict[str, float]]] = {}
    for title, by_size in sections.items():
        for size, found in by_size.items():
            for row, value in found.items():
                figures.setdefault(title, {}).setdefault(row.name, {})[str(size)] = float(f"{value:.4g}")
    KEPT.write_text(json.dumps({"run": run, "figures": figures}, indent=1) + "\n")


def missed(sections: Mapping[str, Mapping[int, Figures]]) -> bool:
    return any(_misses(*one) for by_size in sections.values() for found in by_size.values() for one in found.items())


def drawn(sizes: Sequence[int], sections: Mapping[str, Mapping[int, Figures]], before: Cells) -> Table:
    table = Table("nodes", "", box=box.SIMPLE_HEAD, pad_edge=False)
    for size in sizes:
        table.add_column(f"{size:,}", justify="right", no_wrap=True)
    for title, by_size in sections.items():
        table.add_row(title, style="bold")
        for row in dict.fromkeys(row for size in reversed(sizes) for row in by_size[size]):
            earlier = before.get(title, {}).get(row.name, {})
            cells = (cell(row, by_size[size].get(row), earlier.get(str(size))) for size in sizes)
            table.add_row(f"  {row.name}" + ("" if row.aim is None else f" (≤ {row.aim:g})"), row.how, *cells)
    return table


def cell(row: Row, value: float | None, earlier: float | None) -> str:
    if value is None:
        return "-"
    text = f"{value:,.0f}" if value >= 100 else f"{float(f'{value:.3g}'):g}"
    if earlier is not None and abs(value - earlier) > NOISE[row.how] * earlier:
        text += f" ({value / earlier - 1:+.0%})" if earlier else " (was 0)"
    return f"{text} !" if _misses(row, value) else text


def _misses(row: Row, value: float) -> bool:
    return row.aim is not None and value > row.aim

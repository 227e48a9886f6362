"""Prints a table whose figures `perf.harness.aims.judged` has compared with their aims."""

from collections.abc import Sequence

from rich.console import Console
from rich.table import Table


def show_table(title: str, heads: Sequence[str], rows: Sequence[Sequence[str]]) -> bool:
    """Prints the table, and returns whether it misses an aim."""
    table = Table(*heads, title=f"{title}; (aim), ! missed")
    for row in rows:
        table.add_row(*row)
    Console(width=110).print(table)
    return any(text.endswith("!") for row in rows for text in row)

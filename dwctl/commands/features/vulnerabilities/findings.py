"""Formats vulnerability findings and sets the exit code from the scan verdicts."""

from collections.abc import Collection, Iterable
from typing import NamedTuple

import typer

from dwctl.tables import Column, Table, table
from dwd.base.exits import Exit
from dwd.base.units import join_first_few


class Row(NamedTuple):
    advisory: str
    severity: str
    score: float | None
    component: str
    fixed_in: str
    state: str
    places: Collection[str]
    summary: str


def findings_table(rows: Iterable[Row]) -> Table:
    columns = (
        "advisory",
        Column(name="severity", is_state=True),
        Column(name="score", rank=2, is_number=True),
        "component",
        Column(name="fixed in", rank=1),
        Column(name="state", is_state=True),
        Column(name="found in", rank=3),
        Column(name="summary", rank=4, folded_chars=40),
    )
    cells = (
        (
            row.advisory,
            row.severity,
            "-" if row.score is None else f"{row.score:.1f}",
            row.component,
            row.fixed_in or "-",
            row.state,
            join_first_few(row.places, 3),
            row.summary,
        )
        for row in rows
    )
    return table("findings", columns, cells)


def exit_on_bad_verdict(verdicts: Collection[str]) -> None:
    """Ends the command with a nonzero exit code unless every scan verdict is "clean" or "tolerated".

    The code is `Exit.FAILED` if any verdict is "vulnerable", and `Exit.UNAVAILABLE` otherwise.
    """
    if "vulnerable" in verdicts:
        raise typer.Exit(Exit.FAILED)
    if not {"clean", "tolerated"}.issuperset(verdicts):
        raise typer.Exit(Exit.UNAVAILABLE)

"""Shows findings of vulnerabilities, and ends a verb by their verdict."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from typing import NamedTuple

import typer

from dwctl.tables import Column, Table, table
from dwd.base.exits import Exit
from dwd.base.units import first_few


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
            one.advisory,
            one.severity,
            "-" if one.score is None else f"{one.score:.1f}",
            one.component,
            one.fixed_in or "-",
            one.state,
            first_few(one.places, 3),
            one.summary,
        )
        for one in rows
    )
    return table("findings", columns, cells)


def exit_by(verdicts: Collection[str]) -> None:
    """A verdict that this release does not know is unknown too."""
    if "vulnerable" in verdicts:
        raise typer.Exit(Exit.FAILED)
    if not {"clean", "tolerated"}.issuperset(verdicts):
        raise typer.Exit(Exit.UNAVAILABLE)

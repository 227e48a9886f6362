"""A report as plain text in tables. The forms only lay it out, and each of them escapes every text."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

GOOD, BAD, INK, RULE = "#17703a", "#b3261e", "#1c2733", "#d5dae0"


@dataclass(frozen=True, slots=True)
class Bar:
    """Its length is a share of its column, and its colour is that of the verdict."""

    share: float
    verdict: str


@dataclass(frozen=True, slots=True)
class Section:
    """A table. `shares` are the widths of its columns in percent.

    `bars`, one for each row, fill the rest of the width. `head` may have one more word for them.
    """

    title: str
    shares: tuple[int, ...]
    head: tuple[str, ...]
    rows: Sequence[tuple[str, ...]]
    bars: Sequence[Bar] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class Sheet:
    title: str
    verdict: str
    summary: str
    sections: Sequence[Section]

    def filled(self) -> list[Section]:
        """Returns the tables that have rows."""
        return [one for one in self.sections if one.rows]


def colour(text: str) -> str:
    """Returns the colour of a cell."""
    if text in {"passed", "met"}:
        return GOOD
    return BAD if text in {"failed", "timed out", "stopped", "missed"} else INK

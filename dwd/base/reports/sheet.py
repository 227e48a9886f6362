"""Defines `Sheet`, the content of a report as plain-text tables, independent of the output format.

The HTML, Markdown and PDF renderers each lay out a `Sheet` and escape all of its text.
"""

from collections.abc import Sequence

from dwd.base.frozen import frozen

GOOD, BAD, DOUBT, INK, RULE = "#17703a", "#b3261e", "#8a5a00", "#1c2733", "#d5dae0"
_COLOURS = {
    **dict.fromkeys(("passed", "met", "enforced", "in place"), GOOD),
    **dict.fromkeys(("failed", "timed out", "stopped", "missed", "violated", "not in place"), BAD),
    **dict.fromkeys(("not assessed", "not tested"), DOUBT),
}


@frozen(kw_only=False)
class Bar:
    """A chart bar. `share` is the fraction of the column that it fills, and `verdict` selects its color."""

    share: float
    verdict: str


@frozen(kw_only=False)
class Section:
    """A table. `shares` are the widths of its columns in percent.

    `bars`, one for each row, fill the rest of the width. `head` may have an extra heading for them. `note` goes
    between the title and the table.
    """

    title: str
    shares: tuple[int, ...]
    head: tuple[str, ...]
    rows: Sequence[tuple[str, ...]]
    bars: Sequence[Bar] = ()
    note: str = ""


@frozen
class Sheet:
    title: str
    verdict: str
    summary: str
    sections: Sequence[Section]
    footer: str = ""
    """A line that is printed at the bottom of every page. If it is set, a PDF also gets page numbers."""

    def nonempty_sections(self) -> list[Section]:
        """Returns the tables that have rows."""
        return [section for section in self.sections if section.rows]


def verdict_color(text: str) -> str:
    """Returns the color for a verdict such as "passed" or "failed", or the default color for any other text."""
    return _COLOURS.get(text, INK)

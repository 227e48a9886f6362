"""Renders a page as the text of `--help`, for a terminal of any width."""

from __future__ import annotations

from collections.abc import Iterator
from textwrap import wrap

from dwd.base.help_pages import Page, Rows
from dwd.base.terminal import styled

WIDTH_MAX = 160
"""Longer lines of prose are hard to read."""
TERM_CHARS_MAX = 26
"""A longer term has its explanation on the next line."""
STACKED_BELOW = 60
"""On a narrower terminal every term has its explanation on the next line."""
INDENT = "  "


def help_text(page: Page, width: int, *, colours: bool = False) -> str:
    width = min(width, WIDTH_MAX)
    bold = "bold" if colours else ""
    usage = "\n".join(_wrapped(f"Usage: {page.usage}", width, "", INDENT * 2))
    parts = [usage.replace("Usage:", styled("Usage:", bold), 1)]
    parts += ["\n".join(_wrapped(paragraph, width)) for paragraph in page.paragraphs]
    parts += ["\n".join([styled(f"{title}:", bold), *_rows(rows, width)]) for title, rows in page.sections]
    if page.examples:
        lines = (" \\\n".join(_wrapped(one, width - 2, INDENT, INDENT * 2)) for one in page.examples)
        parts.append("\n".join([styled("Examples:", bold), *lines]))
    if page.closing:
        parts.append("\n".join(_wrapped(page.closing, width)))
    return "\n\n".join(parts)


def _rows(rows: Rows, width: int) -> Iterator[str]:
    short = [len(term) for term, _ in rows if len(term) <= TERM_CHARS_MAX]
    column = max(short, default=0) if width >= STACKED_BELOW else 0
    margin = INDENT + " " * column + INDENT
    for term, text in rows:
        if len(term) <= column:
            yield from _wrapped(text, width, f"{INDENT}{term:<{column}}{INDENT}", margin) or [INDENT + term]
        else:
            yield from _wrapped(term, width, INDENT, INDENT)
            yield from _wrapped(text, width, margin, margin)


def _wrapped(text: str, width: int, first: str = "", later: str = "") -> list[str]:
    """No word is broken, so that an example can be copied."""
    return wrap(
        text, width, initial_indent=first, subsequent_indent=later, break_on_hyphens=False, break_long_words=False
    )

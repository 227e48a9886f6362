"""Renders a command's help page as the text of `--help`, for a terminal of any width."""

from collections.abc import Iterator
from textwrap import wrap

from dwd.base.help_pages import Page, Rows
from dwd.base.terminal import apply_style

WIDTH_MAX = 160
"""The maximum width of help text, in columns. Longer lines of prose are hard to read."""
TERM_CHARS_MAX = 26
"""The maximum length of an option, argument or command name that shares a line with its explanation.

After a longer name, the explanation starts on the next line.
"""
STACKED_BELOW = 60
"""The terminal width below which every explanation starts on the line after its option, argument or command."""
INDENT = "  "


def help_text(page: Page, width: int, *, colours: bool = False) -> str:
    width = min(width, WIDTH_MAX)
    bold = "bold" if colours else ""
    usage = "\n".join(_wrap_lines(f"Usage: {page.usage}", width, "", INDENT * 2))
    parts = [usage.replace("Usage:", apply_style("Usage:", bold), 1)]
    parts += ["\n".join(_wrap_lines(paragraph, width)) for paragraph in page.paragraphs]
    parts += ["\n".join([apply_style(f"{title}:", bold), *_render_rows(rows, width)]) for title, rows in page.sections]
    if page.examples:
        lines = (" \\\n".join(_wrap_lines(example, width - 2, INDENT, INDENT * 2)) for example in page.examples)
        parts.append("\n".join([apply_style("Examples:", bold), *lines]))
    if page.closing:
        parts.append("\n".join(_wrap_lines(page.closing, width)))
    return "\n\n".join(parts)


def _render_rows(rows: Rows, width: int) -> Iterator[str]:
    short = [len(term) for term, _ in rows if len(term) <= TERM_CHARS_MAX]
    column = max(short, default=0) if width >= STACKED_BELOW else 0
    margin = INDENT + " " * column + INDENT
    for term, text in rows:
        if len(term) <= column:
            yield from _wrap_lines(text, width, f"{INDENT}{term:<{column}}{INDENT}", margin) or [INDENT + term]
        else:
            yield from _wrap_lines(term, width, INDENT, INDENT)
            yield from _wrap_lines(text, width, margin, margin)


def _wrap_lines(text: str, width: int, first: str = "", later: str = "") -> list[str]:
    """Wraps text without breaking words, so that examples can be copied."""
    return wrap(
        text, width, initial_indent=first, subsequent_indent=later, break_on_hyphens=False, break_long_words=False
    )

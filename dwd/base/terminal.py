"""Detects terminal width and color support, and measures and wraps text.

Source: no-color.org for NO_COLOR; ECMA-48, section 8.3.117, for the codes of colours.
"""

import os
from textwrap import wrap
from typing import TextIO

COLUMNS_UNKNOWN = 80
"""The fallback width for pipes and for terminals that report no size."""
COLUMNS_MIN = 20
"""The minimum width assumed for a terminal. A narrower terminal breaks lines at arbitrary places."""
_CODES = {"bold": "1", "dim": "2", "reverse": "7"}
_CODES |= {"red": "31", "green": "32", "yellow": "33", "magenta": "35", "cyan": "36"}


def terminal_width(stream: TextIO) -> int:
    """Returns the terminal's current width, so that output adapts to resizing. $COLUMNS overrides it."""
    override = os.environ.get("COLUMNS", "")
    if override.isdecimal():
        return max(COLUMNS_MIN, int(override))
    columns = os.get_terminal_size(stream.fileno()).columns if stream.isatty() else 0
    return max(COLUMNS_MIN, columns or COLUMNS_UNKNOWN)


def has_colours(stream: TextIO) -> bool:
    return stream.isatty() and not os.environ.get("NO_COLOR") and os.environ.get("TERM") != "dumb"


def apply_style(text: str, style: str) -> str:
    """Wraps the text in the ANSI codes for a style such as "bold green"."""
    if not style or not text:
        return text
    return f"\x1b[{';'.join(_CODES[word] for word in style.split())}m{text}\x1b[0m"


def display_width(text: str) -> int:
    """Returns how many columns the text takes. A Chinese character takes two."""
    if text.isascii():
        return len(text)
    from rich.cells import cell_len  # noqa: PLC0415 - rich is slow to import

    return cell_len(text)


def wrap_to_width(text: str, width: int) -> list[str]:
    """Wraps text to `width` columns. A word is broken only if it is wider than a line."""
    if display_width(text) <= width:
        return [text]
    if text.isascii():
        return wrap(text, width, break_on_hyphens=False)
    from rich.cells import chop_cells  # noqa: PLC0415 - rich is slow to import

    return chop_cells(text, width)

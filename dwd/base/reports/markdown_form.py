"""Lays a report out as Markdown, with tables that are also readable as plain text.

Source: GitHub Flavored Markdown, "Tables" and "Backslash escapes".
"""

import re
from collections.abc import Iterator

from dwd.base.escaping import escape_invisible
from dwd.base.reports.sheet import Section, Sheet

_MARKUP = re.compile(
    r"[\\`*\[\]<>|&~$]|(?<![a-z0-9])_|_(?![a-z0-9])"
    r"|:(?=//)|(?<=www)\.|@|:(?=[-+\w]*[a-z+][-+\w]*:)"  # links, mentions and emoji codes
    r"|#|^[-+](?=[- ])|(?:(?<=^\d)|(?<=^\d\d))[.)](?= )"  # headings and lists
)


def as_markdown(sheet: Sheet) -> bytes:
    lines = [f"# {_escape_text(sheet.title)}: {_escape_text(sheet.verdict)}", "", _escape_text(sheet.summary)]
    for section in sheet.nonempty_sections():
        lines += [
            "",
            f"## {_escape_text(section.title)}",
            "",
            *([_escape_text(section.note), ""] if section.note else []),
        ]
        lines += _render_table(section)
    if sheet.footer:
        lines += ["", _escape_text(sheet.footer)]
    return "\n".join([*lines, ""]).encode()


def _render_table(section: Section) -> Iterator[str]:
    columns = len(section.shares)
    head, *rows = (
        [_escape_text(text) for text in row] for row in (section.head[:columns] or [""] * columns, *section.rows)
    )
    widths = [max(3, *map(len, column)) for column in zip(head, *rows, strict=True)]
    for row in (head, ["-" * width for width in widths], *rows):
        yield "| " + " | ".join(text.ljust(width) for text, width in zip(row, widths, strict=True)) + " |"


def _escape_text(text: str) -> str:
    """Escapes markup and control characters, and joins the text into one line."""
    return _MARKUP.sub(r"\\\g<0>", escape_invisible(text.replace("\n", " ")))

"""Lays a report out as PDF. The same report always gives the same bytes.

Hazard: paragraphs of reportlab are markup that can load files. All text goes through `_plain`.
"""

from __future__ import annotations

from html import escape
from io import BytesIO
from typing import Any

from reportlab.graphics.shapes import Drawing, Rect
from reportlab.lib.colors import HexColor
from reportlab.lib.pagesizes import A4
from reportlab.lib.styles import ParagraphStyle
from reportlab.platypus import Paragraph, SimpleDocTemplate, Table

from dwd.papers.sheet import INK, RULE, Section, Sheet, colour

_MARGIN = 44
_WIDTH = A4[0] - 2 * _MARGIN - 12
_BODY = ParagraphStyle("body", fontName="Helvetica", fontSize=9, leading=11.5, textColor=HexColor(INK))
_BOLD = ParagraphStyle("bold", _BODY, fontName="Helvetica-Bold")
_HEADING = ParagraphStyle("heading", _BOLD, fontSize=12, leading=16, spaceBefore=13, keepWithNext=1)
_TITLE = ParagraphStyle("title", _BOLD, fontSize=19, leading=30)


def as_pdf(sheet: Sheet) -> bytes:
    title, stream = sheet.title, BytesIO()
    story: list[Any] = [
        Paragraph(f"{_plain(title)}: {_plain(sheet.verdict)}", _TITLE),
        Paragraph(_plain(sheet.summary), _BODY),
    ]
    for section in sheet.filled():
        story += [Paragraph(_plain(section.title), _HEADING), _table(section)]
    margins: dict[str, Any] = {f"{side}Margin": _MARGIN for side in ("left", "right", "top", "bottom")}
    SimpleDocTemplate(stream, pagesize=A4, title=title, author="dwd", invariant=True, **margins).build(story)
    return stream.getvalue()


def _table(section: Section) -> Any:
    rows: list[list[Any]] = [[Paragraph(_plain(text), _BODY) for text in row] for row in section.rows]
    widths = [_WIDTH * share / 100 for share in section.shares]
    if section.bars:
        widths.append(room := _WIDTH - sum(widths))
        for row, bar in zip(rows, section.bars, strict=True):
            paint: dict[str, Any] = {"fillColor": HexColor(colour(bar.verdict)), "strokeColor": None}
            row.append(Drawing(room, 10, Rect(0, 0, room * bar.share, 8, **paint)) if bar.share else "")
    head = [[Paragraph(_plain(text), _BOLD) for text in section.head]] if section.head else []
    every = (0, 0), (-1, -1)
    style: list[Any] = [
        ("VALIGN", *every, "TOP"),
        ("LEFTPADDING", *every, 0),
        ("LINEBELOW", *every, 0.4, HexColor(RULE)),
    ]
    return Table([*head, *rows], colWidths=widths, style=style, repeatRows=len(head), splitInRow=1)


def _plain(text: str) -> str:
    """Escapes markup, and spells out the letters that the font lacks."""
    known = text.encode("cp1252", "backslashreplace").decode("cp1252")
    return f'<font color="{colour(text)}">{escape(known)}</font>'

"""Lays a report out as PDF. The same report always gives the same bytes.

Hazard: paragraphs of reportlab are markup that can load files. All text goes through `_plain`.
"""

from __future__ import annotations

from functools import partial
from html import escape
from io import BytesIO
from typing import Any

from reportlab.graphics.shapes import Drawing, Rect
from reportlab.lib.colors import HexColor
from reportlab.lib.pagesizes import A4
from reportlab.lib.styles import ParagraphStyle
from reportlab.platypus import CondPageBreak, Paragraph, SimpleDocTemplate, Table

from dwd.papers.sheet import INK, RULE, Section, Sheet, colour, visible

_MARGIN = 44
_WIDTH = A4[0] - 2 * _MARGIN - 12
_BODY = ParagraphStyle("body", fontName="Helvetica", fontSize=9, leading=11.5, textColor=HexColor(INK))
_BOLD = ParagraphStyle("bold", _BODY, fontName="Helvetica-Bold")
_HEADING = ParagraphStyle("heading", _BOLD, fontSize=12, leading=16, spaceBefore=13)
_OPENING = 160
"""A section begins on a new page unless so many points are left for its heading and its first rows."""
_ROW_PART = 150
"""A row is only divided between pages into parts of so many points or more."""
_TITLE = ParagraphStyle("title", _BOLD, fontSize=19, leading=30)


def as_pdf(sheet: Sheet) -> bytes:
    title, stream = sheet.title, BytesIO()
    story: list[Any] = [
        Paragraph(f"{_plain(title)}: {_plain(sheet.verdict)}", _TITLE),
        Paragraph(_plain(sheet.summary), _BODY),
    ]
    for section in sheet.filled():
        story += [CondPageBreak(_OPENING), Paragraph(_plain(section.title), _HEADING)]
        story += [*([Paragraph(_plain(section.note), _BODY)] if section.note else []), _table(section)]
    margins: dict[str, Any] = {f"{side}Margin": _MARGIN for side in ("left", "right", "top", "bottom")}
    document = SimpleDocTemplate(stream, pagesize=A4, title=title, author="dwd", invariant=True, **margins)
    foot = partial(_foot, sheet.footer)
    document.build(story, onFirstPage=foot, onLaterPages=foot)
    return stream.getvalue()


def _foot(text: str, canvas: Any, document: Any) -> None:
    if text:
        canvas.setFont("Helvetica", 7.5)
        canvas.drawString(_MARGIN + 6, _MARGIN / 2, _known(text))
        canvas.drawRightString(_MARGIN + 6 + _WIDTH, _MARGIN / 2, f"Page {document.page}")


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
    return Table([*head, *rows], colWidths=widths, style=style, repeatRows=len(head), splitInRow=_ROW_PART)


def _plain(text: str) -> str:
    """Escapes markup, and keeps line breaks."""
    lines = escape(_known(text)).replace("\n", "<br/>")
    return f'<font color="{colour(text)}">{lines}</font>'


def _known(text: str) -> str:
    """Spells out the letters that the font lacks."""
    return visible(text).encode("cp1252", "backslashreplace").decode("cp1252")

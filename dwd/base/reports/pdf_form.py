"""Lays a report out as PDF. The same report and the same installed fonts always give the same bytes.

Hazard: do not use reportlab's Paragraph class. It interprets text as markup, which can load files.
"""

import math
from collections.abc import Sequence
from functools import partial
from io import BytesIO
from itertools import zip_longest
from typing import Any, cast

from reportlab.graphics.shapes import Drawing, Rect
from reportlab.lib.colors import HexColor
from reportlab.lib.pagesizes import A4
from reportlab.platypus import CondPageBreak, Flowable, SimpleDocTemplate, Table

from dwd.base.escaping import escape_invisible
from dwd.base.frozen import frozen
from dwd.base.reports.pdf.canvas import TextCanvas
from dwd.base.reports.pdf.fonts import EM, SystemFonts
from dwd.base.reports.pdf.typesetting import Line, typeset_lines, width_of
from dwd.base.reports.sheet import INK, RULE, Section, Sheet, verdict_color

_MARGIN = 44
_PADDING = 6
_WIDTH = A4[0] - 2 * (_MARGIN + _PADDING)
_SECTION_HEIGHT_MIN = 160
"""The minimum space, in points, for a section's heading and first rows. With less left, a new page begins."""
_ROW_LINES = 20
"""The maximum number of lines in a table row. A longer row is split, so that a page can end within it.

reportlab's own row splitting fails for some heights.
"""


@frozen(kw_only=False)
class _Style:
    font: str
    size: float
    leading: float
    space_before: float = 0


_BODY = _Style("Helvetica", 9, 11.5)
_BOLD = _Style("Helvetica-Bold", 9, 11.5)
_HEADING = _Style("Helvetica-Bold", 12, 16, 13)
_TITLE = _Style("Helvetica-Bold", 19, 30)
_FOOT = _Style("Helvetica", 7.5, 9)


def as_pdf(sheet: Sheet) -> bytes:
    fonts, stream = SystemFonts(), BytesIO()
    story: list[Any] = [_build_title(fonts, sheet), _build_text(fonts, sheet.summary, _BODY)]
    for section in sheet.nonempty_sections():
        story += [CondPageBreak(_SECTION_HEIGHT_MIN), _build_text(fonts, section.title, _HEADING)]
        story += [*([_build_text(fonts, section.note, _BODY)] if section.note else []), _build_table(fonts, section)]
    margins: dict[str, Any] = {f"{side}Margin": _MARGIN for side in ("left", "right", "top", "bottom")}
    title = escape_invisible(sheet.title)
    document = SimpleDocTemplate(stream, pagesize=A4, title=title, author="dwd", invariant=True, **margins)
    foot = partial(_draw_footer, fonts, sheet.footer)
    document.build(story, onFirstPage=foot, onLaterPages=foot, canvasmaker=TextCanvas)
    return stream.getvalue()


class _Text(Flowable):
    """Typeset lines, each a list of (part, color) pairs."""

    def __init__(self, lines: Sequence[list[tuple[Line, str]]], style: _Style, width: float) -> None:
        super().__init__()
        self._lines, self._style = lines, style
        self.width, self.height, self.spaceBefore = width, len(lines) * style.leading, style.space_before

    def split(self, _width: float, height: float) -> list[Flowable]:
        count = min(int(height // self._style.leading), len(self._lines) - 1)
        parts = (self._lines[:count], self._lines[count:]) if count > 0 else ()
        return [_Text(part, self._style, self.width) for part in parts]

    def split_into_rows(self) -> list[_Text]:
        starts = range(0, len(self._lines), _ROW_LINES)
        return [_Text(self._lines[start : start + _ROW_LINES], self._style, self.width) for start in starts]

    def draw(self) -> None:
        canvas, size = cast("TextCanvas", self.canv), self._style.size
        for number, line in enumerate(self._lines):
            x = 0.0
            for part, ink in line:
                canvas.setFillColor(HexColor(ink))
                canvas.draw_line(part, x, self.height - size - number * self._style.leading, size)
                x += width_of(part) * size / EM


def _build_text(fonts: SystemFonts, text: str, style: _Style, width: float = _WIDTH) -> _Text:
    lines = typeset_lines(text, style.font, fonts, width * EM / style.size)
    return _Text([[(line, verdict_color(text))] for line in lines], style, width)


def _build_title(fonts: SystemFonts, sheet: Sheet) -> _Text:
    width_max = _WIDTH * EM / _TITLE.size
    lines = [[(line, INK)] for line in typeset_lines(f"{sheet.title}: ", _TITLE.font, fonts, width_max)]
    for verdict in typeset_lines(sheet.verdict, _TITLE.font, fonts, width_max):
        if sum(width_of(part) for part, _ in lines[-1]) + width_of(verdict) > width_max:
            lines.append([])
        lines[-1].append((verdict, verdict_color(sheet.verdict)))
    return _Text(lines, _TITLE, _WIDTH)


def _draw_footer(fonts: SystemFonts, text: str, canvas: Any, document: Any) -> None:
    if text:
        (line,) = typeset_lines(text.replace("\n", " "), _FOOT.font, fonts, math.inf)
        canvas.draw_line(line, _MARGIN + _PADDING, _MARGIN / 2, _FOOT.size)
        canvas.setFont(_FOOT.font, _FOOT.size)
        canvas.drawRightString(_MARGIN + _PADDING + _WIDTH, _MARGIN / 2, f"Page {document.page}")


def _build_table(fonts: SystemFonts, section: Section) -> Any:
    widths = [_WIDTH * share / 100 for share in section.shares]
    bar_width = _WIDTH - sum(widths)
    widths += [bar_width] if section.bars else []

    def build_cells(row: Sequence[str], style: _Style) -> list[list[Any]]:
        return [
            _build_text(fonts, text, style, widths[column] - _PADDING).split_into_rows()
            for column, text in enumerate(row)
        ]

    body = [build_cells(row, _BODY) for row in section.rows]
    for row, bar in zip(body, section.bars, strict=bool(section.bars)):
        paint: dict[str, Any] = {"fillColor": HexColor(verdict_color(bar.verdict)), "strokeColor": None}
        row.append([Drawing(bar_width, 10, Rect(0, 0, bar_width * bar.share, 8, **paint))] if bar.share else [])
    head = [build_cells(section.head, _BOLD)] if section.head else []
    style: list[Any] = [("VALIGN", (0, 0), (-1, -1), "TOP"), ("LEFTPADDING", (0, 0), (-1, -1), 0)]
    rows: list[list[Any]] = []
    for row in (*head, *body):
        first = len(rows)
        rows += map(list, zip_longest(*row, fillvalue=""))
        last = len(rows) - 1
        style.append(("LINEBELOW", (0, last), (-1, last), 0.4, HexColor(RULE)))
        if last > first:
            style += [("BOTTOMPADDING", (0, first), (-1, last - 1), 0), ("TOPPADDING", (0, first + 1), (-1, last), 0)]
    return Table(rows, colWidths=widths, style=style, repeatRows=len(head))

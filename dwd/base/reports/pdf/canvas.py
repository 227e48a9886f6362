"""Draws lines of text in a PDF. Each character cluster is embedded as one glyph of a Type 3 font.

Such a glyph can come from any kind of font file. It maps back to its characters, so readers can search and copy text.

Source: ISO 32000-1, 9.6.5 (Type 3 fonts) and 9.10.3 (ToUnicode).
"""

from collections.abc import Sequence
from itertools import groupby
from typing import Any

from reportlab.lib.rl_accel import escapePDF
from reportlab.pdfbase.pdfdoc import PDFArray, PDFDictionary, PDFStream, PDFZCompress
from reportlab.pdfgen.canvas import Canvas

from dwd.base.reports.pdf.fonts import EM, Cluster
from dwd.base.reports.pdf.typesetting import STANDARD_ENCODING, Line, Piece

GLYPHS_PER_FONT = 100
"""The maximum number of glyphs in one embedded font. PDF allows 100 entries in one block of a character map."""
MAPPED_CHARACTERS_MAX = 32
"""The most characters that one glyph may map to. PDF viewers reject a glyph with more."""
_FIRST_CODE = 33
"""The first glyph code. It is above 32 because PDF viewers treat code 32 as a space."""
_CHARACTER_MAP = """/CIDInit /ProcSet findresource begin
12 dict begin
begincmap
/CIDSystemInfo << /Registry (Adobe) /Ordering (UCS) /Supplement 0 >> def
/CMapName /Adobe-Identity-UCS def
/CMapType 2 def
1 begincodespacerange
<00> <FF>
endcodespacerange
{count} beginbfchar
{entries}
endbfchar
endcmap
CMapName currentdict /CMap defineresource pop
end
end"""


class TextCanvas(Canvas):
    _doc: Any

    def __init__(self, *arguments: Any, **options: Any) -> None:
        super().__init__(*arguments, **options)
        self._glyphs: dict[Cluster, int] = {}

    def draw_line(self, line: Line, x: float, y: float, size: float) -> None:
        operations = (
            f"{font} {size} Tf ({escapePDF(b''.join(codes for _, codes in run))}) Tj"
            for font, run in groupby(map(self._encode_piece, line), lambda pair: pair[0])
        )
        self.addLiteral(f"BT {x:.2f} {y:.2f} Td {' '.join(operations)} ET")

    def save(self) -> None:
        clusters = list(self._glyphs)
        for number, start in enumerate(range(0, len(clusters), GLYPHS_PER_FONT)):
            font = self._build_font(clusters[start : start + GLYPHS_PER_FONT])
            self._doc.idToObject["BasicFonts"].dict[f"T{number}"] = self._doc.Reference(font)
        super().save()

    def _encode_piece(self, piece: Piece) -> tuple[str, bytes]:
        if piece.font:
            return self._doc.getInternalFontName(piece.font), piece.cluster.text.encode(STANDARD_ENCODING)
        number, code = divmod(self._glyphs.setdefault(piece.cluster, len(self._glyphs)), GLYPHS_PER_FONT)
        return f"/T{number}", bytes([_FIRST_CODE + code])

    def _build_font(self, clusters: Sequence[Cluster]) -> PDFDictionary:
        coded = dict(enumerate(clusters, _FIRST_CODE))
        entries = (
            f"<{code:02x}> <{cluster.text[:MAPPED_CHARACTERS_MAX].encode('utf-16-be').hex()}>"
            for code, cluster in coded.items()
        )
        names = PDFArray([_FIRST_CODE, *(f"/g{code}" for code in coded)])
        return PDFDictionary(
            {
                "Type": "/Font",
                "Subtype": "/Type3",
                "FontBBox": PDFArray(_compute_bounds("\n".join(cluster.outline for cluster in clusters))),
                "FontMatrix": PDFArray([1 / EM, 0, 0, 1 / EM, 0, 0]),
                "FirstChar": _FIRST_CODE,
                "LastChar": max(coded),
                "Widths": PDFArray([cluster.width for cluster in clusters]),
                "Encoding": PDFDictionary({"Type": "/Encoding", "Differences": names}),
                "CharProcs": PDFDictionary(
                    {f"g{code}": self._add_stream(_render_glyph(cluster)) for code, cluster in coded.items()}
                ),
                "Resources": PDFDictionary({}),
                "ToUnicode": self._add_stream(_CHARACTER_MAP.format(count=len(coded), entries="\n".join(entries))),
            }
        )

    def _add_stream(self, content: str) -> Any:
        return self._doc.Reference(PDFStream(content=content, filters=[PDFZCompress]))


def _render_glyph(cluster: Cluster) -> str:
    head = " ".join(map(str, (cluster.width, 0, *_compute_bounds(cluster.outline), "d1")))
    return f"{head}\n{cluster.outline}\nf" if cluster.outline else head


def _compute_bounds(outline: str) -> list[int]:
    numbers = [int(word) for word in outline.split() if not word.isalpha()] or [0, 0]
    return [min(numbers[::2]), min(numbers[1::2]), max(numbers[::2]), max(numbers[1::2])]

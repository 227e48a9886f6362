"""Typesets plain text into lines. Each line consists of pieces that have a single font and direction.

Western European text uses a standard font, which every PDF viewer has. An invisible character, or a character that no
font has, is printed as its code point in Courier. Nothing else uses Courier, so ordinary text cannot imitate such a
code point.
"""

import re
import unicodedata
from collections.abc import Iterator
from itertools import groupby, islice
from pathlib import Path

from reportlab.pdfbase.pdfmetrics import stringWidth

from dwd.base.escaping import MODIFIERS, escape_code_points, is_visible_at
from dwd.base.frozen import frozen
from dwd.base.reports.pdf.bidi import compute_bidi_levels, in_visual_order
from dwd.base.reports.pdf.fonts import EM, Cluster, SystemFonts, script_of

CODE_POINT_FONT = "Courier-Bold"
STANDARD_ENCODING = "cp1252"
_MIRRORED = str.maketrans("()[]{}<>«»", ")(][}{><»«")


@frozen(kw_only=False)
class Piece:
    """A character cluster with its font and bidirectional embedding level.

    `font` is the name of a standard PDF font, or "" if the cluster is drawn from its own outline.
    """

    cluster: Cluster
    font: str
    level: int = 0


Line = list[Piece]


def width_of(line: Line) -> float:
    return sum(piece.cluster.width for piece in line)


def typeset_lines(text: str, standard: str, fonts: SystemFonts, width: float) -> list[Line]:
    """Shapes the text and wraps it into lines, whose pieces are ordered from left to right.

    `standard` names the standard PDF font to use where possible. `width` is the maximum line width, in thousandths of
    the font size.
    """
    lines = (line for part in text.split("\n") for line in _wrap_lines(_shape_pieces(part, standard, fonts), width))
    return [in_visual_order(line, lambda piece: piece.level) for line in lines]


def _shape_pieces(text: str, standard: str, fonts: SystemFonts) -> Iterator[Piece]:
    if _fits_standard_font(text):
        yield from (_make_standard_piece(word, standard) for word in re.findall("[^ ]+| ", text))
        return
    runs = list(_split_by_font(text, standard, fonts))
    levels = iter(
        compute_bidi_levels("".join("x" * len(run) if font == CODE_POINT_FONT else run for run, font in runs))
    )
    for run, font in runs:
        for level, group in groupby(zip(run, islice(levels, len(run)), strict=True), lambda pair: pair[1]):
            part = "".join(char for char, _ in group)
            if isinstance(font, Path):
                yield from (
                    Piece(cluster, "", level) for cluster in fonts.shape_text(part, font, right_to_left=level == 1)
                )
            elif font == CODE_POINT_FONT:
                yield from (_make_standard_piece(escape_code_points(char), font) for char in part)
            else:
                yield from (
                    _make_standard_piece(char.translate(_MIRRORED) if level == 1 else char, font, level)
                    for char in part
                )


def _split_by_font(text: str, standard: str, fonts: SystemFonts) -> Iterator[tuple[str, Path | str]]:
    """Yields the parts of the text with their fonts. A word is split only if no font has all its characters."""

    def find_font(part: str) -> Path | str | None:
        return standard if _fits_standard_font(part) else fonts.find_font(part) if MODIFIERS.sub("", part) else None

    for is_visible, positions in groupby(range(len(text)), lambda position: is_visible_at(text, position)):
        part = "".join(text[position] for position in positions)
        if not is_visible:
            yield part, CODE_POINT_FONT
            continue
        for word in _split_by_script(part):
            if word_font := find_font(word):
                yield word, word_font
            else:
                yield from (("".join(group), font or CODE_POINT_FONT) for font, group in groupby(word, find_font))


def _split_by_script(text: str) -> Iterator[str]:
    """Splits the text where its script changes. Marks and joiners stay with their letter."""
    start = 0
    for position, char in enumerate(text):
        attached = unicodedata.category(char).startswith("M") or MODIFIERS.match(char)
        if not attached and script_of(char) != script_of(text[start]):
            yield text[start:position]
            start = position
    yield text[start:]


def _fits_standard_font(text: str) -> bool:
    return text.isprintable() and len(text.encode(STANDARD_ENCODING, "ignore")) == len(text)


def _make_standard_piece(text: str, font: str, level: int = 0) -> Piece:
    return Piece(Cluster(text, stringWidth(text, font, EM)), font, level)


def _wrap_lines(pieces: Iterator[Piece], width: float) -> Iterator[Line]:
    line: Line = []
    used = 0.0
    for word in _split_words(pieces, width):
        if used + width_of(word) > width and line:
            yield line[:-1] if line[-1].cluster.text == " " else line
            line, used = [], 0
            if word[0].cluster.text == " ":  # the line break stands for one space
                del word[0]
        line += word
        used += width_of(word)
    yield line


def _split_words(pieces: Iterator[Piece], width: float) -> Iterator[Line]:
    """Yields what must stay on one line: words, or the characters of a word that is wider than a line."""
    for _, group in groupby(pieces, lambda piece: piece.cluster.text == " "):
        if width_of(word := list(group)) <= width:
            yield word
            continue
        for piece in word:
            if piece.font in {"", CODE_POINT_FONT}:
                yield [piece]
            else:
                yield from ([_make_standard_piece(char, piece.font, piece.level)] for char in piece.cluster.text)

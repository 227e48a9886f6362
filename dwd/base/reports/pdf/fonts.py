"""Finds a system font for a text, and shapes the text with HarfBuzz. Lengths are thousandths of the font size."""

import os
import re
import unicodedata
from collections.abc import Iterator
from functools import cached_property
from itertools import groupby, islice, pairwise
from pathlib import Path
from typing import Any

import uharfbuzz

from dwd.base.escaping import MODIFIERS
from dwd.base.frozen import frozen

EM = 1_000
FILES_MAX = 5_000
_SUFFIXES = (".ttf", ".otf", ".ttc", ".otc")
_UNSUITED = re.compile("bold|italic|oblique|light|thin|black|condensed|color|lastresort|nastaliq")
"""Matches the names of font files to skip.

These are styles other than regular, fonts without outlines, fonts that draw placeholder boxes, and very tall fonts.
"""

Point = tuple[float, float]


@frozen(kw_only=False)
class Cluster:
    """The smallest part of a text that can be drawn alone, such as a syllable. `outline` is a PDF path."""

    text: str
    width: float
    outline: str = ""


def script_of(character: str) -> str:
    """Returns the first word of the character's name. For a letter that is its script, such as "arabic"."""
    return unicodedata.name(character, "").partition(" ")[0].lower()


class SystemFonts:
    """The fonts for one document. No file is read until a text needs one."""

    def __init__(self) -> None:
        self._opened: dict[Path, Any] = {}
        self._ranked: dict[str, list[Path]] = {}
        self._found: dict[str, Path | None] = {}
        self._outlines: dict[tuple[Path, int, Point], str] = {}
        self._clusters: dict[Cluster, Cluster] = {}

    def find_font(self, text: str) -> Path | None:
        """Returns a font that has all characters of the text, preferring a font named after the text's script."""
        if text not in self._found:
            script, needed = script_of(text[0]), set(MODIFIERS.sub("", text))
            if script not in self._ranked:
                self._ranked[script] = sorted(self._files, key=lambda path: _rank_font(path.stem.lower(), script))
            candidates = (path for path in self._ranked[script] if all(self._can_draw(path, char) for char in needed))
            self._found[text] = next(candidates, None)
        return self._found[text]

    def shape_text(self, text: str, path: Path, *, right_to_left: bool) -> Iterator[Cluster]:
        """Shapes the text with the font at `path`, and yields its clusters in reading order."""
        font, buffer = self._load_font(path), uharfbuzz.Buffer()
        buffer.add_codepoints([ord(character) for character in text])
        buffer.direction, buffer.language = "rtl" if right_to_left else "ltr", "und"
        buffer.guess_segment_properties()
        uharfbuzz.shape(font, buffer, {"liga": False})
        placed = zip(buffer.glyph_infos, buffer.glyph_positions, strict=True)
        glyphs = {start: list(run) for start, run in groupby(placed, lambda pair: pair[0].cluster)}
        for start, end in pairwise([*sorted(glyphs), len(text)]):
            outlines, width = [], 0
            for glyph, position in glyphs[start]:
                outlines.append(
                    self._trace_outline(path, glyph.codepoint, (width + position.x_offset, position.y_offset))
                )
                width += position.x_advance
            cluster = Cluster(text[start:end], width, "\n".join(filter(None, outlines)))
            yield self._clusters.setdefault(cluster, cluster)

    def _can_draw(self, path: Path, character: str) -> bool:
        glyph = self._load_font(path).get_nominal_glyph(ord(character))
        return bool(glyph and (character.isspace() or self._trace_outline(path, glyph, (0, 0))))

    def _trace_outline(self, path: Path, glyph: int, origin: Point) -> str:
        if (key := (path, glyph, origin)) not in self._outlines:
            self._load_font(path).draw_glyph(glyph, _DRAWING, pen := _Pen(origin))
            self._outlines[key] = "\n".join(pen.operations)
        return self._outlines[key]

    @cached_property
    def _files(self) -> list[Path]:
        """The font files in the XDG data directories, except those that match `_UNSUITED`."""
        user_dir = os.environ.get("XDG_DATA_HOME") or f"{os.environ.get('HOME', '')}/.local/share"
        system_dirs = os.environ.get("XDG_DATA_DIRS") or "/usr/local/share:/usr/share"
        paths = (
            Path(folder, name)
            for root in filter(None, (user_dir, *system_dirs.split(":")))
            for folder, _, names in os.walk(Path(root, "fonts"))
            for name in names
            if name.lower().endswith(_SUFFIXES) and not _UNSUITED.search(name.lower())
        )
        return sorted(islice(paths, FILES_MAX))

    def _load_font(self, path: Path) -> Any:
        if path not in self._opened:
            try:
                blob = uharfbuzz.Blob.from_file_path(path)
            except uharfbuzz.HarfBuzzError:  # a file that cannot be read counts as a font without characters
                blob = uharfbuzz.Blob(b"")
            self._opened[path] = uharfbuzz.Font(uharfbuzz.Face(blob))
            self._opened[path].scale = (EM, EM)
        return self._opened[path]


def _rank_font(name: str, script: str) -> tuple[bool, bool, bool, int]:
    return script not in name, not name.startswith("notosans"), "sans" not in name, len(name)


class _Pen:
    """Collects glyph outlines as PDF path operations. HarfBuzz turns quadratic curves into cubic ones."""

    def __init__(self, origin: Point) -> None:
        self.operations: list[str] = []
        self._origin = origin

    def add(self, operator: str, *coordinates: float) -> None:
        moved = (str(round(coordinate + self._origin[index % 2])) for index, coordinate in enumerate(coordinates))
        self.operations.append(" ".join((*moved, operator)))


_DRAWING = uharfbuzz.DrawFuncs()
_DRAWING.set_move_to_func(lambda x, y, pen: pen.add("m", x, y))
_DRAWING.set_line_to_func(lambda x, y, pen: pen.add("l", x, y))
_DRAWING.set_cubic_to_func(lambda *arguments: arguments[-1].add("c", *arguments[:-1]))

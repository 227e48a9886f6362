"""Matches policy wildcard patterns, in which `*` is any run of characters and `?` is any single character.

A pattern is split into pieces at its stars. Each piece is matched at its first occurrence after the previous piece.
This needs no backtracking, so the text is searched once per piece.

Hazard: long texts are slow to search, so `dwd.objects.access.context` limits their length. A piece that lies between
two stars and contains a `?` needs a character-by-character scan. A policy may therefore have at most SCANS_MAX such
pieces.
"""

import re
from collections.abc import Iterable
from enum import Enum

from dwd.base.errors import InvariantViolation
from dwd.base.frozen import frozen

SCANS_MAX = 16
"""The most pattern pieces with a `?` between two stars that one policy may have. Each needs a slow search."""


_CUTS = re.compile(r"([*?])")


class Wildcard(Enum):
    ANY = "*"
    ONE = "?"


Part = str | Wildcard
"""An element of a pattern: literal text or a wildcard."""
_WILDCARDS: dict[str, Part] = {wildcard.value: wildcard for wildcard in Wildcard}


def split_pattern(text: str) -> list[Part]:
    """Splits `text` into literals and wildcards."""
    return [_WILDCARDS.get(part, part) for part in _CUTS.split(text) if part]


class Pattern:
    """A compiled wildcard pattern."""

    __slots__ = ("_first", "_inner", "_last", "_length")

    def __init__(self, parts: Iterable[Part]) -> None:
        pieces = _split_at_stars(parts)
        self._length = sum(piece.length for piece in pieces)
        self._first = pieces[0]
        self._last = pieces[-1] if len(pieces) > 1 else None
        self._inner = tuple(piece for piece in pieces[1:-1] if piece.length)

    @property
    def exact(self) -> str | None:
        """The pattern's text if it has no wildcards, otherwise None."""
        return self._first.text if self._last is None else None

    @property
    def prefix(self) -> str | None:
        """The literal prefix if the pattern has the form `prefix*`, otherwise None."""
        return self._first.text if self._last is not None and not self._last.length and not self._inner else None

    def matches(self, text: str) -> bool:
        if len(text) < self._length or not self._first.matches_at(text, 0):
            return False
        if self._last is None:
            return len(text) == self._length
        end = len(text) - self._last.length
        if not self._last.matches_at(text, end):
            return False
        offset = self._first.length
        for piece in self._inner:
            offset = piece.find(text, offset, end)
            if offset < 0:
                return False
            offset += piece.length
        return True


@frozen(kw_only=False)
class _Piece:
    """The part of a pattern between two stars.

    `texts` lists its literal substrings with their offsets. `text` is the whole piece, or None if the piece contains a
    `?`.
    """

    length: int
    texts: tuple[tuple[int, str], ...]
    text: str | None

    def matches_at(self, text: str, at: int) -> bool:
        if self.text is not None:
            return text.startswith(self.text, at)
        return all(text.startswith(part, at + offset) for offset, part in self.texts)

    def find(self, text: str, start: int, end: int) -> int:
        """Returns the index of the first match within text[start:end], or -1."""
        if self.text is not None:
            return text.find(self.text, start, end)
        return self._scan(text, start, end)

    def _scan(self, text: str, start: int, end: int) -> int:
        """Searches with the shift-and algorithm (Baeza-Yates and Gonnet 1992).

        Bit n of `state` means that the piece's first n + 1 characters end at the current index.
        """
        wildcard_mask = (1 << self.length) - 1
        masks: dict[str, int] = {}
        for offset, part in self.texts:
            for index, character in enumerate(part, start=offset):
                wildcard_mask &= ~(1 << index)
                masks[character] = masks.get(character, 0) | 1 << index
        match_bit = 1 << self.length - 1
        state = 0
        for index in range(start, end):
            state = (state << 1 | 1) & (masks.get(text[index], 0) | wildcard_mask)
            if state & match_bit:
                return index + 1 - self.length
        return -1


def _split_at_stars(parts: Iterable[Part]) -> list[_Piece]:
    """Splits the parts at each star, into at least one piece."""
    pieces: list[_Piece] = []
    texts: list[tuple[int, str]] = []
    length = 0
    for part in (*parts, Wildcard.ANY):
        if isinstance(part, str):
            texts.append((length, part))
            length += len(part)
        elif part is Wildcard.ONE:
            length += 1
        else:
            pieces.append(_build_piece(length, texts))
            texts, length = [], 0
    if not pieces:
        raise InvariantViolation("a pattern has at least one piece")
    return pieces


def _build_piece(length: int, texts: list[tuple[int, str]]) -> _Piece:
    whole = "".join(text for _, text in texts)
    return _Piece(length=length, texts=tuple(texts), text=whole if len(whole) == length else None)

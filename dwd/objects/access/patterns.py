"""Texts with wildcards, as policies write them: `*` is any run of characters, `?` any one.

A pattern is cut at its stars. The pieces between them are looked for from left to right, each at the first place after
the one before, which needs no going back: the time is that of searching the text for each piece once.

Hazard: searches are quick only in texts of bounded length, and a piece with a `?` between two stars is looked for
character by character. Callers bound the first by `dwd.objects.access.context` and the second by SCANS_MAX.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from enum import Enum

from dwd.base.errors import InvariantViolation
from dwd.base.frozen import frozen

SCANS_MAX = 16
"""Pieces of one policy that may need a search character by character."""


_CUTS = re.compile(r"([*?])")


class Wildcard(Enum):
    ANY = "*"
    ONE = "?"


Part = str | Wildcard
"""Of a pattern: a text as it is, or a wildcard."""
_WILDCARDS: dict[str, Part] = {one.value: one for one in Wildcard}


def parts_of(text: str) -> list[Part]:
    """`text` with its wildcards told apart."""
    return [_WILDCARDS.get(part, part) for part in _CUTS.split(text) if part]


class Pattern:
    """One text with wildcards."""

    __slots__ = ("_first", "_inner", "_last", "_length")

    def __init__(self, parts: Iterable[Part]) -> None:
        pieces = _pieces(parts)
        self._length = sum(piece.length for piece in pieces)
        self._first = pieces[0]
        self._last = pieces[-1] if len(pieces) > 1 else None
        self._inner = tuple(piece for piece in pieces[1:-1] if piece.length)

    @property
    def exact(self) -> str | None:
        """The only text that matches, if there is but one."""
        return self._first.text if self._last is None else None

    @property
    def prefix(self) -> str | None:
        """What all texts that match begin with, if that is all there is to it."""
        return self._first.text if self._last is not None and not self._last.length and not self._inner else None

    def matches(self, text: str) -> bool:
        if len(text) < self._length or not self._first.stands_at(text, 0):
            return False
        if self._last is None:
            return len(text) == self._length
        end = len(text) - self._last.length
        if not self._last.stands_at(text, end):
            return False
        at = self._first.length
        for piece in self._inner:
            at = piece.find(text, at, end)
            if at < 0:
                return False
            at += piece.length
        return True


@frozen(kw_only=False)
class _Piece:
    """What stands between two stars: texts and their offsets; `text` where it is a single one."""

    length: int
    texts: tuple[tuple[int, str], ...]
    text: str | None

    def stands_at(self, text: str, at: int) -> bool:
        if self.text is not None:
            return text.startswith(self.text, at)
        return all(text.startswith(part, at + offset) for offset, part in self.texts)

    def find(self, text: str, start: int, end: int) -> int:
        """The first place in text[start:end]; -1 for none."""
        if self.text is not None:
            return text.find(self.text, start, end)
        return self._scan(text, start, end)

    def _scan(self, text: str, start: int, end: int) -> int:
        """Bit n of `state` says that the first n + 1 characters of the piece end here (Baeza-Yates and Gonnet 1992)."""
        anywhere = (1 << self.length) - 1
        masks: dict[str, int] = {}
        for offset, part in self.texts:
            for at, character in enumerate(part, start=offset):
                anywhere &= ~(1 << at)
                masks[character] = masks.get(character, 0) | 1 << at
        found = 1 << self.length - 1
        state = 0
        for at in range(start, end):
            state = (state << 1 | 1) & (masks.get(text[at], 0) | anywhere)
            if state & found:
                return at + 1 - self.length
        return -1


def _pieces(parts: Iterable[Part]) -> list[_Piece]:
    """At least one; stars stand between them."""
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
            pieces.append(_piece(length, texts))
            texts, length = [], 0
    if not pieces:
        raise InvariantViolation("a pattern has at least one piece")
    return pieces


def _piece(length: int, texts: list[tuple[int, str]]) -> _Piece:
    whole = "".join(text for _, text in texts)
    return _Piece(length=length, texts=tuple(texts), text=whole if len(whole) == length else None)

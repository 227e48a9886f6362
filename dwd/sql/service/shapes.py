"""The shape of a statement is its text without literals and comments. Records and histories show nothing else of it."""

from __future__ import annotations

from dwd.sql.guard.tokens import Kind, tokens

SHAPE_CHARACTERS_MAX = 1_000
READ_CHARACTERS_MAX = 4_000
"""This runs on the daemon's event loop, so only the beginning of a long text is read."""
CUT = "..."
_MASKS = {Kind.STRING: "'?'", Kind.QUOTED: '"?"', Kind.NUMBER: "?", Kind.COMMENT: "/*?*/"}
"""A quoted name is masked too, because people put strings into double quotes."""
_QUOTES = frozenset({Kind.STRING, Kind.QUOTED})


def shape_of(text: str, *, parsed: bool) -> str:
    """Unless the text was `parsed`, the shape ends at its first quote. A stray quote turns strings inside out."""
    pieces: list[str] = []
    end, whole = 0, len(text) <= READ_CHARACTERS_MAX
    for token in tokens(text[:READ_CHARACTERS_MAX]):
        glued = token.start == end
        # The rest of a number such as 0x1f is a word to the lexer.
        if not (glued and token.kind is Kind.WORD and pieces[-1:] == [_MASKS[Kind.NUMBER]]):
            pieces += ("" if glued else " ", _MASKS.get(token.kind, token.text))
        end = token.end
        if token.kind in _QUOTES and not parsed:
            whole = whole and not text[end:].strip()
            break
    shape = "".join(one if one.isprintable() else "?" for one in "".join(pieces).strip())
    return shape if whole and len(shape) <= SHAPE_CHARACTERS_MAX else f"{shape[:SHAPE_CHARACTERS_MAX]} {CUT}"

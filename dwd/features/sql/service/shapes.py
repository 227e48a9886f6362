"""The shape of a statement is its text without literals and comments. Records and histories show nothing else of it."""

from __future__ import annotations

import re

from dwd.base.remarks import without_secrets
from dwd.features.sql.guard.tokens import Kind, tokens

SHAPE_CHARACTERS_MAX = 1_000
READ_CHARACTERS_MAX = 4_000
"""This runs on the daemon's event loop, so only the beginning of a long text is read."""
CUT = "..."
_MASKS = {Kind.STRING: "'?'", Kind.QUOTED: '"?"', Kind.NUMBER: "?", Kind.COMMENT: "/*?*/"}
"""A quoted name is masked too, because people put strings into double quotes."""
_QUOTES = frozenset({Kind.STRING, Kind.QUOTED})
_STATEMENT = re.compile(
    r"(?:[ (]|/\*\?\*/)*(?:"
    r"select|with|from|values|table|pivot|unpivot|describe|desc|summarize|show|explain|insert|update|delete|merge|create"
    r"|drop|alter|truncate|copy|attach|detach|install|load|pragma|call|set|reset|use|export|import|grant|revoke"
    r")(?=[ (*/;]|$)",
    re.IGNORECASE,
)
"""How the shape of a statement of SQL begins."""


def shape_of(text: str, *, parsed: bool) -> str:
    """Unless the text was `parsed`, the shape ends at its first quote. A stray quote turns strings inside out.

    A text that does not begin like a statement may be a password in the wrong field, so nothing of it is kept.
    """
    text = text.lstrip()  # spaces stand for the earlier statements of a text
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
    shape = without_secrets(shape)
    if shape and not parsed and not _STATEMENT.match(shape):
        return "?"
    return shape if whole and len(shape) <= SHAPE_CHARACTERS_MAX else f"{shape[:SHAPE_CHARACTERS_MAX]} {CUT}"


def first_word_of(shape: str) -> str:
    """Returns what is kept of a text with a syntax error, whose other words may be anything."""
    return f"{begun[0]} {CUT}" if (begun := _STATEMENT.match(shape)) else "?"

"""Redacts the literals and comments of a SQL statement.

The redacted text is called the statement's "shape". Audit records and the query history show only the shape.
"""

import re

from dwd.base.remarks import mask_secrets
from dwd.features.sql.guard.tokens import Kind, tokenize

SHAPE_CHARACTERS_MAX = 1_000
READ_CHARACTERS_MAX = 4_000
"""How much of a long statement is read. The limit is needed because redaction runs on the daemon's event loop."""
CUT = "..."
_MASKS = {Kind.STRING: "'?'", Kind.QUOTED: '"?"', Kind.NUMBER: "?", Kind.COMMENT: "/*?*/"}
"""The replacement text for each kind of token that is redacted.

Quoted names are masked too, because people mistakenly put strings in double quotes.
"""
_QUOTES = frozenset({Kind.STRING, Kind.QUOTED})
_STATEMENT = re.compile(
    r"(?:[ (]|/\*\?\*/)*(?:"
    r"select|with|from|values|table|pivot|unpivot|describe|desc|summarize|show|explain|insert|update|delete|merge|create"
    r"|drop|alter|truncate|copy|attach|detach|install|load|pragma|call|set|reset|use|export|import|grant|revoke"
    r")(?=[ (*/;]|$)",
    re.IGNORECASE,
)
"""Matches the leading keyword of a redacted SQL statement."""


def redact_statement(text: str, *, parsed: bool) -> str:
    """Returns the text with its literals and comments masked.

    `parsed` says that the text is known to be valid SQL. If it is false, two more rules apply:
    * The result ends at the first quoted token. After a stray quote, string contents would look like code and stay
      unmasked.
    * Text that does not start like SQL is masked entirely, because it may be a misplaced password.
    """
    text = text.lstrip()  # spaces stand for the earlier statements of a text
    pieces: list[str] = []
    end, whole = 0, len(text) <= READ_CHARACTERS_MAX
    for token in tokenize(text[:READ_CHARACTERS_MAX]):
        glued = token.start == end
        # The rest of a number such as 0x1f is a word to the lexer.
        if not (glued and token.kind is Kind.WORD and pieces[-1:] == [_MASKS[Kind.NUMBER]]):
            pieces += ("" if glued else " ", _MASKS.get(token.kind, token.text))
        end = token.end
        if token.kind in _QUOTES and not parsed:
            whole = whole and not text[end:].strip()
            break
    shape = "".join(character if character.isprintable() else "?" for character in "".join(pieces).strip())
    shape = mask_secrets(shape)
    if shape and not parsed and not _STATEMENT.match(shape):
        return "?"
    return shape if whole and len(shape) <= SHAPE_CHARACTERS_MAX else f"{shape[:SHAPE_CHARACTERS_MAX]} {CUT}"


def keep_leading_keyword(shape: str) -> str:
    """Returns only the leading keyword. After a syntax error, the other words could be sensitive."""
    return f"{begun[0]} {CUT}" if (begun := _STATEMENT.match(shape)) else "?"

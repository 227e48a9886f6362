"""Tokenizes SQL by DuckDB's rules in linear time. It never fails, so it also handles malicious fragments.

Hazard: this tokenizer may disagree with DuckDB's parser, which decides what runs. A security check must therefore not
rely on these tokens alone.
"""

import re
import string
from collections.abc import Iterator
from enum import Enum, auto
from typing import NamedTuple


class Kind(Enum):
    """The token types. Whitespace produces no token."""

    WORD = auto()
    QUOTED = auto()
    STRING = auto()
    NUMBER = auto()
    PARAMETER = auto()
    COMMENT = auto()
    SIGN = auto()


class Token(NamedTuple):
    """A SQL token, with its start and end offsets in the text. The end is exclusive."""

    kind: Kind
    text: str
    start: int
    end: int
    closed: bool = True
    """False for an unterminated string, quoted name or block comment."""

    @property
    def word(self) -> str:
        """The lowercase text of an unquoted word, an operator or punctuation. It is empty for all other tokens."""
        return fold_case(self.text) if self.kind is Kind.WORD or self.kind is Kind.SIGN else ""

    @property
    def name(self) -> str:
        """The name that a word or a quoted name stands for, in lower case."""
        if self.kind is Kind.QUOTED:
            return fold_case(self.text[1:-1].replace(self.text[0] * 2, self.text[0]))
        return fold_case(self.text) if self.kind is Kind.WORD else ""


UNICODE_SPACES = r"\u00a0\u2000-\u200f\u202f\u205f\u2060\u3000\ufeff"
_SPACES = rf" \t-\r{UNICODE_SPACES}"
_LETTER = rf"(?:[A-Za-z_]|[^\x00-\x7f{_SPACES}])"
_TOKEN = re.compile(
    rf"""[{_SPACES}]*+(?:
      (?P<line>--[^\r\n]*+)
    | (?P<block>/\*)
    | (?P<escaped>[eE]'(?>[^'\\]++|\\.?|'')*+(?P<escaped_end>')?)
    | (?P<string>[xXbBnN]?'(?>[^']++|'')*+(?P<string_end>')?)
    | (?P<quoted>"(?>[^"]++|"")*+(?P<quoted_end>")?)
    | (?P<ticked>`(?>[^`]++|``)*+(?P<ticked_end>`)?)
    | (?P<dollars>\$(?:{_LETTER}(?>{_LETTER}|[0-9])*+)?\$)
    | (?P<parameter>\?[0-9]*+|\$(?:[0-9]++|{_LETTER}(?>{_LETTER}|[0-9])*+))
    | (?P<number>(?:[0-9][0-9_]*+(?:\.[0-9_]*+)?|\.[0-9][0-9_]*+)(?:[eE][+-]?[0-9]++)?)
    | (?P<word>{_LETTER}(?>{_LETTER}|[0-9$])*+)
    | (?P<sign><=>|<>|!=|<=|>=|==|=>|:=|::|\|\||&&|->>|->|.)
    )""",
    re.VERBOSE | re.DOTALL,
)
_KINDS = {
    "line": Kind.COMMENT,
    "block": Kind.COMMENT,
    "escaped": Kind.STRING,
    "string": Kind.STRING,
    "dollars": Kind.STRING,
    "quoted": Kind.QUOTED,
    "ticked": Kind.QUOTED,
    "parameter": Kind.PARAMETER,
    "number": Kind.NUMBER,
    "word": Kind.WORD,
    "sign": Kind.SIGN,
}
_COMMENT_EDGE = re.compile(r"/\*|\*/")
_LOWER = str.maketrans(string.ascii_uppercase, string.ascii_lowercase)


def tokenize(text: str) -> Iterator[Token]:
    """Yields the tokens of a text, comments too."""
    offset = 0
    while match := _TOKEN.match(text, offset):
        group = match.lastgroup or "sign"
        start, offset = match.span(group)
        closed = True
        if group == "block":
            offset, closed = _find_comment_end(text, offset)
        elif group == "dollars":
            closing = text.find(match[group], offset)
            offset, closed = (closing + offset - start, True) if closing >= 0 else (len(text), False)
        elif group in ("escaped", "string", "quoted", "ticked"):
            closed = match[f"{group}_end"] is not None
        yield Token(_KINDS[group], text[start:offset], start, offset, closed)


def fold_case(name: str) -> str:
    """Lowercases only ASCII letters, as DuckDB does when it compares names."""
    return name.lower() if name.isascii() else name.translate(_LOWER)


def _find_comment_end(text: str, offset: int) -> tuple[int, bool]:
    depth = 1
    for edge in _COMMENT_EDGE.finditer(text, offset):
        depth += 1 if edge[0] == "/*" else -1
        if not depth:
            return edge.end(), True
    return len(text), False

"""Parses untrusted JSON within strict limits, and rejects input that parsers could interpret differently.

Parsing yields periodically, so a large document does not block the event loop.

Invariants: names in an object are unique; strings have no lone surrogates; numbers are finite.
Source: RFC 8259; RFC 7493 (I-JSON), sections 2.1 to 2.3.
"""

import math
import re
from json import JSONDecodeError, JSONDecoder

from dwd.base.errors import InvalidArgument
from dwd.base.validation.rules import UTF8
from dwd.base.work import Work

DEPTH_MAX = 64
VALUES_MAX = 100_000
NUMBER_CHARACTERS_MAX = 400
"""The maximum length of a JSON number. It leaves room for the largest finite float, which has 309 digits."""
VALUES_A_PIECE = 500

Json = None | bool | int | float | str | list["Json"] | dict[str, "Json"]

_TOKEN = re.compile(
    r"""[ \t\n\r]*+(?:
        (?P<mark>[\[\]{},:])
      | "(?P<text>[^"\\\x00-\x1f]*+)"
      | (?P<number>-?(?:0|[1-9][0-9]*+)(?P<fraction>(?:\.[0-9]++)?(?:[eE][+-]?[0-9]++)?))
      | (?P<word>true|false|null)
      | (?P<escaped>"))""",
    re.VERBOSE,
)
_WORDS: dict[str, Json] = {"true": True, "false": False, "null": None}
_TEXT, _SCALAR, _END = "text", "scalar", "end"
"""The token kinds other than punctuation."""


def read_json(data: bytes, *, bytes_max: int, depth_max: int = DEPTH_MAX, values_max: int = VALUES_MAX) -> Work[Json]:
    """Parses a JSON document.

    Raises InvalidArgument validation.json with the failed `rule`, what is `allowed`, and the offset `at`.
    """
    if len(data) > bytes_max:
        raise invalid_json_error("size", f"at most {bytes_max:,} bytes", at=bytes_max)
    try:
        text = data.decode()
    except UnicodeDecodeError as error:
        raise invalid_json_error("encoding", UTF8.allowed, at=error.start) from None
    return (yield from _Reader(text, depth_max, values_max).parse_document())


def invalid_json_error(rule: str, allowed: str, *, at: int) -> InvalidArgument:
    return InvalidArgument(
        "validation.json",
        f"Invalid JSON at character {at:,}. Expected: {allowed}",
        rule=rule,
        allowed=allowed,
        at=at,
    )


class _Reader:
    def __init__(self, text: str, depth_max: int, values_max: int) -> None:
        self._text = text
        self._offset = 0
        self._depth_max = depth_max
        self._values_max = values_max
        self._values = 0
        self._token_value: Json = None
        """The value of the last string or scalar token."""

    def parse_document(self) -> Work[Json]:
        value = yield from self._parse_value(self._read_token(), 0)
        if self._read_token() != _END:
            raise self._syntax_error("the end of the document")
        return value

    def _parse_value(self, kind: str, depth: int) -> Work[Json]:
        self._values += 1
        if self._values > self._values_max:
            raise invalid_json_error("size", f"at most {self._values_max:,} values", at=self._offset)
        if self._values % VALUES_A_PIECE == 0:
            yield
        if kind in {_TEXT, _SCALAR}:
            return self._token_value
        if kind not in {"{", "["}:
            raise self._syntax_error("a value")
        if depth == self._depth_max:
            raise invalid_json_error(
                "depth", f"at most {self._depth_max} levels of nested arrays and objects", at=self._offset
            )
        return (yield from self._parse_object(depth + 1) if kind == "{" else self._parse_array(depth + 1))

    def _parse_array(self, depth: int) -> Work[Json]:
        items: list[Json] = []
        kind = self._read_token()
        if kind == "]":
            return items
        while True:
            items.append((yield from self._parse_value(kind, depth)))
            kind = self._read_token()
            if kind == "]":
                return items
            self._expect(kind, ",")
            kind = self._read_token()

    def _parse_object(self, depth: int) -> Work[Json]:
        members: dict[str, Json] = {}
        kind = self._read_token()
        if kind == "}":
            return members
        while True:
            self._expect(kind, _TEXT)
            name = str(self._token_value)
            if name in members:
                raise invalid_json_error("duplicate", "unique names in an object", at=self._offset)
            self._expect(self._read_token(), ":")
            members[name] = yield from self._parse_value(self._read_token(), depth)
            kind = self._read_token()
            if kind == "}":
                return members
            self._expect(kind, ",")
            kind = self._read_token()

    def _read_token(self) -> str:
        """Consumes a token and returns its punctuation character, or _TEXT, _SCALAR or _END."""
        token = _TOKEN.match(self._text, self._offset)
        if token is None:
            if self._text[self._offset :].strip(" \t\n\r"):
                raise self._syntax_error("a value or a delimiter")
            return _END
        self._offset = token.end()
        match token.lastgroup:
            case "mark":
                return token["mark"]
            case "text":
                self._token_value = token["text"]
                return _TEXT
            case "word":
                self._token_value = _WORDS[token["word"]]
            case "escaped":
                self._token_value = self._parse_escaped_string(token.end() - 1)
                return _TEXT
            case _:
                self._token_value = self._parse_number(token["number"], is_whole=not token["fraction"])
        return _SCALAR

    def _parse_escaped_string(self, start: int) -> str:
        """Parses a string with escapes. Only escapes can introduce lone surrogates, so they are checked here."""
        try:
            text, self._offset = _DECODER.raw_decode(self._text, start)
        except JSONDecodeError as error:
            raise invalid_json_error(
                "syntax", "a string without control characters or unknown escapes", at=error.pos
            ) from None
        if not UTF8.holds(text):
            raise invalid_json_error("encoding", "complete surrogate pairs", at=start)
        return str(text)

    def _parse_number(self, text: str, *, is_whole: bool) -> int | float:
        if len(text) > NUMBER_CHARACTERS_MAX:
            raise invalid_json_error("size", f"numbers of at most {NUMBER_CHARACTERS_MAX} characters", at=self._offset)
        number = int(text) if is_whole else float(text)
        if not is_whole and not math.isfinite(number):
            raise invalid_json_error("range", "numbers within the range of a double", at=self._offset)
        return number

    def _expect(self, kind: str, expected: str) -> None:
        if kind != expected:
            raise self._syntax_error("a name in quotes" if expected == _TEXT else f"a {expected!r}")

    def _syntax_error(self, allowed: str) -> InvalidArgument:
        return invalid_json_error("syntax", allowed, at=self._offset)


_DECODER = JSONDecoder()

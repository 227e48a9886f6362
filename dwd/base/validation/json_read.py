"""Reading JSON of strangers: bounded in every way, and what two readers could take differently is refused.

A document is read as work in pieces, so that a large one holds no event loop.

Invariants: names in an object are unique; texts are Unicode without halves of surrogate pairs; numbers are finite.
Source: RFC 8259; RFC 7493 (I-JSON), sections 2.1 to 2.3.
"""

from __future__ import annotations

import math
import re
from json import JSONDecodeError, JSONDecoder

from dwd.base.errors import InvalidArgument
from dwd.base.validation.rules import UTF8
from dwd.base.work import Work

DEPTH_MAX = 64
VALUES_MAX = 100_000
NUMBER_CHARACTERS_MAX = 400
"""The largest finite float, written out, has 309 digits."""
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
"""What stands at a place, if it is no mark."""


def read_json(data: bytes, *, bytes_max: int, depth_max: int = DEPTH_MAX, values_max: int = VALUES_MAX) -> Work[Json]:
    """The value that `data` writes. Raises InvalidArgument validation.json; its fields say which `rule` does not hold,
    what is `allowed`, and `at` which character.
    """
    if len(data) > bytes_max:
        raise not_json("size", f"at most {bytes_max:,} bytes", at=bytes_max)
    try:
        text = data.decode()
    except UnicodeDecodeError as error:
        raise not_json("encoding", UTF8.allowed, at=error.start) from None
    return (yield from _Reader(text, depth_max, values_max).document())


def not_json(rule: str, allowed: str, *, at: int) -> InvalidArgument:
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
        self._at = 0
        self._depth_max = depth_max
        self._values_max = values_max
        self._values = 0
        self._found: Json = None
        """The text or scalar that `_next` met last."""

    def document(self) -> Work[Json]:
        value = yield from self._value(self._next(), 0)
        if self._next() != _END:
            raise self._malformed("the end of the document")
        return value

    def _value(self, met: str, depth: int) -> Work[Json]:
        self._values += 1
        if self._values > self._values_max:
            raise not_json("size", f"at most {self._values_max:,} values", at=self._at)
        if self._values % VALUES_A_PIECE == 0:
            yield
        if met in {_TEXT, _SCALAR}:
            return self._found
        if met not in {"{", "["}:
            raise self._malformed("a value")
        if depth == self._depth_max:
            raise not_json("depth", f"at most {self._depth_max} levels of nested arrays and objects", at=self._at)
        return (yield from self._object(depth + 1) if met == "{" else self._array(depth + 1))

    def _array(self, depth: int) -> Work[Json]:
        found: list[Json] = []
        met = self._next()
        if met == "]":
            return found
        while True:
            found.append((yield from self._value(met, depth)))
            met = self._next()
            if met == "]":
                return found
            self._expect(met, ",")
            met = self._next()

    def _object(self, depth: int) -> Work[Json]:
        found: dict[str, Json] = {}
        met = self._next()
        if met == "}":
            return found
        while True:
            self._expect(met, _TEXT)
            name = str(self._found)
            if name in found:
                raise not_json("duplicate", "unique names in an object", at=self._at)
            self._expect(self._next(), ":")
            found[name] = yield from self._value(self._next(), depth)
            met = self._next()
            if met == "}":
                return found
            self._expect(met, ",")
            met = self._next()

    def _next(self) -> str:
        """A mark, or _TEXT, _SCALAR or _END."""
        token = _TOKEN.match(self._text, self._at)
        if token is None:
            if self._text[self._at :].strip(" \t\n\r"):
                raise self._malformed("a value or a delimiter")
            return _END
        self._at = token.end()
        match token.lastgroup:
            case "mark":
                return token["mark"]
            case "text":
                self._found = token["text"]
                return _TEXT
            case "word":
                self._found = _WORDS[token["word"]]
            case "escaped":
                self._found = self._escaped(token.end() - 1)
                return _TEXT
            case _:
                self._found = self._number(token["number"], is_whole=not token["fraction"])
        return _SCALAR

    def _escaped(self, start: int) -> str:
        """A text with escapes in it: only they can bring what UTF-8 cannot."""
        try:
            text, self._at = _DECODER.raw_decode(self._text, start)
        except JSONDecodeError as error:
            raise not_json("syntax", "a string without control characters or unknown escapes", at=error.pos) from None
        if not UTF8.holds(text):
            raise not_json("encoding", "complete surrogate pairs", at=start)
        return str(text)

    def _number(self, text: str, *, is_whole: bool) -> int | float:
        if len(text) > NUMBER_CHARACTERS_MAX:
            raise not_json("size", f"numbers of at most {NUMBER_CHARACTERS_MAX} characters", at=self._at)
        number = int(text) if is_whole else float(text)
        if not is_whole and not math.isfinite(number):
            raise not_json("range", "numbers within the range of a double", at=self._at)
        return number

    def _expect(self, met: str, wanted: str) -> None:
        if met != wanted:
            raise self._malformed("a name in quotes" if wanted == _TEXT else f"a {wanted!r}")

    def _malformed(self, allowed: str) -> InvalidArgument:
        return not_json("syntax", allowed, at=self._at)


_DECODER = JSONDecoder()

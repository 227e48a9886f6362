"""What clients send, changed a little, as a seed says: most of it is still read far enough to do harm."""

import random  # noqa: TID251 - requests from seeds
import re
from collections.abc import Sequence

CHANGES_MAX = 4
NUMBERS = (
    *(b"", b"0", b"-1", b"1", b"+1", b"0001", b"10001", b"1e999", b"2147483648", b"9223372036854775808", b"9" * 5_000),
    *("²".encode(), "\u0661".encode()),
)
DATES = (b"0001-01-01T00:00:00+14:00", b"9999-12-31T23:59:59-14:00", b"0001-01-01", b"2030-01-01T00:00:00.000001Z")
WORDS = (
    *("é".encode(), "\U0010ffff".encode(), b"\xff", b"\xed\xa0\x80", b"\0", b"\x7f", b"a" * 1_100),
    *(
        b"%",
        b"%00",
        b"%ff",
        b"%2F..%2F",
        b"\r\n",
        b"a\r\nb: c",
        b"\t",
        b" ",
        b"*",
        b'"',
        b"\\",
        b"${aws:username}",
        b"true",
    ),
    *(b"null", b"[]", b"{}", b"&#0;", b"&#13;", b"&amp;", b"&lt;a/&gt;", b"<a/>", b"]]>", b"<!--", b"NaN"),
    *(*NUMBERS, *DATES),
)
_TOKEN = re.compile(rb"[^<>\"'&=;,\s]+")
_DATE = re.compile(rb"\d{4}-\d\d-\d\d")


class Garbler:
    """All chance of a story."""

    def __init__(self, seed: int) -> None:
        self.dice = random.Random(seed)

    def one_of[One](self, things: Sequence[One]) -> One:
        return self.dice.choice(things)

    def some_of[One](self, things: Sequence[One], most: int) -> list[One]:
        return self.dice.sample(things, self.dice.randint(0, min(most, len(things))))

    def garbled(self, data: bytes) -> bytes:
        """`data` with up to CHANGES_MAX changes, often without any."""
        for _ in range(max(0, self.dice.randint(-1, CHANGES_MAX))):
            data = self._changed(data)
        return data

    def text(self, text: str) -> str:
        """The same of a header or a query, decoded as the server does."""
        return self.garbled(text.encode()).decode("utf-8", "surrogateescape")

    def cut(self, data: bytes) -> list[bytes]:
        """The same bytes in pieces, none of them empty."""
        ends = sorted({self.dice.randint(1, len(data)) for _ in range(self.dice.randint(0, 8))} | {len(data)})
        return [data[start:end] for start, end in zip([0, *ends], ends, strict=False)] if data else []

    def _changed(self, data: bytes) -> bytes:
        start = self.dice.randint(0, len(data))
        end = self.dice.randint(start, min(len(data), start + self.dice.choice((1, 8, 64))))
        match self.dice.randrange(8):
            case 0:
                return data[:start] + data[end:]
            case 1:
                return data[:end] + data[start:]
            case 2:
                return data[:start] + self.dice.choice(WORDS) + data[start:]
            case 3:
                return data[:start] + self.dice.randbytes(end - start) + data[end:]
            case _:
                tokens = [found.span() for found in _TOKEN.finditer(data)] or [(start, end)]
                start, end = self.dice.choice(tokens)
                return (
                    data[:start]
                    + self._instead_of(data[start:end], data[slice(*self.dice.choice(tokens))])
                    + data[end:]
                )

    def _instead_of(self, token: bytes, other: bytes) -> bytes:
        """Often something of its kind."""
        match self.dice.randrange(4):
            case 0:
                return other
            case 1:
                return self.dice.choice(WORDS)
            case _:
                return self.dice.choice(DATES if _DATE.match(token) else NUMBERS if token.isdigit() else WORDS)

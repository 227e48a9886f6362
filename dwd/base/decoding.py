"""Turns the bytes of users' files and documents into text.

`json.detect_encoding` tells UTF-8, UTF-16 and UTF-32 apart, with or without a byte order mark. A code page is never
guessed, because most bytes are valid in all of them, and a wrong guess would silently change a name or a password.
"""

import codecs
import json
import re
from collections.abc import Iterable, Iterator
from itertools import chain

_BYTE_ORDERS = ("-le", "-be")


class UndecodableText(ValueError):
    """A line is not valid in the encoding of its file."""

    def __init__(self, line: int, encoding: str) -> None:
        self.line, self.encoding = line, re.sub("-(sig|le|be)$", "", encoding).upper()
        super().__init__(f"line {line} is not valid {self.encoding}")


def choose_encoding(head: bytes, stated: str = "utf-8") -> str:
    """Returns the codec for the content that starts with `head`. The codec drops a byte order mark.

    A byte order mark overrides `stated`. So do the zero bytes of UTF-16 and UTF-32, unless `stated` has a byte order.
    """
    shown = json.detect_encoding(head)
    return stated if shown == "utf-8" or (shown.endswith(_BYTE_ORDERS) and stated.endswith(_BYTE_ORDERS)) else shown


def decode_chunks(chunks: Iterable[bytes], stated: str = "utf-8") -> Iterator[str]:
    """Yields the text of each chunk. Line ends stay as they are. Raises UndecodableText."""
    filled = filter(None, chunks)
    head = next(filled, b"")
    encoding, line = choose_encoding(head, stated), 1
    decoder = codecs.getincrementaldecoder(encoding)()
    for chunk in chain([head], filled, [b""]):
        try:
            text = decoder.decode(chunk, final=not chunk)
        except UnicodeDecodeError as error:
            line += count_line_ends(error.object[: error.start].decode(error.encoding, "ignore"))
            raise UndecodableText(line, encoding) from None
        line += count_line_ends(text)
        yield text


def count_line_ends(text: str) -> int:
    return text.count("\n") or text.count("\r")

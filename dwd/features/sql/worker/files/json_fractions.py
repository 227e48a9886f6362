"""Quotes JSON fractions that do not fit a DOUBLE exactly, so that DuckDB's parser does not round them."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator

import re2

from dwd.base.units import KIB
from dwd.features.sql.worker.files.notations import fits_double

NUMBER_BYTES_MAX = 64 * KIB
_SUSPECT = re.compile(rb"\.(?:\d\d\d\d\d|(?<=\d{14}\.))")
"""A fast prefilter that matches part of every long fraction."""
_LONG = re2.compile(rb"[1-9][\d.]{17,}[1-9]|\d{14}\.")
_FRACTION = re.compile(rb"(?<![\w.+-])(?=[-\d.]{16})-?\d++\.\d++(?![eE.])")


def quote_long_fractions(chunks: Iterable[bytes]) -> Iterator[bytes]:
    in_string = False
    for block in _split_between_tokens(chunks):
        parts, start = list[bytes](), 0
        if _SUSPECT.search(block) and _LONG.search(block):
            for number in _FRACTION.finditer(block):
                if not fits_double(number[0].decode()):
                    before, start = block[start : number.start()], number.end()
                    in_string = _ends_in_string(before, in_string=in_string)
                    parts += (before, number[0] if in_string else b'"%s"' % number[0])
        parts.append(block[start:])
        in_string = _ends_in_string(parts[-1], in_string=in_string)
        yield b"".join(parts)


def _split_between_tokens(chunks: Iterable[bytes]) -> Iterator[bytes]:
    """Yields blocks that end neither in a number nor in an escape."""
    rest = b""
    for chunk in chunks:
        data = rest + chunk
        block = data.rstrip(b"0123456789.eE+-\\")
        if len(data) - len(block) > NUMBER_BYTES_MAX:
            backslashes = len(data) - len(data.rstrip(b"\\"))
            block = data[: len(data) - backslashes % 2]
        rest = data[len(block) :]
        yield block
    yield rest


def _ends_in_string(text: bytes, *, in_string: bool) -> bool:
    start = text.rfind(b"\n") + 1  # no string contains a line feed
    line = text[start:]
    if b"\\" in line:
        line = line.replace(b"\\\\", b"").replace(b'\\"', b"")
    return (in_string and not start) != bool(line.count(b'"') % 2)

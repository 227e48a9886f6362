"""Converts text files to UTF-8. Code pages are never guessed, because most bytes are valid in all of them."""

from __future__ import annotations

import codecs
import re
from collections.abc import Iterator
from itertools import chain

from dwd.features.sql.core.errors import Failure

ENCODING_HINT = (
    "specify the file's encoding, such as encoding => 'windows-1252' for Excel in Western Europe and the Americas"
)
_NAMES = (
    *("utf-8", "utf-8-sig", "utf-16", "utf-16-le", "utf-16-be", "utf-32", "utf-32-le", "utf-32-be", "ascii", "latin-1"),
    *(f"cp{page}" for page in (437, 850, 852, 866, 874, 932, 949, 950, *range(1250, 1259))),
    *(f"iso8859-{part}" for part in (*range(1, 12), *range(13, 17))),
    *("mac-roman", "koi8-r", "koi8-u", "shift_jis", "euc_jp", "euc_kr", "gb2312", "gbk", "gb18030", "big5"),
)
_DECODERS = {codec.name: codec.incrementaldecoder for codec in map(codecs.lookup, _NAMES)}
"""The decoders, loaded in advance because a sandboxed worker cannot import modules."""
_WITHOUT_MARK = {"utf-8-sig": "utf-8", "utf-16": "utf-16-le", "utf-32": "utf-32-le"}
_MARKS = {"\ufeff".encode(name): name for name in ("utf-8", "utf-32-le", "utf-32-be", "utf-16-le", "utf-16-be")}
_ZERO_BYTES = {"utf-16-le": re.compile(rb"(?:[^\0]\0){2}"), "utf-16-be": re.compile(rb"(?:\0[^\0]){2}")}


def find_codec(name: str) -> str | None:
    """Returns Python's canonical name for an encoding, or None if the encoding is not supported."""
    try:
        canonical = codecs.lookup(name).name
    except (LookupError, ValueError, OSError):
        return None
    if canonical == "iso8859-1":  # as in browsers: cp1252 replaces only its control characters
        return "cp1252"
    return canonical if canonical in _DECODERS else None


def decode_to_utf8(chunks: Iterator[bytes], path: str, encoding: str, *, lenient: bool) -> Iterator[bytes]:
    """Yields the text as UTF-8, without its byte order mark. Raises sql.invalid_file.

    For a file that is already UTF-8, only the first chunk is validated here, because DuckDB validates UTF-8 itself.
    With `lenient`, that chunk is not validated either.
    """
    first = next(chunks, b"")
    mark = next(filter(first.startswith, _MARKS), b"")
    name = _MARKS.get(mark) or _detect_encoding(first, encoding)
    first = first[len(mark) :]
    if name != "utf-8":
        yield from _transcode(chain([first], filter(None, chunks), [b""]), path, name)
        return
    if not lenient:
        next(_transcode(iter([first]), path, name))
    yield first
    yield from chunks


def _detect_encoding(head: bytes, stated: str) -> str:
    """Picks the encoding of a file without a byte order mark.

    If the file is recognized as Unicode, the code page in `stated` is ignored. One query can therefore read a mix of
    Unicode files and files in that code page.
    """
    if stated.endswith(("-le", "-be")):
        return stated
    if name := next((name for name, zeros in _ZERO_BYTES.items() if zeros.match(head)), None):
        return name
    if stated in {"cp1252", "iso8859-15"} and not head.isascii():
        return stated if "\ufffd" in _DECODERS["utf-8"]("replace").decode(head[:-1]) or head[:-1].isascii() else "utf-8"
    return _WITHOUT_MARK.get(stated, stated)


def _transcode(chunks: Iterator[bytes], path: str, name: str) -> Iterator[bytes]:
    """Converts the chunks to UTF-8. An empty chunk marks the end of the file."""
    decoder, line = _DECODERS[name](), 1
    for chunk in chunks:
        try:
            text = decoder.decode(chunk, not chunk)
        except UnicodeDecodeError as error:
            line += error.object[: error.start].decode(name, "replace").count("\n")
            raise Failure.INVALID_FILE.error(
                f"line {line} of {path} is not valid {name.upper()}", hint=ENCODING_HINT
            ) from None
        line += text.count("\n")
        yield text.encode()

"""Converts text files to UTF-8, and lists the encodings that a query may state."""

import codecs
from collections.abc import Iterator
from itertools import chain

from dwd.base.decoding import UndecodableText, choose_encoding, decode_chunks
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
_CODECS = {codec.name for codec in map(codecs.lookup, _NAMES)}
"""The supported codecs, loaded in advance because a sandboxed worker cannot import modules."""
_MEANINGS = {"utf-8-sig": "utf-8", "utf-16": "utf-16-le", "utf-32": "utf-32-le", "iso8859-1": "cp1252"}
"""What a name means for a file without a byte order mark. As in browsers, Latin-1 stands for its superset."""


def find_codec(name: str) -> str | None:
    """Returns Python's canonical name for an encoding, or None if the encoding is not supported."""
    try:
        canonical = codecs.lookup(name).name
    except LookupError, ValueError, OSError:
        return None
    return canonical if canonical in _CODECS else None


def decode_to_utf8(chunks: Iterator[bytes], path: str, encoding: str, *, lenient: bool) -> Iterator[bytes]:
    """Yields the text as UTF-8, without its byte order mark. Raises sql.invalid_file.

    For a file that is already UTF-8, only the first chunk is validated here, because DuckDB validates UTF-8 itself.
    With `lenient`, that chunk is not validated either.
    """
    first, stated = next(chunks, b""), _MEANINGS.get(encoding, encoding)
    texts = decode_chunks(chain([first], chunks), stated)
    try:
        if choose_encoding(first, stated).startswith("utf-8"):
            if not lenient:
                next(texts)
            yield first.removeprefix(codecs.BOM_UTF8)
            yield from chunks
        else:
            yield from map(str.encode, texts)
    except UndecodableText as error:
        message = f"line {error.line} of {path} is not valid {error.encoding}"
        raise Failure.INVALID_FILE.error(message, hint=ENCODING_HINT) from None

"""Reads user-supplied files and standard input for dwd and dwctl.

`tools/tidy.py` checks that no other module reads such input. `decoding` turns its bytes into text.

Every function raises OSError. Its `strerror` says what is wrong and what to do, and quotes neither the content nor the
path. Callers add their own error code.
"""

import errno
import io
import re
import sys
from collections.abc import Iterator
from contextlib import AbstractContextManager, nullcontext
from functools import partial
from pathlib import Path
from typing import BinaryIO

from dwd.base.decoding import UndecodableText, choose_encoding, count_line_ends, decode_chunks
from dwd.base.units import MIB, format_bytes

STANDARD_INPUT = "-"
BYTES_MAX = MIB
_BYTE_ORDER_MARK = "\ufeff"
_END_OF_FILE = "\x1a"
"""The Ctrl-Z character, which the Windows `copy` command appends to files."""
_CREDENTIALS = re.compile(
    r"""secret[ \xa0]access[ \xa0]key|access[ \xa0]key[ \xa0]id
    | (?:^|["',;\s])(?:aws_?)?(?:secret[ _]?(?:access_?)?key|access[ _]?key(?:_?id)?)["']?[ ]*[=:,;\t]
    | \A(?:\{|\[default\]|\[profile[ ].*\]|sep=.)$""",
    re.IGNORECASE | re.MULTILINE | re.VERBOSE,
)
"""Recognizes the CSV, JSON, profile and environment files in which AWS and MinIO hand out keys."""
_KEY_PAIR = re.compile(r'"?[A-Za-z0-9]{20}"?[,;:\s]+"?[A-Za-z0-9+/]{40}"?,?')
"""An ID and a secret of the lengths that AWS and MinIO generate."""

Source = Path | str
"""A file. The string "-" stands for standard input; a Path never does."""


def read_bytes(source: Source, *, bytes_max: int = BYTES_MAX) -> bytes:
    """Returns the content byte for byte, which is what checking a signature requires."""
    with _open_source(source) as stream:
        pieces = [stream.read(MIB)]  # one read would reserve all of `bytes_max`
        while len(pieces[-1]) == MIB and len(pieces) * MIB <= bytes_max:
            pieces.append(stream.read(MIB))
    _check_size(sum(map(len, pieces)), bytes_max)
    return b"".join(pieces)


def read_text(source: Source, *, bytes_max: int = BYTES_MAX) -> str:
    """Returns the text with Unix line ends."""
    return _normalize_newlines(decode(read_bytes(source, bytes_max=bytes_max)))


def iter_text(source: Source) -> Iterator[str]:
    """Yields the text of a file of any size in pieces, with Unix line ends."""
    with _open_source(source) as stream:
        newlines = io.IncrementalNewlineDecoder(None, translate=True)
        try:
            yield from map(newlines.decode, decode_chunks(iter(partial(stream.read, BYTES_MAX), b"")))
        except UndecodableText as error:
            raise _make_encoding_error(error) from None
        yield newlines.decode("", final=True)


def read_keys(source: Source, *, required: bool = False) -> bytes:
    """Reads certificates or cryptographic keys, and returns them as UTF-8. Concatenated files are accepted.

    These formats are ASCII, so undecodable bytes belong to comments and are dropped. With `required`, an empty file is
    an error, so that it is not mistaken for having no key.
    """
    content = read_bytes(source, bytes_max=4 * BYTES_MAX)
    text = content.decode(choose_encoding(content), "ignore")
    text = _normalize_newlines(text.translate(dict.fromkeys(map(ord, f"{_BYTE_ORDER_MARK}{_END_OF_FILE}\0\ufffd"))))
    if required and not text.strip():
        raise OSError(errno.ENODATA, "the file is empty")
    return text.encode()


def read_secret(source: Source, *, whole: bool = False, key_id: str = "") -> str:
    """Reads a secret from the first line of the source, and strips surrounding whitespace. The result is never blank.

    At a terminal, this returns as soon as the line is typed. A credentials file is rejected, because its first line is
    a heading that anyone could guess. A line that also contains the access key ID is rejected too.

    With `whole`, the secret is instead the entire text without trailing newlines.
    """
    if whole:
        secret = read_text(source).rstrip("\n")
    else:
        with _open_source(source) as stream:
            content = stream.readline(BYTES_MAX + 1)
            if not choose_encoding(content).startswith("utf-8"):  # there a line end has several bytes
                content += stream.read(BYTES_MAX)
            rest = stream.read(BYTES_MAX) if source != STANDARD_INPUT and stream.seekable() else b""
        _check_size(len(content), BYTES_MAX)
        text = _normalize_newlines(decode(content))
        if _CREDENTIALS.search(text + rest.decode(errors="replace")):
            raise OSError(errno.EINVAL, "it is a credentials file with field names; put only the secret into a file")
        secret = text.partition("\n")[0].strip()
        has_id = key_id in re.split(r'[",;\t]+', secret) and (secret != key_id or rest.strip())
        if _KEY_PAIR.fullmatch(secret) or (key_id and has_id):
            raise OSError(errno.EINVAL, "it also has the ID of the key; put only the secret into a file")
    if not secret.strip():
        raise OSError(errno.ENODATA, "the file is empty" if whole else "the first line is empty")
    if "\ufffd" in secret:
        raise OSError(errno.EILSEQ, "an editor replaced one of its characters; write the file again as UTF-8")
    return secret


def decode(content: bytes) -> str:
    """Returns the text without its byte order mark. Line ends stay as they are."""
    try:
        text, nul, _ = "".join(decode_chunks([content])).partition("\0")
    except UndecodableText as error:
        raise _make_encoding_error(error) from None
    if nul:
        raise _make_encoding_error(UndecodableText(count_line_ends(text) + 1, choose_encoding(content)))
    return text.lstrip(_BYTE_ORDER_MARK).removesuffix(_END_OF_FILE)


def _make_encoding_error(error: UndecodableText) -> OSError:
    return OSError(errno.EILSEQ, f"{error}; save the file as UTF-8")


def _open_source(source: Source) -> AbstractContextManager[BinaryIO]:
    if source != STANDARD_INPUT:
        try:
            return Path(source).open("rb")
        except ValueError:
            raise OSError(errno.EINVAL, "invalid file name") from None
    if isinstance(sys.stdin, io.StringIO):
        return io.BytesIO(sys.stdin.read().encode())
    if not hasattr(sys.stdin, "buffer"):
        raise OSError(errno.EBADF, "standard input is closed")
    return nullcontext(sys.stdin.buffer)


def _check_size(size: int, bytes_max: int) -> None:
    if size > bytes_max:
        raise OSError(errno.EFBIG, f"the file is too large: the limit is {format_bytes(bytes_max)}")


def _normalize_newlines(text: str) -> str:
    return text.replace("\r\n", "\n").replace("\r", "\n")

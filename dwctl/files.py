"""Writes files atomically and turns file errors into usage errors."""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import BinaryIO

from dwd.base.errors import InvalidArgument

BAD_FILE = "dwctl.file"


@contextmanager
def replace_atomically(path: Path, *, mode: int = 0o644) -> Iterator[BinaryIO]:
    """Yields a temporary file for writing, which atomically replaces `path` if the `with` block succeeds.

    The file is created with the permissions `mode`, so it never has wider ones.
    """
    scratch = path.parent / f".{path.name}.{os.getpid()}"
    scratch.unlink(missing_ok=True)
    try:
        with os.fdopen(os.open(scratch, os.O_WRONLY | os.O_CREAT | os.O_EXCL, mode), "wb") as stream:
            yield stream
            stream.flush()
            os.fsync(stream.fileno())
        scratch.replace(path)
    finally:
        scratch.unlink(missing_ok=True)


def write_atomically(path: Path, content: str, *, mode: int = 0o644) -> None:
    """Atomically replaces a file with the given text."""
    with replace_atomically(path, mode=mode) as stream:
        stream.write(content.encode())


@contextmanager
def convert_file_errors(path: Path | str, *, code: str = BAD_FILE) -> Iterator[None]:
    """Converts an OSError into an InvalidArgument that names the operator's file."""
    try:
        yield
    except OSError as error:
        raise InvalidArgument(
            code, f"cannot use {path}: {error.strerror}", hint="check the path and the file"
        ) from None

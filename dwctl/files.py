"""Writing files that others read at the same time."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import BinaryIO

from dwd.base.errors import InvalidArgument

BAD_FILE = "dwctl.file"


@contextmanager
def replacing(path: Path, *, mode: int = 0o644) -> Iterator[BinaryIO]:
    """Replace `path` in one step: readers see the old or the new, never a part; `mode` holds from the first instant."""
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


def write_whole(path: Path, content: str, *, mode: int = 0o644) -> None:
    """Writes a text as `replacing` does."""
    with replacing(path, mode=mode) as stream:
        stream.write(content.encode())


@contextmanager
def blaming(path: Path | str, *, code: str = BAD_FILE) -> Iterator[None]:
    """Raises InvalidArgument in place of what goes wrong with a file that the operator named."""
    try:
        yield
    except OSError as error:
        raise InvalidArgument(
            code, f"cannot use {path}: {error.strerror}", hint="check the path and the file"
        ) from None

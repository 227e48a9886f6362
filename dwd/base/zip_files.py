"""Opens ZIP archives that users bring.

Hazard: `zipfile` loads an archive's whole directory, and unpacks bzip2 and LZMA without a bound. It bounds deflate only
if `read` is given a size.
"""

import io
import zipfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from dwd.base.units import format_bytes


class UnsupportedArchive(zipfile.BadZipFile):
    """An archive cannot be read in bounded memory. The message says why, and quotes nothing from it."""


@contextmanager
def open_zip(path: Path, *, directory_bytes_max: int) -> Iterator[zipfile.ZipFile]:
    """Opens an archive whose members are stored or deflated. Raises UnsupportedArchive, BadZipFile, OSError."""
    with _DirectoryReader(path) as stream:
        stream.bytes_max = directory_bytes_max
        with zipfile.ZipFile(stream) as archive:
            stream.bytes_max = None
            if {member.compress_type for member in archive.infolist()} - {zipfile.ZIP_STORED, zipfile.ZIP_DEFLATED}:
                raise UnsupportedArchive("it is compressed with another method than deflate")
            yield archive


class _DirectoryReader(io.BufferedReader):
    """Refuses the single read in which `zipfile` would load too large a directory."""

    def __init__(self, path: Path) -> None:
        super().__init__(io.FileIO(path))
        self.bytes_max: int | None = None

    def read(self, size: int | None = -1, /) -> bytes:
        if size and self.bytes_max and size > self.bytes_max:
            raise UnsupportedArchive(f"its list of files is larger than {format_bytes(self.bytes_max)}")
        return super().read(size)

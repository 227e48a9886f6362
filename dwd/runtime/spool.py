"""Keeps batches of data on disk until they are delivered, one file per batch. The caller defines the format."""

import re
from collections.abc import Iterator
from pathlib import Path

from dwd.runtime.files import Files


class SpoolDirectory:
    """A directory of batches, created on the first write. Every method blocks and raises what `Files` raises."""

    def __init__(self, files: Files, path: Path) -> None:
        self._files, self.path = files, path

    def recover(self, pattern: re.Pattern[str], *, keep: str = "") -> Iterator[re.Match[str]]:
        """Yields a match for each file name that fits `pattern`.

        Removes all other files as leftovers of interrupted writes, except the file named `keep`.
        """
        for name in self._files.list(self.path) if self._files.exists(self.path) else ():
            if match := pattern.fullmatch(name):
                yield match
            elif name != keep:
                self.remove(name)

    def has(self, name: str) -> bool:
        return self._files.exists(self.path / name)

    def read(self, name: str) -> bytes:
        """Returns the file's content, or empty bytes if the file does not exist."""
        return self._files.read(self.path / name) if self.has(name) else b""

    def write(self, name: str, content: bytes) -> None:
        """Replaces the file atomically and durably."""
        if not self._files.exists(self.path):
            self._files.make_directory(self.path)
        self._files.write_durably(self.path / name, content)

    def remove(self, name: str) -> None:
        if self.has(name):
            self._files.remove(self.path / name)

"""Confines file access to one local directory tree.

Invariant: every name below the root is opened relative to its parent's descriptor, and never through a symbolic link.
Paths that contain `..` are rejected. So neither an object key like `../x` nor a symbolic link created during a copy can
reach a file outside the tree.
"""

import errno
import hashlib
import os
import re
import stat
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import BinaryIO

from dwd.base.errors import InvalidArgument
from dwd.base.frozen import frozen
from dwd.runtime import portable

_PARTIAL = re.compile(r"\.dwctl-[0-9a-f]{16}\.part")
_DIRECTORY = os.O_RDONLY | os.O_DIRECTORY


@frozen
class Entry:
    """A file, with its path relative to the root. `trouble` holds the error if it could not be inspected."""

    path: str
    size: int = 0
    regular: bool = True
    trouble: str = ""


class Tree:
    """A local directory tree. Methods raise OSError, or InvalidArgument for an unsafe path."""

    def __init__(self, root: Path) -> None:
        self._root = root
        self._path_by_device: dict[int, str] = {}

    def walk(self, below: str = "") -> Iterator[Entry]:
        """Yields every entry except directories and the temporary files of incomplete downloads, in S3 key order."""
        try:
            with self.open_directory(below.removesuffix("/")) as parent, os.scandir(parent) as entries:
                children = [_stat_entry(below, entry) for entry in entries if not _PARTIAL.fullmatch(entry.name)]
        except OSError as error:
            yield Entry(path=below or ".", trouble=describe_os_error(error))
            return
        for child in sorted(children, key=lambda child: os.fsencode(child.path)):
            if child.path.endswith("/"):
                yield from self.walk(child.path)
            else:
                yield child

    @contextmanager
    def open_directory(self, path: str, *, make: bool = False) -> Iterator[int]:
        """Opens a directory below the root and yields its descriptor. An empty path means the root."""
        names = split_safe_path(path) if path else []
        current = os.open(self._root, _DIRECTORY)
        try:
            for name in names:
                if make:
                    with suppress(FileExistsError):
                        os.mkdir(name, dir_fd=current)
                parent, current = current, os.open(name, _DIRECTORY | os.O_NOFOLLOW, dir_fd=current)
                os.close(parent)
            self._path_by_device.setdefault(os.fstat(current).st_dev, path)
            yield current
        finally:
            os.close(current)

    def sync(self) -> None:
        """Makes files and their names durable, by syncing each file system on which a directory was opened."""
        for path in list(self._path_by_device.values()):
            with self.open_directory(path) as descriptor:
                portable.sync_file_system(descriptor)

    def sync_file(self, name: str) -> None:
        """Flushes one file in the root directory to disk.

        The root and its parent directories are flushed too, because this run or an interrupted run may have created
        them.
        """
        try:
            with self.read(name) as file:
                os.fsync(file.fileno())
            root = self._root.resolve()
            for path in (root, *root.parents):
                if not os.access(path, os.W_OK) or path.stat().st_dev != root.stat().st_dev:
                    break
                with Tree(path).open_directory("") as descriptor:
                    os.fsync(descriptor)
        except OSError as error:
            if error.errno not in {errno.EACCES, errno.EINVAL}:
                raise
            self.sync()  # one of them is not readable, or the file system syncs no directories

    def read(self, path: str) -> BinaryIO:
        """Opens the regular file at `path`, relative to the root, for reading."""
        *parents, name = split_safe_path(path)
        with self.open_directory("/".join(parents)) as parent:
            return open_regular(parent, name, os.O_RDONLY)


def split_safe_path(path: str) -> list[str]:
    """Splits a relative path into components. Raises InvalidArgument for NUL, `.`, `..` or an empty component.

    An accepted path therefore cannot leave the directory that it is relative to, and has only one spelling.
    """
    names = path.split("/")
    if "\0" in path or any(name in {"", ".", ".."} for name in names):
        raise InvalidArgument("dwctl.unsafe_key", "a path cannot contain `..`, `.` or an empty name")
    return names


def partial_name(name: str) -> str:
    """Returns the temporary name for an incomplete download. Raises InvalidArgument if `name` already has that form."""
    if _PARTIAL.fullmatch(name):
        raise InvalidArgument("dwctl.unsafe_key", "this name is reserved for partial files")
    return f".dwctl-{hashlib.sha256(os.fsencode(name)).hexdigest()[:16]}.part"


def open_regular(parent: int, name: str, flags: int) -> BinaryIO:
    """Opens a regular file without following symbolic links or blocking on a FIFO.

    `parent` is the descriptor of the file's directory.
    """
    descriptor = os.open(name, flags | os.O_NOFOLLOW | os.O_NONBLOCK, 0o666, dir_fd=parent)
    if not stat.S_ISREG(os.fstat(descriptor).st_mode):
        os.close(descriptor)
        raise OSError(errno.EINVAL, "the path is not a regular file")
    return os.fdopen(descriptor, "rb") if flags == os.O_RDONLY else os.fdopen(descriptor, "r+b")


def describe_os_error(error: OSError) -> str:
    """Describes an OSError for the operator."""
    if error.errno in {errno.ELOOP, errno.ENOTDIR}:
        return "a symbolic link or a file blocks the path"
    return error.strerror or str(error)


def _stat_entry(below: str, entry: os.DirEntry[str]) -> Entry:
    path = below + entry.name
    try:
        facts = entry.stat(follow_symlinks=False)
    except OSError as error:
        return Entry(path=path, trouble=describe_os_error(error))
    if stat.S_ISDIR(facts.st_mode):
        return Entry(path=path + "/")
    return Entry(path=path, size=facts.st_size, regular=stat.S_ISREG(facts.st_mode))

"""Takes snapshots (images) of a node's files, so that a new release can be tested while the daemon runs.

An image shares the blocks of the original where the file system supports that (XFS, Btrfs, ZFS, bcachefs). Elsewhere it
is a full copy, and the total size of all copies is limited. Nothing here writes to an original.
Source: ioctl_ficlone(2); https://sqlite.org/wal.html.
Hazard: the daemon's own process must never take an image. Closing any descriptor of a file drops all of the process's
POSIX locks on that file, including those that SQLite holds.
"""

import fcntl
import os
import shutil
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from pathlib import Path
from typing import BinaryIO

import apsw

from dwd.base.errors import Busy, DwError, NoSpace
from dwd.base.units import GIB, format_bytes
from dwd.runtime import portable
from dwd.runtime.private_files import PRIVATE_DIRECTORY
from dwd.runtime.system_errors import translate_os_error

COPY_BYTES_MAX = GIB
FREE_SHARE = 0.25
"""Copies take no more than this share of the space that is free."""
TOO_LARGE = "image.too_large"
_BUSY_MS = 500
_TAKEN = "taken"


class Images:
    """Takes file snapshots (images) inside an `open_image_directory` block.

    Its methods block. They raise NoSpace if the copies would exceed `budget_bytes`, and StorageFailed on I/O errors.
    """

    def __init__(self, directory: Path, budget_bytes: int) -> None:
        self.directory = directory
        self._left = budget_bytes

    def snapshot_file(self, original: Path, name: str) -> Path:
        """Takes an image of a file at the relative path `name`, and returns its full path."""
        with _translate_errors(original), original.open("rb") as source:
            return self._clone_or_copy(source, name)

    def snapshot_database(self, original: Path, name: str) -> Path:
        """Takes a snapshot of a SQLite database as of one commit, and returns its path.

        It copies the database file first, and then the write-ahead log. A checkpoint may change the file during the
        copy. A read transaction is therefore kept open, which keeps the changed pages in the log too.

        If the daemon locks the database exclusively, no transaction is possible, and the snapshot may be damaged.
        """
        with _translate_errors(original), original.open("rb") as source, ExitStack() as stack:
            with suppress(apsw.Error):
                reader = stack.enter_context(closing(apsw.Connection(str(original), flags=apsw.SQLITE_OPEN_READONLY)))
                reader.set_busy_timeout(_BUSY_MS)
                reader.execute("BEGIN; SELECT count(*) FROM sqlite_schema").fetchall()
            image = self._clone_or_copy(source, name)
            with suppress(FileNotFoundError), Path(f"{original}-wal").open("rb") as log:
                self._clone_or_copy(log, f"{name}-wal")
            return image

    def _clone_or_copy(self, source: BinaryIO, name: str) -> Path:
        image = self.directory / name
        image.parent.mkdir(parents=True, exist_ok=True)
        with image.open("xb") as target:
            if not portable.reflink(source.fileno(), target.fileno()):
                self._copy(source, target)
        return image

    def _copy(self, source: BinaryIO, target: BinaryIO) -> None:
        size = os.fstat(source.fileno()).st_size
        if size > self._left:
            message = f"{source.name} ({format_bytes(size)}) is too large to copy on a file system without reflinks"
            raise NoSpace(TOO_LARGE, message)
        self._left -= size
        portable.copy(source.fileno(), target.fileno(), size)


@contextmanager
def open_image_directory(directory: Path) -> Iterator[Images]:
    """Yields an `Images` whose file snapshots stay in `directory` until the block ends.

    First removes any snapshots that a killed process left.
    Raises Busy while another process uses the directory, and StorageFailed.
    """
    with ExitStack() as stack:
        with _translate_errors(directory):
            directory.mkdir(mode=PRIVATE_DIRECTORY, parents=True, exist_ok=True)
            lock = stack.enter_context((directory / "lock").open("ab"))
            try:
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError as error:
                raise Busy("image.in_use", "another trial is in progress", hint="try again") from error
            taken = directory / _TAKEN
            shutil.rmtree(taken, ignore_errors=True)
            taken.mkdir()
            stack.callback(shutil.rmtree, taken, ignore_errors=True)
            room = int(shutil.disk_usage(taken).free * FREE_SHARE)
        yield Images(taken, min(room, COPY_BYTES_MAX))


def remove_stale_images(directory: Path) -> None:
    """Removes the images that a killed process left. Does nothing if `directory` is in use, and never raises."""
    with suppress(DwError, OSError):
        if portable.exists(directory / _TAKEN):
            with open_image_directory(directory):
                return


@contextmanager
def _translate_errors(path: Path) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise translate_os_error(error, f"taking an image of {path}") from error

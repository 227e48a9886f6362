"""Tracks the progress of a copy across all its threads."""

import errno
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from dwctl.copying.tree import describe_os_error
from dwd.base.errors import Conflict, Corrupt, DwError, InvalidArgument, NotFound, PermissionDenied, StorageFailed

NAMED_MAX = 10
TROUBLES_MAX = 1_000
"""The maximum number of files that may fail before the copy is aborted.

So many failures probably have a common cause.
"""
_PER_FILE_ERRORS = (Conflict, Corrupt, InvalidArgument, NotFound, PermissionDenied)
_FATAL_CODES = frozenset({"objects.no_such_bucket", "remote.no_such_bucket", "access.role"})
_DISK_FULL = frozenset({errno.ENOSPC, errno.EDQUOT, errno.EROFS})


class CopyProgress:
    """Counts the copied, unchanged, skipped and failed files of a copy.

    `show` receives the bytes processed since its last call, and the number of files processed so far.
    """

    def __init__(self, show: Callable[[int, int], None]) -> None:
        self.copied = self.copied_bytes = self.same = self.skipped = self.failed = 0
        self.troubles: list[tuple[str, str]] = []
        """The file name and the reason for each of the first NAMED_MAX failures."""
        self._show = show
        self._lock = threading.Lock()

    def report_bytes(self, size: int) -> None:
        self._show(size, self.copied + self.same + self.failed)

    def count_copied(self, size: int) -> None:
        with self._lock:
            self.copied += 1
            self.copied_bytes += size

    def count_unchanged(self) -> None:
        with self._lock:
            self.same += 1

    def count_skipped(self) -> None:
        with self._lock:
            self.skipped += 1

    def count_failed(self, name: str, why: str) -> None:
        """Records a failed file. Raises DwError after more than TROUBLES_MAX failures."""
        with self._lock:
            self.failed += 1
            if len(self.troubles) < NAMED_MAX:
                self.troubles.append((name.encode(errors="backslashreplace").decode(), why))
        if self.failed > TROUBLES_MAX:
            raise self.make_incomplete_error()

    @contextmanager
    def catch_file_errors(self, name: str) -> Iterator[None]:
        """Records and suppresses errors that affect only this file. All other errors propagate."""
        try:
            yield
        except OSError as error:
            if error.errno in _DISK_FULL:
                raise StorageFailed(
                    "dwctl.cannot_write",
                    f"cannot write {name!r}: {describe_os_error(error)}",
                    hint="free some disk space, then run the same command again",
                ) from error
            self.count_failed(name, describe_os_error(error))
        except _PER_FILE_ERRORS as error:
            if error.code in _FATAL_CODES:
                raise
            self.count_failed(name, error.message)

    def make_incomplete_error(self) -> DwError:
        named = "".join(f"\n  {name!r}: {why}" for name, why in self.troubles)
        return DwError(
            "dwctl.copy_incomplete",
            f"{self.failed:,} could not be copied{named}",
            hint="fix the cause and run the same command again; it copies only what is missing",
            failed=self.failed,
        )


class Meter:
    """Reports the progress of one file to `CopyProgress`. Bytes that are sent again are not counted twice."""

    def __init__(self, tally: CopyProgress) -> None:
        self._tally = tally
        self._reported = 0

    def advance_to(self, position: int) -> None:
        if position > self._reported:
            self._tally.report_bytes(position - self._reported)
            self._reported = position

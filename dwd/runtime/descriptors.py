"""Raises the file descriptor limit, and reserves a few descriptors for when they run out.

Operations that must not fail borrow the reserve briefly: creating a log segment, syncing a directory and rejecting a
connection.
"""

import contextlib
import errno
import os
import resource
import threading
from collections.abc import Callable

from dwd.base.frozen import frozen
from dwd.runtime.system_errors import Meaning, classify_errno

RESERVE = 16


@frozen
class DescriptorLimit:
    """The current soft limit, the previous soft limit and the hard limit on file descriptors."""

    soft: int
    before: int
    hard: int


def raise_limit() -> DescriptorLimit:
    """Raises the soft limit to the hard limit if the system allows it, and returns the limits."""
    before, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if before != hard:
        with contextlib.suppress(OSError, ValueError):
            resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
    return DescriptorLimit(soft=resource.getrlimit(resource.RLIMIT_NOFILE)[0], before=before, hard=hard)


class Reserve:
    """A thread-safe reserve of spare file descriptors."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._wanted = 0
        self._held: list[int] = []

    def resize(self, wanted: int) -> None:
        """Sets the size of the reserve. Zero releases it."""
        with self._lock:
            self._wanted = wanted
            self._refill()
            while len(self._held) > wanted:
                os.close(self._held.pop())

    @property
    def held(self) -> int:
        return len(self._held)

    def call_with_reserve[T](self, work: Callable[[], T]) -> T:
        """Calls `work`. On EMFILE, releases the reserve and tries once more."""
        self.refill()
        try:
            return work()
        except OSError as error:
            if error.errno != errno.EMFILE:
                raise
        with self._lock:
            while self._held:
                os.close(self._held.pop())
            try:
                return work()
            finally:
                self._refill()

    def refill(self) -> None:
        """Replenishes the reserve as far as possible. Call it after closing a descriptor."""
        if len(self._held) < self._wanted:
            with self._lock:
                self._refill()

    def _refill(self) -> None:
        while len(self._held) < self._wanted:
            try:
                self._held.append(os.open(os.devnull, os.O_RDONLY | os.O_CLOEXEC))
            except OSError as error:
                if classify_errno(error.errno) is not Meaning.SHORT:
                    raise
                return


RESERVED = Reserve()
"""The spare file descriptors of this process. The reserve is empty until the daemon calls `resize`."""

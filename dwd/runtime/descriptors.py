"""File descriptors: how many this process may have, and a few held back for when they run out.

The reserve is given up for an instant by whoever must not fail for want of one descriptor: the log that begins a
segment, a directory that is synced, a listener that has to turn somebody away.
"""

from __future__ import annotations

import contextlib
import errno
import os
import resource
import threading
from collections.abc import Callable
from typing import TypeVar

from dwd.base.frozen import frozen
from dwd.runtime.system_errors import Meaning, meaning

RESERVE = 16

T = TypeVar("T")


@frozen
class DescriptorLimit:
    """How many descriptors this process may have (`soft`), what it had before, and how far it may raise them."""

    soft: int
    before: int
    hard: int


def raise_limit() -> DescriptorLimit:
    """Raise the soft limit to the hard one; what it is now. Where the system refuses it stays as it was."""
    before, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if before != hard:
        with contextlib.suppress(OSError, ValueError):
            resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
    return DescriptorLimit(soft=resource.getrlimit(resource.RLIMIT_NOFILE)[0], before=before, hard=hard)


class Reserve:
    """Descriptors held back. Safe for use from several threads."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._wanted = 0
        self._held: list[int] = []

    def hold(self, wanted: int) -> None:
        """Hold back so many from now on; 0 gives all back."""
        with self._lock:
            self._wanted = wanted
            self._refill()
            while len(self._held) > wanted:
                os.close(self._held.pop())

    @property
    def held(self) -> int:
        return len(self._held)

    def spend(self, work: Callable[[], T]) -> T:
        """`work`, which takes a descriptor; when there is none, again with the reserve given up for it."""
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
        """Take back what was spent, as far as there are descriptors again; for whoever just closed one."""
        if len(self._held) < self._wanted:
            with self._lock:
                self._refill()

    def _refill(self) -> None:
        while len(self._held) < self._wanted:
            try:
                self._held.append(os.open(os.devnull, os.O_RDONLY | os.O_CLOEXEC))
            except OSError as error:
                if meaning(error.errno) is not Meaning.SHORT:
                    raise
                return


RESERVED = Reserve()
"""The reserve of this process; empty until a daemon asks it to hold some."""

"""Keeps this process's newest log lines in memory, for support bundles (archives of diagnostic data).

A daemon logs to standard error, which it cannot read back. Warnings have their own buffer, so that a flood of request
logs does not evict them. The child processes that serve S3 requests or disks send their lines to the daemon with each
heartbeat.
"""

from __future__ import annotations

from collections import deque
from threading import Lock

from dwd.base.frozen import frozen
from dwd.base.units import KIB

LINE_BYTES_MAX = 32 * KIB
SENT_BYTES_MAX = 64 * KIB
TOO_LONG = b'{"event":"a line was too long to be kept"}'


class RecentLines:
    """A thread-safe buffer of the newest lines, up to `bytes_max` in total."""

    def __init__(self, bytes_max: int) -> None:
        self._bytes_max = bytes_max
        self._bytes = 0
        self._lines: deque[bytes] = deque()
        self._lock = Lock()

    def add(self, line: str) -> None:
        encoded = line.encode(errors="replace")
        stored = encoded if len(encoded) <= LINE_BYTES_MAX else TOO_LONG
        with self._lock:
            self._lines.append(stored)
            self._bytes += len(stored) + 1
            self._trim_to(self._bytes_max)

    def drain(self) -> list[str]:
        """Clears the buffer, and returns the newest lines that fit into a heartbeat."""
        with self._lock:
            self._trim_to(SENT_BYTES_MAX)
            lines, self._lines, self._bytes = self._lines, deque(), 0
        return [line.decode() for line in lines]

    def text(self) -> bytes:
        """Returns the lines, the oldest first."""
        with self._lock:
            return b"".join(line + b"\n" for line in self._lines)

    def _trim_to(self, bytes_max: int) -> None:
        while self._bytes > bytes_max:
            self._bytes -= len(self._lines.popleft()) + 1


ALL = RecentLines(512 * KIB)
WARNINGS = RecentLines(256 * KIB)


@frozen
class NewLines:
    """What a child process has logged since its last heartbeat."""

    lines: list[str]
    warnings: list[str]


def drain_new_lines() -> NewLines:
    return NewLines(lines=ALL.drain(), warnings=WARNINGS.drain())


def add_child_lines(new: NewLines) -> None:
    """Adds a child process's log lines to this process's buffers."""
    for line in new.lines:
        ALL.add(line)
    for line in new.warnings:
        WARNINGS.add(line)

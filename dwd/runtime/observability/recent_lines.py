"""Keeps this process's newest log lines in memory, as JSON, for `dwctl logs` and support bundles.

A daemon logs to standard error, which it cannot read back. Warnings have their own buffer, so that a flood of request
logs does not evict them. Child processes send their lines to the daemon with each heartbeat.
"""

import json
import secrets
from collections import deque
from itertools import takewhile
from threading import Lock

from dwd.base.frozen import frozen
from dwd.base.units import KIB

LINE_BYTES_MAX = 32 * KIB
SENT_BYTES_MAX = 64 * KIB


@frozen
class Batch:
    """Lines in their order, and how many others were dropped before anybody took them."""

    lines: tuple[str, ...] = ()
    dropped: int = 0


class RecentLines:
    """A thread-safe buffer of the newest lines, up to `bytes_max` in total. A writer never waits for a reader.

    Lines are numbered from 1, so that a reader can continue where it stopped, and tell how many it has missed.
    """

    def __init__(self, bytes_max: int) -> None:
        self.id = secrets.token_hex(8)
        """Tells a reader whether its position belongs to this buffer."""
        self.first_line = ""
        """The line with which the log began, even if it has been dropped."""
        self._bytes_max = bytes_max
        self._bytes = self._newest = self._drained = 0
        self._lines: deque[tuple[int, bytes]] = deque()
        self._lock = Lock()

    def add(self, line: str) -> None:
        encoded = line.encode(errors="replace")
        stored = encoded if len(encoded) <= LINE_BYTES_MAX else _shorten(line)
        with self._lock:
            self.first_line = self.first_line or stored.decode()
            self._newest += 1
            self._lines.append((self._newest, stored))
            self._bytes += len(stored) + 1
            self._trim_to(self._bytes_max)

    def extend(self, batch: Batch) -> None:
        """Adds what another process has drained from its buffer."""
        with self._lock:
            self._newest += batch.dropped
        for line in batch.lines:
            self.add(line)

    def read(self, after: int) -> tuple[Batch, int]:
        """Returns the lines after a position, and the next position."""
        with self._lock:
            newer = [line for _, line in takewhile(lambda entry: entry[0] > after, reversed(self._lines))]
            newest = self._newest
        lines = tuple(line.decode() for line in reversed(newer))
        return Batch(lines=lines, dropped=max(0, newest - after - len(lines))), newest

    def find_line_after_loss(self) -> str | None:
        """Returns the line after the newest dropped one: None if none was dropped, and empty if none follows."""
        with self._lock:
            wanted, oldest = self._newest, b""
            for number, line in reversed(self._lines):
                if number != wanted:
                    break
                wanted, oldest = wanted - 1, line
        return oldest.decode() if wanted else None

    def drain(self, bytes_max: int = SENT_BYTES_MAX) -> Batch:
        """Returns the lines since the last call, or the newest of them that fit into a heartbeat."""
        with self._lock:
            self._trim_to(bytes_max)
        batch, self._drained = self.read(self._drained)
        return batch

    def text(self) -> bytes:
        """Returns the lines, the oldest first."""
        with self._lock:
            return b"".join(line + b"\n" for _, line in self._lines)

    def _trim_to(self, bytes_max: int) -> None:
        while self._bytes > bytes_max:
            self._bytes -= len(self._lines.popleft()[1]) + 1


ALL = RecentLines(512 * KIB)
WARNINGS = RecentLines(256 * KIB)


@frozen
class NewLines:
    """What a child process has logged since its last heartbeat."""

    lines: Batch = Batch()
    warnings: Batch = Batch()


def drain_new_lines() -> NewLines:
    return NewLines(lines=ALL.drain(), warnings=WARNINGS.drain())


def add_child_lines(new: NewLines, kind: str, pid: int) -> None:
    """Adds a child process's log lines to this process's buffers, with a field that names the process."""
    for buffer, batch in ((ALL, new.lines), (WARNINGS, new.warnings)):
        named = tuple(f'{{"process":"{kind}[{pid}]",{line[1:]}' for line in batch.lines)
        buffer.extend(Batch(lines=named, dropped=batch.dropped))


def _shorten(line: str) -> bytes:
    """Keeps the fields by which a reader selects a line."""
    fields = json.loads(line)
    kept = {name: str(fields[name])[:200] for name in ("timestamp", "level", "logger", "event") if name in fields}
    return json.dumps(kept | {"hint": "the line is too long to be kept; see `journalctl -u dwd` on the node"}).encode()

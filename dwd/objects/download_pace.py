"""Adapts the fetch size of a download to the speed of its HTTP client.

A download to a fast client fetches whole blocks and reads ahead. A download to a slow client is paced: it fetches a
small range whenever its socket has room.

The code that writes the response measures the speed, and the object reader chooses the fetch size. They share a
`DownloadPace` through a context variable, because several generators may lie between them.
"""

from collections.abc import Callable
from contextvars import ContextVar

from dwd.base.units import KIB, MIB

PACED_BYTES_MIN = 64 * KIB
"""The smallest fetch of a paced download. It equals the page size of stored fragments, and the unit of encryption."""
PACED_BYTES_MAX = 256 * KIB
"""The largest fetch of a paced download. It equals the amount of data that is compressed as one unit."""
FAST_BYTES_PER_SECOND = MIB


class DownloadPace:
    """The fetch size of one download. The response writer updates it.

    The object reader sets the callback `on_change`, which runs whenever `is_slow` changes.
    """

    __slots__ = ("_sent_bytes", "_waited_seconds", "has_reader", "is_slow", "on_change", "span_bytes")

    def __init__(self) -> None:
        self.span_bytes = 0
        """The maximum size of the next fetch, or 0 if the download is not paced."""
        self.is_slow = self.has_reader = False
        self.on_change: Callable[[], object] = bool
        self._sent_bytes, self._waited_seconds = 0, 0.0

    def set_slow(self, *, is_slow: bool) -> None:
        """Paces a client that was measured to be slow, or stops pacing a fast one."""
        self.span_bytes = (self.span_bytes or PACED_BYTES_MIN) if is_slow else 0
        self._sent_bytes, self._waited_seconds = 0, 0.0
        if is_slow != self.is_slow:
            self.is_slow = is_slow
            self.on_change()

    def record(self, sent_bytes: int, waited_seconds: float, room_bytes: int) -> None:
        """Records the bytes sent and the time spent waiting for the client. Sizes the next fetch to fit the socket."""
        self.span_bytes = 1 << max(PACED_BYTES_MIN, min(room_bytes, PACED_BYTES_MAX)).bit_length() - 1
        self._sent_bytes += sent_bytes
        self._waited_seconds += waited_seconds
        if self._waited_seconds >= 1 or self._sent_bytes >= FAST_BYTES_PER_SECOND:
            self.set_slow(is_slow=self._waited_seconds >= 1)

    def encode(self) -> bytes:
        """Serializes the pace, which a gateway worker sends to the daemon that reads the object."""
        return bytes([self.is_slow, self.span_bytes // PACED_BYTES_MIN])

    def apply_encoded(self, encoded: bytes) -> None:
        """Applies the pace that a gateway worker sent.

        If this read is not paced, the update is ignored unless it marks the client as slow. A worker reports a small
        fetch size from the start, before it has measured the client's speed.
        """
        is_slow, pages = encoded
        if is_slow or self.span_bytes:
            self.set_slow(is_slow=bool(is_slow))
            self.span_bytes = pages * PACED_BYTES_MIN


_PACE: ContextVar[DownloadPace | None] = ContextVar("download pace", default=None)


def begin_download() -> DownloadPace:
    """Creates and returns the current task's pace. This marks the next object that the task reads as a download."""
    _PACE.set(pace := DownloadPace())
    return pace


def current_pace() -> DownloadPace | None:
    return _PACE.get()


def claim_pace() -> DownloadPace | None:
    """Returns the current task's `DownloadPace` to the first reader that asks for it, and None to later ones."""
    pace = _PACE.get()
    if pace is None or pace.has_reader:
        return None
    pace.has_reader = True
    return pace

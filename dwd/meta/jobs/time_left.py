"""Estimates the time that a job's step still needs, and carries the estimate in the job's cursor.

Only a step that needs no cursor to resume can use this. Every release stores cursors, and ignores them in such steps.
"""

from __future__ import annotations

from collections import deque

from dwd.base.estimates import Speed, Work

WINDOW_SECONDS = 300.0
"""How far back progress counts. It spans several pauses of repair."""
READINGS_MAX = 512
_PREFIX = b"seconds_left="


class TimeLeft:
    """Measures how fast the remaining work shrinks. `nominal` says what an object costs compared with a byte."""

    def __init__(self, nominal: Speed) -> None:
        self._nominal = nominal
        self._readings: deque[tuple[float, Work]] = deque(maxlen=READINGS_MAX)

    def build_cursor(self, left: Work, now: float) -> bytes:
        """Records the remaining work, and returns a cursor with the estimate. It is empty while nothing moves."""
        readings = self._readings
        while len(readings) > 1 and now - readings[0][0] > WINDOW_SECONDS:
            readings.popleft()
        if readings and left.objects >= readings[0][1].objects and left.bytes >= readings[0][1].bytes:
            readings.clear()  # the time before the work starts says nothing about its speed
        readings.append((now, left))
        since, before = readings[0]
        done = Work(objects=before.objects - left.objects, bytes=before.bytes - left.bytes)
        speed = self._nominal.calibrate(done, now - since)
        return b"" if speed is None else _PREFIX + b"%d" % round(speed.estimate_seconds(left))


def read_seconds_left(cursor: bytes) -> float | None:
    """Returns the estimate in a cursor, or None if it is not one from `TimeLeft`."""
    digits = cursor.removeprefix(_PREFIX)
    return float(digits) if cursor.startswith(_PREFIX) and digits.isdigit() else None

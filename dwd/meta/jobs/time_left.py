"""Estimates the time that a job's step still needs, and carries the estimate in the job's cursor.

Every release stores cursors, and ignores them in a step that needs none to resume. Such a step uses `TimeLeft`. A step
whose cursor is a JSON object adds the field `seconds_left` to it instead.
"""

import re
from collections import deque

from dwd.base.estimates import Speed, Work

WINDOW_SECONDS = 300.0
"""How far back progress counts. It spans several pauses of repair."""
READINGS_MAX = 512
_PREFIX = b"seconds_left="
_FIELD = re.compile(rb'[{,]"seconds_left":([0-9]+)[,}]')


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
    """Returns the estimate in a cursor, or None if it has none."""
    if field := _FIELD.search(cursor):
        return float(field[1])
    digits = cursor.removeprefix(_PREFIX)
    return float(digits) if cursor.startswith(_PREFIX) and digits.isdigit() else None

"""Estimates how long bulk work takes, from its objects and its bytes.

Each object costs a fixed time, for its metadata, its requests and its seeks. Each byte costs transfer time. An estimate
from bytes alone is far too short for small objects, and one from objects alone is far too short for large ones.

A plan uses a nominal `Speed`. Running work calibrates that speed with its measured progress, so only the ratio between
the two costs remains an assumption. That ratio matters only if the remaining objects differ in size from the past ones.
"""

from dwd.base.frozen import frozen


@frozen
class Work:
    """An amount of work. `objects` counts whatever has a fixed cost: objects, blocks or fragments."""

    objects: float = 0
    bytes: float = 0

    def __add__(self, other: Work) -> Work:
        return Work(objects=self.objects + other.objects, bytes=self.bytes + other.bytes)


@frozen
class Speed:
    """The rate for empty objects, and the rate for very large ones. Both are positive."""

    objects_per_second: float
    bytes_per_second: float

    def estimate_seconds(self, work: Work) -> float:
        return work.objects / self.objects_per_second + work.bytes / self.bytes_per_second

    def calibrate(self, done: Work, seconds: float) -> Speed | None:
        """Scales both rates so that `done` takes `seconds`. Returns None if nothing was measured."""
        expected_seconds = self.estimate_seconds(done)
        if expected_seconds <= 0 or seconds <= 0:
            return None
        factor = expected_seconds / seconds
        return Speed(
            objects_per_second=factor * self.objects_per_second, bytes_per_second=factor * self.bytes_per_second
        )

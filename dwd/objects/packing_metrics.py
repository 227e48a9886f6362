"""What compression and encryption make of objects' bytes, as metrics."""

from __future__ import annotations

from dwd.runtime.observability import metrics
from dwd.runtime.observability.metrics import Audience

_PLAIN = metrics.counter(
    "dwd.objects.packed.plain", "Bytes of objects that were compressed or encrypted", "By", needed_by=Audience.PLANNERS
)
_STORED = metrics.counter(
    "dwd.objects.packed.stored", "What became of them, before erasure coding", "By", needed_by=Audience.PLANNERS
)


def count_packed(plain: int, stored: int) -> None:
    """Count a block of `plain` bytes that became one of `stored`."""
    _PLAIN.add(plain)
    _STORED.add(stored)

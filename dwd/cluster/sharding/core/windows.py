"""Smooths one replica's load counters with an exponentially weighted moving average (EWMA) over fixed time windows.

Counts and elapsed seconds decay equally, and a rate is their quotient. So a new replica shows its true rate at once,
and the current window counts in proportion to its elapsed time.
"""

from dataclasses import field

from dwd.base.frozen import frozen
from dwd.cluster.sharding.core.facts import Load
from dwd.cluster.sharding.core.keys import KeyLoad, compute_key_load, sum_key_loads
from dwd.meta.core.load_sketch import LoadSketch, Traffic

FADE = 0.5
"""The decay factor per window."""
SECONDS_MIN = 1.0
"""The shortest period for a rate, so that a replica's first few requests do not look like a spike."""


@frozen
class _Window:
    traffic: Traffic = field(default_factory=Traffic)
    seconds: float = 0.0


class Windows:
    """The load of one replica. Times are monotonic seconds, and `length` is the duration of a window."""

    def __init__(self, now: float) -> None:
        self._began = now
        self._running = Traffic()
        self._last = self._earlier = _Window()
        self._faded = [0.0] * len(_list_counters(self._running, 0.0))

    def add(self, traffic: Traffic) -> None:
        self._running.merge_from(traffic)

    def close(self, now: float, length: float) -> None:
        """Ends the running window."""
        self._faded = self._compute_decayed_sums(now, length)
        self._earlier, self._last = self._last, _Window(traffic=self._running, seconds=now - self._began)
        self._began, self._running = now, Traffic()

    def load(self, now: float, length: float, *, with_writes: bool) -> Load:
        """Returns the smoothed load.

        Every replica applies every write, so only one replica of a shard should pass `with_writes`.
        """
        *sums, seconds = self._compute_decayed_sums(now, length)
        reads, reading, writes, log_bytes, writing = (figure / max(seconds, SECONDS_MIN) for figure in sums)
        if not with_writes:
            return Load(reads=reads, processor=reading)
        return Load(reads=reads, writes=writes, log_bytes=log_bytes, processor=reading + writing)

    def compute_load_by_key(self, now: float, *, with_writes: bool) -> KeyLoad:
        """Returns the load by key over the previous and the current window."""
        seconds = max(self._last.seconds + now - self._began, SECONDS_MIN)
        windows = (self._running, self._last.traffic, self._earlier.traffic)
        kinds = [
            [window.reads for window in windows],
            *([[window.writes for window in windows]] if with_writes else []),
        ]
        parts = []
        for running, last, earlier in kinds:
            recent = LoadSketch()
            recent.merge_from(last)
            recent.merge_from(running)
            parts.append(compute_key_load(recent, seconds, earlier, max(self._earlier.seconds, SECONDS_MIN)))
        return sum_key_loads(parts)

    def _compute_decayed_sums(self, now: float, length: float) -> list[float]:
        seconds = now - self._began
        decay = FADE ** (seconds / length)
        return [
            past * decay + new for past, new in zip(self._faded, _list_counters(self._running, seconds), strict=True)
        ]


def _list_counters(traffic: Traffic, seconds: float) -> tuple[float, ...]:
    reads, writes = traffic.reads, traffic.writes
    return reads.operations, reads.seconds, writes.operations, writes.bytes, writes.seconds, seconds

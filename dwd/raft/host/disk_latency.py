"""Detects that the disk of the Raft log is slow, so that this node can leave leadership to faster nodes.

The disk's latency is compared with a fixed limit, and with the latencies that peers report. A check runs about once a
second over the writes of the last `WINDOW_SECONDS`. One spike is not enough: at least `BAD_WRITES_MIN` writes must be
slow in `LOOKS_TO_SLOW` consecutive checks. Some peer must also be twice as fast, since there is otherwise no better
leader. A disk is healthy again only after `LOOKS_TO_SOUND` good checks, so that leadership does not flap.
"""

from collections import deque
from statistics import median

from dwd.base.frozen import frozen
from dwd.base.ids import NodeId

WINDOW_SECONDS = 10.0
SAMPLES_MAX = 2_048
SAMPLES_MIN = 16
BAD_WRITES_MIN = 3
HEARD_SECONDS = 5.0
"""The maximum age of a peer's latency report. Older reports are ignored."""
LOOKS_TO_SLOW = 5
LOOKS_TO_SOUND = 30
PEERS_FACTOR = 5.0
"""A disk whose latency is this many times its peers' median counts as slow, even below the latency limit."""
PEERS_FLOOR_SECONDS = 0.1
"""The minimum write latency at which a disk can count as slow because of `PEERS_FACTOR`."""
BETTER_FACTOR = 2.0


@frozen
class DiskStatus:
    """The health of the log disk.

    `sync_seconds` is the 99th percentile latency of durable log writes, or None if there were too few writes.
    """

    sync_seconds: float | None
    slow: bool


class DiskLatency:
    """Tracks the log disk's latency. With a `limit_seconds` of 0, the disk never counts as slow."""

    def __init__(self, *, limit_seconds: float) -> None:
        self._limit = limit_seconds
        self._samples: deque[tuple[float, float]] = deque(maxlen=SAMPLES_MAX)
        self._peers: dict[NodeId, tuple[float, float]] = {}
        self._contrary_checks = 0
        """The number of consecutive checks that contradict the current status."""
        self.slow = False

    def record_write(self, seconds: float, now: float) -> None:
        """Records the latency of one log write."""
        self._samples.append((now, seconds))

    def record_peer_latency(self, node: NodeId, seconds: float, now: float) -> None:
        """Records the latency that a peer reports."""
        self._peers[node] = (now, seconds)

    def sync_seconds(self, now: float) -> float | None:
        """Returns the 99th percentile of recent write latencies, or None if there are too few samples.

        A lower percentile is used if necessary, so that at least BAD_WRITES_MIN writes took that long.
        """
        while self._samples and self._samples[0][0] < now - WINDOW_SECONDS:
            self._samples.popleft()
        count = len(self._samples)
        if count < SAMPLES_MIN:
            return None
        ordered = sorted(seconds for _, seconds in self._samples)
        return ordered[count - max(BAD_WRITES_MIN, -(-count // 100))]

    def update_status(self, now: float) -> bool:
        """Runs one check, and returns whether the status changed."""
        own = self.sync_seconds(now)
        self._peers = {node: report for node, report in self._peers.items() if report[0] >= now - HEARD_SECONDS}
        peers = [seconds for _, seconds in self._peers.values()]
        contradicts = self._has_recovered(own, peers) if self.slow else self._is_too_slow(own, peers)
        self._contrary_checks = self._contrary_checks + 1 if contradicts else 0
        if self._contrary_checks < (LOOKS_TO_SOUND if self.slow else LOOKS_TO_SLOW):
            return False
        self.slow, self._contrary_checks = not self.slow, 0
        return True

    def status(self, now: float) -> DiskStatus:
        return DiskStatus(sync_seconds=self.sync_seconds(now), slow=self.slow)

    def _is_too_slow(self, own: float | None, peers: list[float]) -> bool:
        if own is None or not peers or not self._limit or min(peers) * BETTER_FACTOR > own:
            return False
        return own >= self._limit or (own >= PEERS_FLOOR_SECONDS and own >= PEERS_FACTOR * median(peers))

    def _has_recovered(self, own: float | None, peers: list[float]) -> bool:
        if own is None:
            return True
        below_peers = not peers or own < max(PEERS_FLOOR_SECONDS, PEERS_FACTOR * median(peers)) / 2
        return own < self._limit / 2 and below_peers

"""Compares the canary, which is the first upgraded node, with its peers, which still run the old release.

The canary fails if any of these is true:
* One of its processes exited unexpectedly, even once.
* Its error rate is over 1 %, and over 3 times that of its peers.
* For some operation, its 90th percentile latency is over 3 times that of its slowest peer, and over 25 ms higher.
* Its memory keeps growing relative to its largest peer, and exceeds that peer's by 25 % plus 64 MiB.

The canary and its peers are measured over the same period. High load, a slow disk elsewhere or faulty clients affect
the peers too, so they do not fail the canary.
"""

from collections.abc import Sequence
from dataclasses import replace

from dwd.base.frozen import frozen
from dwd.base.units import MIB, counted, format_bytes, format_duration
from dwd.features.upgrade.core.snapshot import ClusterSnapshot, NodeSnapshot

FACTOR = 3.0
QUANTILE = 0.9
REQUESTS_MIN = 20
"""The fewest requests per operation and node that give a meaningful latency."""
SLOWER_SECONDS_MIN = 0.025
ERRORS_MIN, ERROR_SHARE_MIN = 5, 0.01
GROWTH_BYTES_MIN = 8 * MIB
"""The least memory growth that counts as a leak.

The time for which the canary was observed is divided into quarters. In each of the last three, its memory must grow by
this much relative to its largest peer. A cache that fills up and then stops growing is therefore not reported.
"""
EXCESS_BYTES_MIN, EXCESS_SHARE_MIN = 64 * MIB, 0.25
SAMPLES_MAX = 64
START_SLACK_SECONDS = 5.0


@frozen
class Served:
    """The requests of one operation on one node. `seconds` is the latency at QUANTILE."""

    node: str
    operation: str
    requests: float
    errors: float = 0.0
    seconds: float | None = None


@frozen
class SoakCursor:
    """The saved state of the soak test, which observes the canary for a while before other nodes are upgraded.

    If the upgrade job moves to another node, the test resumes from this state.
    """

    seconds: float = 0.0
    """How long the canary has been observed. Time during which no node ran the upgrade job does not count."""
    seen_unix_ms: int = 0
    uptime_seconds: float = 0.0
    looks: int = 0
    stride: int = 1
    excess: tuple[int, ...] = ()
    """Samples of how many more bytes of memory the canary used than its largest peer.

    One sample is kept per `stride` observations.
    """
    peer_bytes: int = 0

    def with_observation(self, snapshot: ClusterSnapshot, canary: str, *, seconds: float, now_ms: int) -> SoakCursor:
        """Returns a copy with one more observation of the canary, which must be responding.

        `seconds` is the time since the previous observation.
        """
        own = snapshot.nodes[canary]
        peers = [
            node.memory_bytes for node in snapshot.nodes.values() if node.is_responding and node.release != own.release
        ]
        peer_bytes = max(peers, default=self.peer_bytes or own.memory_bytes)
        stride, excess = self.stride, self.excess
        if self.looks % stride == 0:
            excess = (*excess, own.memory_bytes - peer_bytes)
        if len(excess) > SAMPLES_MAX:
            stride, excess = 2 * stride, excess[::2]
        return replace(
            self,
            seconds=self.seconds + seconds,
            seen_unix_ms=now_ms,
            uptime_seconds=own.uptime_seconds,
            looks=self.looks + 1,
            stride=stride,
            excess=excess,
            peer_bytes=peer_bytes,
        )


def has_restarted(watch: SoakCursor, uptime_seconds: float, now_ms: int) -> bool:
    """Returns whether the daemon has started since the last observation, however long ago that was."""
    unseen_seconds = (now_ms - watch.seen_unix_ms) / 1000
    return bool(watch.looks) and uptime_seconds < max(watch.uptime_seconds, unseen_seconds - START_SLACK_SECONDS)


def describe_child_failure(watch: SoakCursor, node: NodeSnapshot, now_ms: int) -> str:
    """Describes a gateway worker or device process that exited during the soak, or returns an empty string."""
    watched_seconds = watch.seconds + (now_ms - watch.seen_unix_ms) / 1000 if watch.looks else 0.0
    is_recent = node.child_failure_age_seconds <= watched_seconds + START_SLACK_SECONDS
    return f"its {node.child_failure}" if node.child_failure and is_recent else ""


def describe_memory_leak(watch: SoakCursor) -> str:
    """Describes the canary's memory leak, or returns an empty string."""
    last = len(watch.excess) - 1
    if last < 4 or watch.excess[last] < EXCESS_BYTES_MIN + EXCESS_SHARE_MIN * watch.peer_bytes:
        return ""
    first, second, third, now = (watch.excess[last * quarter // 4] for quarter in (1, 2, 3, 4))
    if min(second - first, third - second, now - third) < GROWTH_BYTES_MIN:
        return ""
    return (
        f"its memory usage keeps growing and is {format_bytes(now)} above the "
        f"{format_bytes(watch.peer_bytes)} of its peers"
    )


def describe_regression(served: Sequence[Served], canary: str) -> str:
    """Describes how the canary's error rate or latency is worse than its peers', or returns an empty string."""
    own, peers = (
        [stats for stats in served if stats.node == canary],
        [stats for stats in served if stats.node != canary],
    )
    errors, share = sum(stats.errors for stats in own), _compute_error_rate(own)
    if errors >= ERRORS_MIN and share > max(ERROR_SHARE_MIN, FACTOR * _compute_error_rate(peers)):
        return f"its error rate is {share:.1%}, compared with {_compute_error_rate(peers):.1%} on its peers"
    for operation, seconds, peer_seconds in _pair_latencies(served, canary):
        if seconds > max(FACTOR * peer_seconds, peer_seconds + SLOWER_SECONDS_MIN):
            took = f"{format_duration(seconds)}, compared with {format_duration(peer_seconds)} on its peers"
            return f"it is slow: the p90 latency of {operation} is {took}"
    return ""


def summarize_soak(served: Sequence[Served], canary: str, watch: SoakCursor) -> str:
    """Summarizes the evidence on which the canary passed, and says if latency could not be compared."""
    requests = round(sum(stats.requests for stats in served if stats.node == canary))
    watched = format_duration(round(watch.seconds))
    summary = f"{canary} showed no problems in {watched}, based on {counted(requests, 'request')}"
    return summary if _pair_latencies(served, canary) else f"{summary}; too few requests to compare latency"


def _compute_error_rate(served: Sequence[Served]) -> float:
    return sum(stats.errors for stats in served) / max(1.0, sum(stats.requests for stats in served))


def _pair_latencies(served: Sequence[Served], canary: str) -> list[tuple[str, float, float]]:
    """Returns (operation, canary's seconds, slowest peer's seconds) for each operation with enough requests."""
    own: dict[str, float] = {}
    peers: dict[str, float] = {}
    for stats in served:
        if stats.seconds is not None and stats.requests >= REQUESTS_MIN:
            side = own if stats.node == canary else peers
            side[stats.operation] = max(stats.seconds, side.get(stats.operation, 0.0))
    return [(operation, own[operation], peers[operation]) for operation in sorted(own.keys() & peers.keys())]

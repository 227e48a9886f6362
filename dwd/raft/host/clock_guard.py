"""Decides whether the local clock can be trusted, and supplies the timestamps for Raft log entries.

The voters of this node's groups are polled for their time every few seconds (`dwd.raft.host.clocks`). Each sample is
stored relative to the local *monotonic* clock, so a local wall clock jump is detected without a new poll.

If the clock is skewed (`dwd.raft.core.clocks`), no local replica campaigns or leads until the clock has been correct
for a while. This check applies only while a quorum of clocks is known.

If the wall clock jumps, timestamps ignore the jump until the peers have been polled again. A group's timestamps never
decrease, so a single one that is a day ahead would shift all later ones. Metadata shards compare the age of each new
data block with these timestamps, and would reject the blocks as too old. If there is no peer, or none answers for a
while, the new time is accepted.

Hazard: a monotonic clock that stops during system sleep looks like a wall clock jump. Samples taken after waking
correct this.
"""

from collections.abc import Callable, Iterable

import structlog

from dwd.base.clock import Clock
from dwd.base.frozen import frozen
from dwd.base.ids import NodeId
from dwd.raft.core.clocks import OFF_MS, ClockSkew, estimate_skew
from dwd.raft.telemetry import CLOCK_OFF, CLOCK_OFFSET_SECONDS

_log = structlog.get_logger("dwd.raft")

SAMPLE_SECONDS = 10.0
"""The maximum age of a sample of a peer's clock. Older samples are discarded."""
RENEW_SECONDS = 5.0
"""How often each peer is polled while the local clock is correct."""
QUIET_SECONDS = 55.0
"""The time added to SAMPLE_SECONDS and RENEW_SECONDS in an idle cluster.

Rare polls suffice then, because a node detects its own clock jump and wakes the cluster.
"""
ERROR_MS_MAX = 200.0
"""Samples with a larger error, measured as half the round trip, are ignored."""
RIGHT_SECONDS = 3.0
"""How long a skewed clock must be correct before it is trusted again."""
HANDOVER_SECONDS = 1.0
"""How long a leader with a skewed clock may take to transfer leadership before it steps down."""
JUMP_SECONDS = 5.0
"""How long to wait for peer samples before accepting a clock jump without them."""


@frozen
class ClockStatus:
    """The local clock's skew.

    `offset_seconds` is the offset from the median clock, positive if ahead. It is None without a quorum of clocks.
    """

    offset_seconds: float | None
    off: bool
    known: int
    """The number of known clocks, including the local one."""
    voters: int


@frozen(kw_only=False)
class _Sample:
    ahead_ms: float
    """The peer's wall clock minus the local monotonic clock."""
    error_ms: float
    asked_at: float
    """When the request was sent, in monotonic seconds."""


class ClockGuard:
    """Tracks clock skew and supplies safe timestamps. It runs on one event loop, but any thread may read metrics."""

    def __init__(self, clock: Clock) -> None:
        self.off = False
        self.is_quiet = False
        self._off_since = 0.0
        self._clock = clock
        self._on_jump: Callable[[], None] = lambda: None
        self._peers: frozenset[NodeId] = frozenset()
        self._samples: dict[NodeId, _Sample] = {}
        self._skew: ClockSkew | None = None
        self._known = 1
        self._trusted_offset_ms = self._read_wall_offset_ms()
        self._jumped_at: float | None = None
        self._right_since: float | None = None
        self._unwatch = (
            CLOCK_OFFSET_SECONDS.watch(lambda: self.status().offset_seconds or 0.0),
            CLOCK_OFF.watch(lambda: float(self.off)),
        )

    def close(self) -> None:
        for unwatch in self._unwatch:
            unwatch()

    def set_jump_callback(self, callback: Callable[[], None]) -> None:
        """Registers a callback for when the clock jumps and the peers should be polled immediately."""
        self._on_jump = callback

    def forbids_leading(self, now: float, *, leads: bool) -> bool:
        """Returns whether skew forbids campaigning or leading. A current leader gets time to transfer."""
        return self.off and (not leads or now >= self._off_since + HANDOVER_SECONDS)

    def unix_ms(self) -> int:
        """Returns the wall clock time, corrected for any detected skew or unconfirmed jump."""
        ahead = self._measure_offset()
        if self.off and self._skew is not None:
            ahead = self._skew.median_ms
        elif self._jumped_at is not None:
            ahead = self._trusted_offset_ms
        return int(ahead + self._clock.monotonic() * 1000)

    def should_poll(self, node: NodeId) -> bool:
        """Returns whether to poll the node's clock. No poll is due if the sample is recent and our clock is trusted."""
        sample = self._samples.get(node)
        trusted = not self.off and self._jumped_at is None and self._skew is not None and self._skew.right
        renew_seconds = RENEW_SECONDS + QUIET_SECONDS * self.is_quiet
        return not trusted or sample is None or self._clock.monotonic() - sample.asked_at >= renew_seconds

    def record_sample(self, node: NodeId, unix_ms: int, *, asked_at: float, answered_at: float) -> None:
        """Records a peer's clock reading, taken between `asked_at` and `answered_at` (monotonic seconds)."""
        error = (answered_at - asked_at) * 500
        if error <= ERROR_MS_MAX and node in self._peers:
            middle = (answered_at + asked_at) * 500
            self._samples[node] = _Sample(ahead_ms=unix_ms - middle, error_ms=error, asked_at=asked_at)

    def evaluate_skew(self, peers: Iterable[NodeId]) -> None:
        """Reevaluates the skew. `peers` are the other nodes that vote in any of this node's groups."""
        now, ahead = self._clock.monotonic(), self._measure_offset()
        self._peers = frozenset(peers)
        oldest = now - SAMPLE_SECONDS - QUIET_SECONDS * self.is_quiet
        since = oldest if self._jumped_at is None else max(self._jumped_at, oldest)
        self._samples = {
            node: sample for node, sample in self._samples.items() if node in self._peers and sample.asked_at >= since
        }
        fresh = tuple(self._samples.values())
        voters = 1 + len(self._peers)
        error = max((s.error_ms for s in fresh), default=0.0)
        skew = estimate_skew(ahead, [s.ahead_ms for s in fresh], voters=voters, error_ms=error)
        if self._jumped_at is not None and self._peers and skew is None and now < self._jumped_at + JUMP_SECONDS:
            return
        self._known, self._skew = 1 + len(fresh), skew
        self._update_skew_state(skew, now)
        if not self.off:
            self._trusted_offset_ms, self._jumped_at = ahead, None

    def status(self) -> ClockStatus:
        return ClockStatus(
            offset_seconds=None if self._skew is None else self._skew.distance_ms / 1000,
            off=self.off,
            known=self._known,
            voters=1 + len(self._peers),
        )

    def _update_skew_state(self, skew: ClockSkew | None, now: float) -> None:
        if skew is None:
            self._set_skewed(off=False)
        elif not self.off:
            self._set_skewed(off=skew.off)
        elif not skew.right:
            self._right_since = None
        else:
            self._right_since = now if self._right_since is None else self._right_since
            if now - self._right_since >= RIGHT_SECONDS:
                self._set_skewed(off=False)

    def _set_skewed(self, *, off: bool) -> None:
        if off == self.off:
            return
        self.off, self._right_since, self._off_since = off, None, self._clock.monotonic()
        if off:
            seconds = self._skew.distance_ms / 1000 if self._skew is not None else 0.0
            _log.warning(
                "clock skew detected: this node will not campaign or lead",
                offset_seconds=seconds,
                known=self._known,
                hint="synchronize the clocks with NTP",
            )
        else:
            _log.info("clock skew resolved: this node can lead again", known=self._known)

    def _read_wall_offset_ms(self) -> float:
        return self._clock.unix_ms() - self._clock.monotonic() * 1000

    def _measure_offset(self) -> float:
        """Returns the wall clock minus the monotonic clock, in milliseconds.

        A sudden change of this offset is recorded as a clock jump. Gradual drift is accepted.
        """
        ahead = self._read_wall_offset_ms()
        if self._jumped_at is None:
            if not self._peers or abs(ahead - self._trusted_offset_ms) <= OFF_MS:
                self._trusted_offset_ms = ahead
            else:
                self._jumped_at = self._clock.monotonic()
                _log.warning(
                    "this node's clock jumped",
                    seconds=(ahead - self._trusted_offset_ms) / 1000,
                    hint="check this machine's NTP service",
                )
                self._on_jump()
        return ahead

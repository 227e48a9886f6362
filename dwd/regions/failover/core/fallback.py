"""Decides whether a node may get clients while no region passes /health/region.

Regions that are all isolated must keep serving, also in the seconds after they reconnect. A region that was down must
not, because it lacks what the others acknowledged meanwhile.
"""

import math

from dwd.regions.failover.core.returns import WAIT_MS


class Fallback:
    """What one node has seen since it last became ready. Times are in seconds of a clock that is never set."""

    def __init__(self, gap_seconds: float) -> None:
        """The node was out of service if `note_ready` was not called for `gap_seconds`."""
        self._gap_seconds = gap_seconds
        self._ready_at = self._connected_at = -math.inf
        self._has_served = False

    def note_ready(self, now: float, *, is_held_back: bool, is_isolated: bool) -> None:
        """Notes that the node is ready. An isolated region cannot catch up, so it stands in after WAIT_MS."""
        if now - self._ready_at >= self._gap_seconds:
            self._has_served, self._connected_at = False, now
        self._ready_at = now
        if not is_isolated:
            self._connected_at = now
            self._has_served |= not is_held_back

    def may_serve(self, now: float) -> bool:
        """Returns whether the node has taken clients since its last outage, or has been isolated for too long."""
        is_standing_in = self._ready_at - self._connected_at >= WAIT_MS / 1000
        return now - self._ready_at < self._gap_seconds and (self._has_served or is_standing_in)

"""Tells from the load balancers' requests for /health/region that a node's uplink is cut.

A region cannot tell a cut uplink from a broken link to the other regions by asking them. The difference is that clients
still reach it in the second case, and so do the load balancers. A node that is not probed never counts as cut off.
"""

REGULAR_PROBES, REGULAR_SECONDS = 3, 5.0
"""Probes count as a load balancer's once this many have arrived, over at least this long."""
SILENCE_SECONDS_MIN = 3.0
MEMORY_SECONDS = 60.0
"""The half-life of the longest interval, and how long probes may be overdue before the balancer counts as removed."""


class BalancerProbes:
    """The probes that one node has received. Times are in seconds of a clock that is never set."""

    def __init__(self) -> None:
        self.last_at = self._first_at = 0.0
        self._count = 0
        self._interval = 0.0
        """The longest recent interval between probes, apart from cuts."""
        self._was_cut = False
        self._last_cut = 0.0
        """The length of the last cut, until another region answers. A slow balancer thus causes one return at most."""

    def note_probe(self, now: float) -> None:
        silence = now - self.last_at
        if not self._count:
            self._first_at, self._interval = now, 0.0
        elif self._was_cut:
            self._last_cut = min(silence, MEMORY_SECONDS)
        else:
            self._interval = max(silence, self._interval * 0.5 ** (silence / MEMORY_SECONDS))
        self.last_at, self._count, self._was_cut = now, self._count + 1, False

    def are_arriving(self, now: float) -> bool:
        """Returns whether a load balancer reaches this node."""
        return self._are_regular() and self._measure_overdue(now) < 0

    def check_cut(self, now: float, *, reaches_peer: bool) -> bool:
        """Returns whether regular probes have stopped while no other region answers. Call it every second or sooner."""
        if reaches_peer:
            self._last_cut = 0.0
        is_cut = not reaches_peer and self._are_regular() and self._measure_overdue(now) >= 0
        self._was_cut |= is_cut
        if not is_cut and self._measure_overdue(now) >= MEMORY_SECONDS:
            self._count = 0
        return is_cut

    def _are_regular(self) -> bool:
        return self._count >= REGULAR_PROBES and self.last_at - self._first_at >= REGULAR_SECONDS

    def _measure_overdue(self, now: float) -> float:
        return now - self.last_at - max(SILENCE_SECONDS_MIN, 2 * max(self._interval, self._last_cut) + 1)

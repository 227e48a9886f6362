"""Estimates how likely it is that a silent region has failed, from the intervals between its earlier responses.

Source: Hayashibara et al. 2004, "The phi accrual failure detector".
"""

import math
from collections import deque

PHI_SUSPECT = 8.0
"""The suspicion level at which a region counts as unreachable. A live region reaches it once in 10^8 probes."""
PHI_MAX = 99.0
WINDOW = 100
DEVIATION_SHARE_MIN = 0.35
"""The minimum standard deviation of the response intervals, as a share of their mean.

Without it, one lost probe would make a very regular link count as failed.
"""


class Detector:
    """The failure detector for one region. Times are monotonic seconds."""

    def __init__(self, *, expected_seconds: float, since: float) -> None:
        self._intervals = deque([expected_seconds], maxlen=WINDOW)
        self._expected_seconds = expected_seconds
        self.heard_at = since

    def record_response(self, now: float) -> None:
        """Records a response. An interval that spans an outage is left out of the statistics."""
        if self.phi(now) < PHI_SUSPECT:
            self._intervals.append(max(now - self.heard_at, self._expected_seconds))
        self.heard_at = now

    def phi(self, now: float) -> float:
        """Returns the suspicion level: -log10 of the probability that a live region answers later than `now`.

        Response intervals are assumed to be normally distributed.
        """
        mean = sum(self._intervals) / len(self._intervals)
        variance = sum((interval - mean) ** 2 for interval in self._intervals) / len(self._intervals)
        deviation = max(math.sqrt(variance), mean * DEVIATION_SHARE_MIN)
        later = math.erfc((now - self.heard_at - mean) / (deviation * math.sqrt(2))) / 2
        return -math.log10(max(later, 10**-PHI_MAX))

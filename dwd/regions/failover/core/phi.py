"""How strongly a silence speaks for a failure, given how regularly answers came before.

Source: Hayashibara et al. 2004, "The phi accrual failure detector".
"""

from __future__ import annotations

import math
from collections import deque

PHI_SUSPECT = 8.0
"""From here on a region counts as not heard: a living one is so late once in 10^8 times."""
PHI_MAX = 99.0
WINDOW = 100
DEVIATION_SHARE_MIN = 0.35
"""Of the mean interval. Otherwise one lost probe would condemn a link that was very regular."""


class Detector:
    """Watches one region. Times are monotonic seconds."""

    def __init__(self, *, expected_seconds: float, since: float) -> None:
        self._intervals = deque([expected_seconds], maxlen=WINDOW)
        self._expected_seconds = expected_seconds
        self.heard_at = since

    def heard(self, now: float) -> None:
        """Notes an answer. An outage that it ends says nothing about the usual intervals."""
        if self.phi(now) < PHI_SUSPECT:
            self._intervals.append(max(now - self.heard_at, self._expected_seconds))
        self.heard_at = now

    def phi(self, now: float) -> float:
        """Returns -log10 of the chance that an answer comes even later, for normally distributed intervals."""
        mean = sum(self._intervals) / len(self._intervals)
        variance = sum((one - mean) ** 2 for one in self._intervals) / len(self._intervals)
        deviation = max(math.sqrt(variance), mean * DEVIATION_SHARE_MIN)
        later = math.erfc((now - self.heard_at - mean) / (deviation * math.sqrt(2))) / 2
        return -math.log10(max(later, 10**-PHI_MAX))

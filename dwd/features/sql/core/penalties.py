"""Delays the queries of callers whose queries fail too often.

Probing for SQL injection causes thousands of failures, while typos cause only a few. Each failure raises one score for
the user and another for the client's address. Scores decay over time. While a score is above its limit, the affected
queries start one at a time. The pause between them doubles with each further failure.
Invariant: an address's score delays a user only if that user's own score is above TYPOS. A user who shares an
attacker's address is therefore not delayed for a typo.
"""

import math
from collections import OrderedDict
from dataclasses import dataclass

FORGIVEN_SECONDS = 10.0
"""The time in which a failure score decays by one."""
ADDRESS_TIMES = 3
"""The ratio of the failure score allowed for an address to the score allowed for a user."""
TYPOS = 3
PAUSE_SECONDS_MIN = 0.1
PAUSE_SECONDS_MAX = 10.0
EXCESS_MAX = 30
"""The most by which a score can exceed its limit.

Every penalty therefore ends within five minutes of the last failure.
"""
SCORES_MAX = 10_000
"""The most scores that are tracked. Beyond this limit, the score that was raised least recently is dropped."""


@dataclass(slots=True, kw_only=True)
class _Score:
    zero_at: float
    """When the score will have decayed to zero."""
    started_at: float
    """When the last query failed, or was scheduled to start."""

    def value(self, now: float) -> float:
        return max(0.0, self.zero_at - now) / FORGIVEN_SECONDS


class Penalties:
    """Tracks the failure scores of users and addresses on one node.

    Times are monotonic seconds. `allowed` is the highest score that a user may have without being delayed.
    """

    def __init__(self) -> None:
        self._scores: OrderedDict[str, _Score] = OrderedDict()

    def __len__(self) -> int:
        return len(self._scores)

    def record_failure(self, user: str, address: str, now: float, *, allowed: int, weight: int = 1) -> None:
        """Counts a query that failed through its caller's fault."""
        for name, free in _list_score_limits(user, address, allowed):
            score = self._scores.pop(name, None) or _Score(zero_at=now, started_at=now)
            score.zero_at = now + FORGIVEN_SECONDS * min(score.value(now) + weight, free + EXCESS_MAX)
            score.started_at = max(score.started_at, now)
            self._scores[name] = score
        while len(self._scores) > SCORES_MAX:
            self._scores.popitem(last=False)

    def reserve_start(self, user: str, address: str, now: float, *, allowed: int) -> float:
        """Returns how long a query must wait. Reserves that start time unless the wait exceeds PAUSE_SECONDS_MAX."""
        if user not in self._scores or self._scores[user].value(now) <= min(TYPOS, allowed):
            return 0.0
        scores = [
            (self._scores[name], free)
            for name, free in _list_score_limits(user, address, allowed)
            if name in self._scores
        ]
        excesses = [(score, excess) for score, free in scores if (excess := score.value(now) - free) > 0]
        delay = max([0.0, *(score.started_at - now + _compute_pause(excess) for score, excess in excesses)])
        if delay <= PAUSE_SECONDS_MAX:
            for score, _ in excesses:
                score.started_at = now + delay
        return delay


def _list_score_limits(user: str, address: str, allowed: int) -> tuple[tuple[str, int], ...]:
    return (user, allowed), (f"address/{address}", allowed * ADDRESS_TIMES)


def _compute_pause(excess: float) -> float:
    return min(PAUSE_SECONDS_MAX, PAUSE_SECONDS_MIN * math.exp2(min(excess, EXCESS_MAX) - 1))

"""Divides the hourly budget of requests to tiers and Vault, so that frequent checks cannot use up the schedule's part.

Each purpose may draw on the budget only until the hour's spending has reached that purpose's limit.
"""

from collections.abc import Mapping
from enum import Enum, auto

from dwd.regions.failover.core.trial_results import HOUR_MS

OVERDUE_MS = 240_000
"""A trial is overdue if it has not run for this long."""


class Purpose(Enum):
    """What requests are for, in the order in which a round gets them."""

    OVERDUE_DEPENDENCY = auto()
    FAILED_DEPENDENCY = auto()
    REPEATED_DEPENDENCY = auto()
    OVERDUE_BUCKET = auto()
    """A bucket that has no valid success, and has not been tried recently."""
    FAILED_BUCKET = auto()
    REPEATED_BUCKET = auto()


_SIXTHS = {
    Purpose.OVERDUE_BUCKET: 6,
    Purpose.FAILED_DEPENDENCY: 5,
    Purpose.FAILED_BUCKET: 5,
    Purpose.REPEATED_DEPENDENCY: 4,
    Purpose.REPEATED_BUCKET: 2,
}
"""Each purpose's limit, in sixths of what is not reserved for overdue dependencies."""
_PACED = frozenset({Purpose.FAILED_DEPENDENCY, Purpose.FAILED_BUCKET, Purpose.REPEATED_DEPENDENCY})
_PACED_SIXTHS = 2
"""The part of these purposes' limits that is released evenly over the hour, so that a loop cannot spend it at once."""


def divide_budget(
    wanted: Mapping[Purpose, int], *, budget: int, spent: int, per_round: int, elapsed: float
) -> dict[Purpose, int]:
    """Returns the requests that each purpose gets.

    `per_round` is what it takes to try every dependency once, and `elapsed` is the share of the hour that has passed.
    """
    reserved = min(budget // 2, max(budget // 4, per_round * (HOUR_MS // OVERDUE_MS)))
    granted = {}
    for purpose in Purpose:
        limit = (budget - reserved) * _SIXTHS[purpose] // 6 if purpose in _SIXTHS else budget
        if purpose in _PACED:
            limit -= int((budget - reserved) * _PACED_SIXTHS / 6 * (1 - elapsed))
        granted[purpose] = max(0, min(wanted.get(purpose, 0), limit - spent))
        spent += granted[purpose]
    return granted

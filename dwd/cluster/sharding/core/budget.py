"""Tracks the cluster's automatic shard changes: when the last one happened, and how many keys moved.

A former leader whose clock was days ahead may have stored times that lie in the future. Times are compared by their
absolute difference, so such a time does not block changes for days.
"""

from dwd.base.frozen import frozen
from dwd.base.units import DAY_SECONDS, HOUR_MS

KEYS_ALWAYS_ALLOWED = 1_000_000
"""The lower bound on the daily budget of moved keys.

The budget is otherwise a percentage of all keys. In a small cluster, that alone would forbid even very cheap changes
(ADR 0075).
"""


@frozen
class Spending:
    """The number of keys moved in one hour, and the time of the last move."""

    unix_ms: int
    keys: int


@frozen
class ChangeBudget:
    """A record of the recent automatic shard changes, used to limit further ones.

    `changed_unix_ms` is the time of the last change that requires a pause before the next change.
    """

    changed_unix_ms: int = 0
    hours: tuple[Spending, ...] = ()

    def count_moved_keys(self, now_ms: int) -> int:
        """Returns the number of keys moved in the last 24 hours."""
        return sum(hour.keys for hour in self._list_recent(now_ms))

    def gap_left_seconds(self, now_ms: int, gap_seconds: int) -> float:
        return max(0.0, gap_seconds - abs(now_ms - self.changed_unix_ms) / 1_000)

    def allows(self, keys: int, budget: int, now_ms: int) -> bool:
        """Returns whether `keys` more keys may move within the daily budget.

        The first change in 24 hours is always allowed. Otherwise a cluster's only shard could never be split.
        """
        spent = self.count_moved_keys(now_ms)
        return not spent or spent + keys <= budget

    def with_charge(self, keys: int, now_ms: int, *, begins_gap: bool) -> ChangeBudget:
        recent = self._list_recent(now_ms)
        others = [hour for hour in recent if hour.unix_ms // HOUR_MS != now_ms // HOUR_MS]
        this_hour = Spending(unix_ms=now_ms, keys=keys + sum(hour.keys for hour in recent if hour not in others))
        return ChangeBudget(changed_unix_ms=now_ms if begins_gap else self.changed_unix_ms, hours=(*others, this_hour))

    def _list_recent(self, now_ms: int) -> list[Spending]:
        return [hour for hour in self.hours if abs(now_ms - hour.unix_ms) < DAY_SECONDS * 1_000]


def daily_budget(keys: int, share: float) -> int:
    """Returns how many keys may move in 24 hours in a cluster that stores `keys` keys."""
    return max(KEYS_ALWAYS_ALLOWED, round(keys * share))

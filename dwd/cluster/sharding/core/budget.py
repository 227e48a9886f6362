"""Tracks the cluster's automatic shard changes: when the last one happened, and how many keys moved.

Times are compared by absolute difference, so a leader whose clock was days ahead does not block changes for days.
"""

from __future__ import annotations

from dwd.base.frozen import frozen
from dwd.base.units import DAY_SECONDS, HOUR_MS

KEYS_ALWAYS_ALLOWED = 1_000_000
"""A share of a small cluster's keys would forbid changes that cost next to nothing (ADR 0075)."""


@frozen
class Spending:
    """The keys that were moved in one hour, and when the last of them were."""

    unix_ms: int
    keys: int


@frozen
class ChangeBudget:
    """`changed_unix_ms` is the time of the last change after which the minimum gap is kept."""

    changed_unix_ms: int = 0
    hours: tuple[Spending, ...] = ()

    def spent(self, now_ms: int) -> int:
        """Returns the keys moved within 24 hours."""
        return sum(one.keys for one in self._recent(now_ms))

    def gap_left_seconds(self, now_ms: int, gap_seconds: int) -> float:
        return max(0.0, gap_seconds - abs(now_ms - self.changed_unix_ms) / 1_000)

    def allows(self, keys: int, budget: int, now_ms: int) -> bool:
        """The first change of a day is always allowed, or a cluster's only shard could never be split."""
        spent = self.spent(now_ms)
        return not spent or spent + keys <= budget

    def charged(self, keys: int, now_ms: int, *, begins_gap: bool) -> ChangeBudget:
        recent = self._recent(now_ms)
        others = [one for one in recent if one.unix_ms // HOUR_MS != now_ms // HOUR_MS]
        this_hour = Spending(unix_ms=now_ms, keys=keys + sum(one.keys for one in recent if one not in others))
        return ChangeBudget(changed_unix_ms=now_ms if begins_gap else self.changed_unix_ms, hours=(*others, this_hour))

    def _recent(self, now_ms: int) -> list[Spending]:
        return [one for one in self.hours if abs(now_ms - one.unix_ms) < DAY_SECONDS * 1_000]


def daily_budget(keys: int, share: float) -> int:
    """Returns how many keys may move in 24 hours in a cluster of so many."""
    return max(KEYS_ALWAYS_ALLOWED, round(keys * share))

"""Defines the retention rules of a backup policy, and selects the backups that they keep.

Invariants:
* the newest backup and the changes archived after it are always kept, because the next backup builds on both;
* a rule such as "keep 7 daily" counts only the days that have a backup. So if backups stop for a while, the backups
  that the rule keeps do not expire.
"""

from collections.abc import Collection, Mapping
from datetime import datetime
from zoneinfo import ZoneInfo

from dwd.base.frozen import frozen
from dwd.base.units import DAY_MS


@frozen
class Retention:
    """The rules that decide which backups to keep. If every count is 0, all backups are kept.

    `last` keeps that many of the newest backups. `daily`, `weekly`, `monthly` and `yearly` keep the newest backup of
    each of that many periods. Only periods that have a backup count, and days begin at midnight in `zone`.

    Every moment of the last `point_in_time_days` days also stays restorable.
    """

    last: int = 0
    daily: int = 0
    weekly: int = 0
    monthly: int = 0
    yearly: int = 0
    point_in_time_days: int = 0
    zone: str = "UTC"

    @property
    def keeps_all(self) -> bool:
        return self == Retention(zone=self.zone)


@frozen
class RetentionPlan:
    """The backups that the retention rules keep.

    `reasons` maps each kept backup's number to the rules that keep it. Backups in `bases` also keep the changes
    archived after them.
    """

    reasons: Mapping[int, tuple[str, ...]]
    bases: frozenset[int]


def plan_retention(
    cuts: Mapping[int, int],
    retention: Retention,
    now_unix_ms: int,
    pinned: Mapping[int, str],
    automatic: Collection[int] = (),
) -> RetentionPlan:
    """Selects the backups to keep. `cuts` maps each backup's number to its time in Unix ms.

    Backups in `pinned` are always kept, for the reason given there. `automatic` lists the backups that the cluster took
    on its own initiative. They do not count for the rules `last`, `daily`, `weekly`, `monthly` and `yearly`.
    """
    order = sorted(cuts, key=lambda number: (cuts[number], number), reverse=True)
    newest = [order[0], max(order)] if order else []
    window = []
    if retention.point_in_time_days:
        since = now_unix_ms - retention.point_in_time_days * DAY_MS
        window = order[: sum(cut >= since for cut in cuts.values()) + 1]
    everything = order if retention.keeps_all else []
    requested = [number for number in order if number not in automatic]
    rules = {"newest": newest, "last": requested[: retention.last], "point in time": window, "no retention": everything}
    zone = ZoneInfo(retention.zone)
    for rule, count, period in (
        ("daily", retention.daily, "%Y-%j"),
        ("weekly", retention.weekly, "%G-%V"),
        ("monthly", retention.monthly, "%Y-%m"),
        ("yearly", retention.yearly, "%Y"),
    ):
        periods: dict[str, int] = {}
        for number in requested if count else ():
            periods.setdefault(datetime.fromtimestamp(cuts[number] // 1000, zone).strftime(period), number)
        rules[rule] = list(periods.values())[:count]
    reasons: dict[int, tuple[str, ...]] = {number: (why,) for number, why in pinned.items() if number in cuts}
    for rule, numbers in rules.items():
        for number in set(numbers):
            reasons[number] = (*reasons.get(number, ()), rule)
    return RetentionPlan(reasons=reasons, bases=frozenset((*newest, *window, *everything)))

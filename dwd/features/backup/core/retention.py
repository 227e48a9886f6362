"""Says how long the backups of a policy are kept."""

from __future__ import annotations

from dwd.base.frozen import frozen


@frozen
class Retention:
    """Keeps the `last` backups, and the newest one of so many days, weeks, months and years that have one.

    Every moment of the last `point_in_time_days` stays restorable too. Where all are 0, everything is kept.
    Days begin at midnight in `zone`.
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

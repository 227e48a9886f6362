"""Computes when scheduled work is due, from a cron expression and a time zone.

Source: Debian's crontab(5), including its handling of the hours that daylight saving time skips or repeats.
"""

from datetime import datetime
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

from cronsim import CronSim, CronSimError

from dwd.base.errors import InvalidArgument
from dwd.base.frozen import frozen
from dwd.base.units import DAY_MS

_NICKNAMES = {"hourly": "0 * * * *", "daily": "0 0 * * *", "weekly": "0 0 * * 0", "monthly": "0 0 1 * *"}


@frozen
class Timetable:
    """A cron expression in a time zone.

    A run is skipped if it cannot begin within `window_seconds` of its scheduled time. 0 sets no limit.
    """

    cron: str
    zone: str = "UTC"
    window_seconds: int = 0

    def next_after(self, unix_ms: int) -> int:
        """Returns the first scheduled time after `unix_ms`, in Unix ms. Raises InvalidArgument."""
        try:
            now = datetime.fromtimestamp(unix_ms // 1000, ZoneInfo(self.zone))
        except ZoneInfoNotFoundError, ValueError, OSError:
            hint = "specify a time zone such as UTC or Europe/Berlin"
            raise InvalidArgument("dr.time_zone", f"unknown time zone {self.zone[:64]!r}", hint=hint) from None
        try:
            return int(next(CronSim(_NICKNAMES.get(self.cron, self.cron), now)).timestamp()) * 1000
        except CronSimError, StopIteration:
            hint = f"specify {', '.join(_NICKNAMES)}, or a five-field cron expression such as '30 2 * * *'"
            raise InvalidArgument("dr.schedule", f"{self.cron[:64]!r} is not a valid schedule", hint=hint) from None

    def measure_longest_gap_days(self, unix_ms: int) -> int:
        """Returns the longest wait for a run in the year after `unix_ms`, at least 1. Raises InvalidArgument."""
        previous = self.next_after(unix_ms)
        longest_ms = max(DAY_MS, previous - unix_ms)
        while previous < unix_ms + 366 * DAY_MS:
            due = self.next_after(previous + DAY_MS // 3)  # skips the many runs of a frequent schedule
            longest_ms, previous = max(longest_ms, due - previous), due
        return round(longest_ms / DAY_MS)

    def is_in_start_window(self, unix_ms: int) -> bool:
        """Returns whether work may begin at this time."""
        return not self.window_seconds or self.next_after(unix_ms - self.window_seconds * 1000) <= unix_ms

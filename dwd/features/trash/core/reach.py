"""Follows how far back the trash of a bucket reaches while it gives way."""

from dwd.base.units import DAY_SECONDS, HOUR_SECONDS

REMEMBERED_SECONDS = 2 * DAY_SECONDS


class Reach:
    """Reaches are shares of the bucket's period. Before the first loss, that share is 1."""

    def __init__(self, now: float) -> None:
        self._peaks = {int(now / HOUR_SECONDS): 1.0}
        self._lost, self._dropped_at = 0.0, now
        self.report_at = now
        """When a further loss is worth another event."""

    def record_drop(self, reach: float, now: float) -> None:
        hour, first_hour = int(now / HOUR_SECONDS), int((now - REMEMBERED_SECONDS) / HOUR_SECONDS)
        self._peaks = {at: peak for at, peak in self._peaks.items() if at > first_hour} or {hour: 1.0}
        self._peaks[hour] = max(reach, self._peaks.get(hour, reach))
        usual = max(self._peaks.values())
        self._lost, self._dropped_at = 1 - reach / usual if usual else 1.0, now

    def get_lost(self, now: float) -> float:
        """Returns the share of its recent reach that the trash lost, if it gave way within the last hour."""
        return self._lost if now < self._dropped_at + HOUR_SECONDS else 0.0

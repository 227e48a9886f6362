"""A span of time that recurs every day, such as 22:00-06:00, in UTC."""

import re

from dwd.base.frozen import frozen
from dwd.base.units import DAY_SECONDS, HOUR_SECONDS, MINUTE_SECONDS

_TEXT = re.compile(
    r"(\d\d?)(?::([0-5]\d))?\s*[-\N{EN DASH}]\s*(\d\d?)(?::([0-5]\d))?(?:\s*UTC)?", re.ASCII | re.IGNORECASE
)


@frozen
class DailyWindow:
    """Opens `start_seconds` after midnight, and stays open for `seconds`. The default is always open."""

    start_seconds: int = 0
    seconds: int = DAY_SECONDS

    @property
    def share(self) -> float:
        """The share of the day in which the window is open."""
        return self.seconds / DAY_SECONDS

    def seconds_until_open(self, unix_ms: int) -> float:
        """Returns 0 while the window is open."""
        since_opening = (unix_ms / 1000 - self.start_seconds) % DAY_SECONDS
        return 0.0 if since_opening < self.seconds else DAY_SECONDS - since_opening


ALWAYS = DailyWindow()


def parse_daily_window(text: str) -> DailyWindow:
    """Parses "22:00-06:00" or "22-6". Raises ValueError, also if the start equals the end."""
    match = _TEXT.fullmatch(text)
    if match is None:
        raise ValueError(text)
    start, end = (int(match[at]) * HOUR_SECONDS + int(match[at + 1] or 0) * MINUTE_SECONDS for at in (1, 3))
    if start >= DAY_SECONDS or end > DAY_SECONDS or start == end:
        raise ValueError(text)
    return DailyWindow(start_seconds=start, seconds=(end - start) % DAY_SECONDS or DAY_SECONDS)


def format_daily_window(window: DailyWindow) -> str:
    end = (window.start_seconds + window.seconds) % DAY_SECONDS or DAY_SECONDS
    return "-".join(
        f"{seconds // HOUR_SECONDS:02}:{seconds % HOUR_SECONDS // MINUTE_SECONDS:02}"
        for seconds in (window.start_seconds, end)
    )

"""Forecasts one shard's operations per second, and tracks the forecast error.

The method is Holt-Winters smoothing on two time scales. The level and trend are updated in every measurement window.
The daily and weekly patterns (seasons) are updated separately, every 15 minutes. Otherwise the fast-moving level would
absorb each pattern before it could be learned.

The seasons are additive in the logarithm of the load, so they describe relative changes. They therefore stay valid for
both halves of a split shard, although each half has less load.
Source: Holt 1957 and Winters 1960; Taylor 2003, "Short-term electricity demand forecasting using double seasonal
exponential smoothing", in its error-correction form.
"""

import math
from collections import deque
from dataclasses import replace
from statistics import median

from dwd.base.frozen import frozen

HORIZON = 10
"""How many windows ahead the load is forecast. Each forecast is later compared with the measured load."""
ERROR_MAX = 0.3
CHECKS_MIN = 5
CHECKS_KEPT = 30
"""How many comparisons of forecast and measured load are kept for display.

It is also the time constant, in windows, with which old forecast errors decay.
"""
LEVEL_GAIN, TREND_GAIN = 0.5, 0.3
RISES_KEPT = 9
"""How many window-to-window load changes are kept.

Their median caps the trend, so that a single jump does not count as a trend.
"""

SLOT_MS = 15 * 60_000
SLOTS_A_HOUR, SLOTS_A_DAY, HOURS_A_WEEK = 4, 96, 168
BASE_GAIN, DAILY_GAIN, WEEKLY_GAIN = 0.002, 0.15, 0.25
SEASONAL_RISE_MIN = 1.1


@frozen
class Seasons:
    """A shard's daily and weekly load patterns, as logarithms.

    The patterns have a fixed size. They are saved so that they survive when another node takes over shard balancing.
    """

    base: float | None = None
    """The base level, or None until the shard has been observed for one 15-minute slot."""
    daily: tuple[float | None, ...] = (None,) * SLOTS_A_DAY
    weekly: tuple[float, ...] = (0.0,) * HOURS_A_WEEK

    def predict_load(self, slot: int) -> float | None:
        """Returns the expected load in `slot`, or None if unknown. Slots are 15-minute periods from the Unix epoch."""
        daily = self.daily[slot % SLOTS_A_DAY]
        if self.base is None or daily is None:
            return None
        return max(0.0, math.expm1(self.base + daily + self.weekly[slot // SLOTS_A_HOUR % HOURS_A_WEEK]))

    def with_observation(self, slot: int, load: float) -> Seasons:
        """Returns a copy updated with the mean load of one 15-minute slot."""
        of_day, of_week = slot % SLOTS_A_DAY, slot // SLOTS_A_HOUR % HOURS_A_WEEK
        daily, weekly, seen = list(self.daily), list(self.weekly), math.log1p(load)
        known = daily[of_day]
        base = seen - (known or 0.0) - weekly[of_week] if self.base is None else self.base
        miss = seen - base - (known or 0.0) - weekly[of_week]
        if known is None:
            daily[of_day] = round(miss, 3)
        else:
            base += BASE_GAIN * miss
            daily[of_day] = round(known + DAILY_GAIN * miss, 3)
            weekly[of_week] = round(weekly[of_week] + WEEKLY_GAIN * miss, 3)
        return Seasons(base=base, daily=tuple(daily), weekly=tuple(weekly))

    @property
    def has_daily_pattern(self) -> bool:
        """Whether there is a daily pattern worth saving. An idle shard has none."""
        return any(self.daily)

    def without_base_level(self) -> Seasons:
        """Returns the same patterns without the base level, for a shard with a different share of the load."""
        return replace(self, base=None)


@frozen
class Check:
    """A forecast and the load that was actually measured."""

    unix_ms: int
    forecast: float
    actual: float


class Forecaster:
    """Forecasts a shard's load. Call `observe` once per window."""

    def __init__(self, seasons: Seasons, window_seconds: int) -> None:
        self.seasons = seasons
        self.window_seconds = window_seconds
        self.checks: deque[Check] = deque(maxlen=CHECKS_KEPT)
        self.load = 0.0
        self._unix_ms = 0
        self._level = self._trend = 0.0
        self._rises: deque[float] = deque(maxlen=RISES_KEPT)
        self._forecasts: deque[float] = deque(maxlen=HORIZON)
        self._error_sum = self._actual_sum = 0.0
        self._slot_loads: list[float] = []

    @property
    def error(self) -> float | None:
        """The weighted absolute percentage error of recent forecasts; None until enough of them were checked."""
        return self._error_sum / self._actual_sum if len(self.checks) >= CHECKS_MIN else None

    @property
    def is_accurate(self) -> bool:
        return self.error is not None and self.error <= ERROR_MAX

    def observe(self, load: float, unix_ms: int) -> None:
        if len(self._forecasts) == HORIZON:
            self._record_forecast_error(Check(unix_ms=unix_ms, forecast=self._forecasts[0], actual=load))
        self._learn_season(load, unix_ms)
        if self._forecasts:
            level = LEVEL_GAIN * load + (1 - LEVEL_GAIN) * (self._level + self._trend)
            self._trend += TREND_GAIN * (level - self._level - self._trend)
            self._level = level
            self._rises.append(load - self.load)
        else:
            self._level = load
        self.load, self._unix_ms = load, unix_ms
        self._forecasts.append(self.forecast(HORIZON))

    def forecast(self, windows: int) -> float:
        """Returns the load expected after `windows` more windows.

        The forecast extends the current trend, unless the seasonal patterns predict a greater rise.
        """
        steady = median(self._rises) if self._rises else 0.0
        by_trend = max(0.0, self._level + windows * min(self._trend, steady, key=abs))
        now = self.seasons.predict_load(self._unix_ms // SLOT_MS)
        then = self.seasons.predict_load((self._unix_ms + windows * self.window_seconds * 1_000) // SLOT_MS)
        if now is None or then is None or then <= now * SEASONAL_RISE_MIN:
            return by_trend
        return max(by_trend, then)

    def predict_windows_to_limit(self, limit: float) -> int | None:
        """Returns in how many windows the forecast first reaches the limit; None if not within the horizon."""
        slots = range(self._unix_ms // SLOT_MS, (self._unix_ms + HORIZON * self.window_seconds * 1_000) // SLOT_MS + 1)
        if (
            max(self.forecast(1), self.forecast(HORIZON), *(self.seasons.predict_load(slot) or 0.0 for slot in slots))
            < limit
        ):
            return None  # a trend is highest at one of its ends; this spares most shards the search
        return next((windows for windows in range(1, HORIZON + 1) if self.forecast(windows) >= limit), None)

    def predict_daily_peak(self) -> float:
        """Returns the highest load that the seasons expect within 24 hours."""
        slot = self._unix_ms // SLOT_MS
        return max(self.seasons.predict_load(slot + later) or 0.0 for later in range(SLOTS_A_DAY))

    def _record_forecast_error(self, check: Check) -> None:
        decay = 1 - 1 / CHECKS_KEPT
        self._error_sum = self._error_sum * decay + abs(check.forecast - check.actual)
        self._actual_sum = self._actual_sum * decay + max(check.actual, 1.0)
        self.checks.append(check)

    def _learn_season(self, load: float, unix_ms: int) -> None:
        slot = self._unix_ms // SLOT_MS
        if self._slot_loads and slot != unix_ms // SLOT_MS:
            self.seasons = self.seasons.with_observation(slot, sum(self._slot_loads) / len(self._slot_loads))
            self._slot_loads.clear()
        self._slot_loads.append(load)

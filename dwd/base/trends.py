"""Estimates the trend of a series of samples, for forecasts."""

from collections.abc import Sequence
from statistics import linear_regression

SAMPLES_MIN = 24
"""The minimum number of samples for a trend. A full day of hourly samples keeps busy hours from skewing it."""


def decline_per_second(values: Sequence[float | None], step_seconds: int) -> float | None:
    """Returns the rate of decline (negative for growth), or None if there are too few samples."""
    known = {point * step_seconds: value for point, value in enumerate(values) if value is not None}
    if len(known) < SAMPLES_MIN:
        return None
    return -linear_regression(list(known), list(known.values())).slope

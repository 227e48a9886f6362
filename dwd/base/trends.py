"""Estimates the trend of a series of samples, for forecasts."""

from __future__ import annotations

from collections.abc import Sequence
from statistics import linear_regression

SAMPLES_MIN = 24
"""At a step of an hour this is a whole day, so the busy hours alone make no trend."""


def fall_per_second(values: Sequence[float | None], step_seconds: int) -> float | None:
    """Returns how fast the values fall, which is negative where they rise. None: there are too few of them."""
    known = {point * step_seconds: value for point, value in enumerate(values) if value is not None}
    if len(known) < SAMPLES_MIN:
        return None
    return -linear_regression(list(known), list(known.values())).slope

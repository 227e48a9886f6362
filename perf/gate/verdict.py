"""Decides whether a figure lost more than its noise, from the rounds of two runs.

A figure is a ratio of which more is better. Its rounds are compared as logarithms, without the best and the worst one,
so that one disturbed round neither moves the result nor hides a loss.
Source: Yuen, "The two-sample trimmed t for unequal population variances", Biometrika 61 (1974).
"""

import math
import statistics
from collections.abc import Sequence
from dataclasses import dataclass

ROUNDS_MIN = 5
T_LIMITS = {4: 7.17, 5: 5.89, 6: 5.21, 7: 4.79, 8: 4.50, 10: 4.14, 15: 3.73}
"""Student's t that chance exceeds once in 1,000 times, by degrees of freedom. A run has some 30 figures."""
NOISE_MIN = 0.05
"""Rounds that follow each other do not show how a machine differs from one day to the next."""
NOISE_MAX = 0.5
"""A figure with more noise would pass at half its speed, so it is marked as too noisy."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Verdict:
    """`noise` is the largest loss, as a share of the kept ratio, that chance explains."""

    kept: float
    now: float
    noise: float

    @property
    def change(self) -> float:
        return self.now / self.kept - 1

    @property
    def lost(self) -> bool:
        return -self.change > self.noise

    @property
    def word(self) -> str:
        if self.lost:
            return "LOST"
        if self.kept / self.now < 1 - self.noise:
            return "gained"
        return "too noisy" if self.noise > NOISE_MAX else "same"


def centre(rounds: Sequence[float]) -> float:
    """Return the geometric mean of all but the best and the worst round."""
    return statistics.geometric_mean(sorted(rounds)[1:-1])


def compared(kept: Sequence[float], now: Sequence[float]) -> Verdict:
    """Each side has at least ROUNDS_MIN rounds."""
    freedom = len(kept) + len(now) - 6
    limit = T_LIMITS[max(degrees for degrees in T_LIMITS if degrees <= freedom)]
    noise = 1 - math.exp(-limit * math.sqrt(_squared_error(kept) + _squared_error(now)))
    return Verdict(kept=centre(kept), now=centre(now), noise=max(NOISE_MIN, noise))


def _squared_error(rounds: Sequence[float]) -> float:
    """Return the squared standard error of the trimmed mean of the logarithms."""
    inner = sorted(map(math.log, rounds))[1:-1]
    winsorised = [inner[0], *inner, inner[-1]]
    return (len(winsorised) - 1) * statistics.variance(winsorised) / (len(inner) * (len(inner) - 1))

"""Computes the pauses of an exponential back-off. Each result has the unit of its arguments.

Source: AWS Architecture Blog, "Exponential Backoff And Jitter".
"""

from dwd.base.clock import Rng

DOUBLINGS_MAX = 64
"""The cap on the exponent, which prevents overflow. Every backoff has reached its longest pause by then."""


def exponential(doublings: int, first: float, longest: float) -> float:
    """Returns `first` * 2 ** `doublings`, capped at `longest`."""
    return min(first * (1 << min(doublings, DOUBLINGS_MAX)), longest)


def double_pause[N: (int, float)](last: N, first: N, longest: N) -> N:
    """Returns twice the `last` pause, kept between `first` and `longest`. Pass 0 as `last` for the first pause."""
    return min(max(2 * last, first), longest)


def add_jitter(pause: float, rng: Rng) -> float:
    """Randomly shortens the pause by up to half, so that callers do not retry together. Uses one random number."""
    return pause * rng.uniform(0.5, 1.0)

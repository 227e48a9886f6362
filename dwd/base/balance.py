"""Orders replicas, devices or nodes by a load-balancing strategy. The caller tracks their load.

Source: Karger & Ruhl 2004 and Mitzenmacher 2001 on least-loaded choice; Efraimidis & Spirakis 2006 for weighted
samples without replacement; Twitter Finagle's "peak EWMA" for the cost in ADAPTIVE (latency times requests in flight).
"""

import math
from collections.abc import Sequence
from enum import Enum
from typing import assert_never

from dwd.base.clock import Rng
from dwd.base.frozen import frozen

SECONDS_MIN = 0.000_1
"""The floor for measured latencies. Differences below it are noise."""
_TIE_BITS = 16


class Strategy(Enum):
    ROUND_ROBIN = "round-robin"
    """Rotates through the candidates."""
    LEAST_CONNECTIONS = "least-connections"
    """Prefers the fewest requests in flight relative to weight."""
    WEIGHTED_RANDOM = "weighted-random"
    """Chooses randomly in proportion to weight. It needs no statistics, which suits short-lived processes."""
    LATENCY_BASED = "latency-based"
    """Prefers the lowest recent latency. Unmeasured candidates come first, so that all get measured."""
    ADAPTIVE = "adaptive"
    """Prefers the smallest product of latency and requests in flight (counting the new one), relative to weight."""


@frozen(kw_only=False)
class Load:
    """A candidate's load. `seconds` is its smoothed latency, or 0 if unknown. `weight` must be positive."""

    weight: float = 1.0
    inflight: int = 0
    seconds: float = 0.0


class Balancer:
    """Orders candidates, best first. Callers that share an instance share its round-robin position."""

    def __init__(self, strategy: Strategy, rng: Rng) -> None:
        self.strategy = strategy
        self._rng = rng
        self._turn = 0

    def rank_candidates(self, loads: Sequence[Load]) -> list[int]:
        """Returns the indexes of `loads`, best first. Ties are broken randomly."""
        count = len(loads)
        if count < 2:
            return list(range(count))
        match self.strategy:
            case Strategy.ROUND_ROBIN:
                first, self._turn = self._turn % count, self._turn + 1
                return [(first + step) % count for step in range(count)]
            case Strategy.LEAST_CONNECTIONS:
                return self._rank([load.inflight / load.weight for load in loads])
            case Strategy.WEIGHTED_RANDOM:
                return self._rank([-math.log(1.0 - self._rng.uniform(0.0, 1.0)) / load.weight for load in loads])
            case Strategy.LATENCY_BASED:
                return self._rank([_clamp_latency(load.seconds) for load in loads])
            case Strategy.ADAPTIVE:
                return self._rank([_clamp_latency(load.seconds) * (load.inflight + 1) / load.weight for load in loads])
        assert_never(self.strategy)

    def _rank(self, costs: Sequence[float]) -> list[int]:
        ties = self._rng.bits(_TIE_BITS * len(costs))
        mask = (1 << _TIE_BITS) - 1
        return sorted(range(len(costs)), key=lambda i: (costs[i], ties >> (_TIE_BITS * i) & mask))


def _clamp_latency(seconds: float) -> float:
    return 0.0 if seconds <= 0 else max(SECONDS_MIN, seconds)

"""Percentiles of latencies, as every benchmark gives them."""

from collections.abc import Iterable


def percentiles_ms(seconds: Iterable[float]) -> tuple[float, float, float]:
    """Return p50, p95 and p99 in milliseconds. Of fewer than 100 values, p99 is the largest."""
    ordered = sorted(seconds) or [0.0]
    p50, p95, p99 = (ordered[int(len(ordered) * share)] * 1e3 for share in (0.5, 0.95, 0.99))
    return p50, p95, p99


def written(*milliseconds: float) -> str:
    return " / ".join(f"{one:.{1 if one < 100 else 0}f}" for one in milliseconds)

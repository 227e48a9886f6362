"""Growth is measured from the first recorded sizes, of which only the largest buckets' have their own series."""

from __future__ import annotations

from collections import Counter

import pytest

from dwctl.commands.features.du import add_growth
from dwd.features.usage.sizes_worker import keep_largest
from dwd.pb.admin.v1.metrics_pb2 import MetricResult
from dwd.runtime.observability.busiest import NAMED_MAX


@pytest.mark.parametrize(("rest", "growth_of_small"), [(0, 100), (5, None)])
def test_growth_is_unknown_only_if_the_bucket_may_have_been_among_the_rest(rest: int, growth_of_small: int) -> None:
    history = MetricResult()
    for name, unix_ms, size in (("large", 20, 130), ("other", 20, rest), ("small", 30, 90)):
        history.series.add(labels={"bucket": name}).points.add(unix_ms=unix_ms, value=size)
    created = {"large": 1, "small": 1, "new": 15}
    entries = [{"name": name, "total_bytes": 100} for name in created]
    assert add_growth(entries, history, created, since_ms=10) == 20
    assert [entry["growth_bytes"] for entry in entries] == [-30, growth_of_small, 100]


def test_series_are_bounded_and_sum_to_the_total() -> None:
    sizes = Counter({f"b{size}": size for size in range(500)} | {"other": 10_000})
    series = keep_largest(sizes)
    assert (len(series), sum(series.values()), series["b499"]) == (NAMED_MAX, sizes.total(), 499)

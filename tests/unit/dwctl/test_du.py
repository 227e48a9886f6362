"""Growth is measured from the first recorded sizes, of which only the largest buckets' have their own series."""

from collections import Counter

import pytest

from dwctl.commands.features.du import add_growth
from dwctl.credentials import now_unix_ms
from dwd.base.units import DAY_SECONDS
from dwd.features.usage.sizes_worker import keep_largest
from dwd.pb.admin.v1 import usage_pb2
from dwd.pb.admin.v1.metrics_pb2 import MetricResult, QueryMetricsReply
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


def prepare_sizes(node, before: dict[str, int], now: dict[str, int], *, recorded_days: int, age_days: int) -> None:
    recorded_ms, created_ms = (now_unix_ms() - days * DAY_SECONDS * 1_000 for days in (recorded_days, age_days))
    history = MetricResult()
    for name, size in keep_largest(Counter(before)).items():
        history.series.add(labels={"bucket": name}).points.add(unix_ms=recorded_ms, value=size)
    entries = [{"name": name, "bytes": size, "created_unix_ms": created_ms} for name, size in now.items()]
    node.usage, node.usage_pb = node, usage_pb2
    node.answers["ListBucketUsage"] = usage_pb2.UsagePage(entries=entries)
    node.answers["QueryMetrics"] = QueryMetricsReply(results=[history], step_seconds=3_600)


def test_small_bucket_that_grew_most_comes_first(dwctl, node) -> None:
    before = {f"b{number}": 2**30 for number in range(150)}
    now = {name: size + 1_000 for name, size in before.items()}
    prepare_sizes(node, before | {"grown": 2**20}, now | {"grown": 5 * 2**40 + 2**30}, recorded_days=7, age_days=30)
    first = dwctl("du", "--since=7d", "--json").document["entries"][0]
    assert (first["name"], first["growth_bytes"], first["growth_bytes_min"]) == ("grown", None, 5 * 2**40)
    assert "at least +5 TiB" in dwctl("du", "--since=7d").out


@pytest.mark.parametrize(("recorded_days", "age_days", "code"), [(7, 30, 0), (2, 2, 0), (2, 30, 1)])
def test_short_history_fails_only_if_a_bucket_is_older_than_the_period(dwctl, node, recorded_days, age_days, code):
    prepare_sizes(node, {"a": 1}, {"a": 5}, recorded_days=recorded_days, age_days=age_days)
    ran = dwctl("du", "--since=7d", "--json")
    assert (ran.code, len(ran.document["entries"]), "dwctl.list_cut" in ran.err) == (code, 1, bool(code))

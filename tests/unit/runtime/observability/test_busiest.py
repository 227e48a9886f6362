"""Labels that clients choose: bounded, given to the busiest, and with counters that never fall."""

from collections.abc import Iterable, Iterator

import pytest

from dwd.api.s3 import telemetry
from dwd.runtime.observability import increments, metrics
from dwd.runtime.observability.busiest import ABSENT_SECONDS, CANDIDATES_MAX, NAMED_MAX, OTHER, REVIEW_SECONDS, Busiest
from dwd.runtime.observability.increments import IncrementMerger, Increments, IncrementTracker
from tests.support.fakes.manual_clock import ManualClock


class Gateway:
    """Counts requests as the S3 server does."""

    def __init__(self) -> None:
        self.clock, self.buckets = ManualClock(), Busiest("bucket")
        self.counter = next(one for one in self.labelled() if one.name == "dwd.gateway.bucket.requests")

    def labelled(self) -> list[metrics.Counter]:
        return [one for one in metrics.instruments() if isinstance(one, metrics.Counter) and "bucket" in one.labels]

    def serve(self, buckets: Iterable[str], status: int = 200) -> None:
        for bucket in buckets:
            record = telemetry.AccessRecord(request_id="A1", method="GET", bucket=bucket, status=status)
            telemetry.record_request(record, 0.01, self.clock, log=False)

    def counts(self, outcome: str = "ok") -> dict[str, float]:
        found = {key: value for key, value in self.counter.values().items() if ("outcome", outcome) in key}
        return {str(dict(key)["bucket"]): value for key, value in found.items()}

    def clear(self) -> None:
        for one in metrics.instruments():
            if isinstance(one, metrics.Counter | metrics.Histogram) and "bucket" in one.labels:
                one.remove_series("bucket", {str(dict(key).get("bucket")) for key in one.values()})


@pytest.fixture
def gateway(monkeypatch: pytest.MonkeyPatch) -> Iterator[Gateway]:
    made = Gateway()
    monkeypatch.setattr(telemetry, "BUCKETS", made.buckets)
    monkeypatch.setattr(increments, "BUCKETS", made.buckets)
    made.clear()
    yield made
    made.clear()


@pytest.mark.slow
def test_busiest_get_their_names_and_no_series_falls_when_100_000_buckets_are_used(gateway: Gateway) -> None:
    busy = [f"busy-{number}" for number in range(NAMED_MAX)]
    before: dict[str, float] = {}
    for minute in range(10):
        gateway.serve(f"bomb-{minute}-{number}" for number in range(10_000))
        gateway.serve(busy * 20)
        gateway.clock.advance(REVIEW_SECONDS)
        now = gateway.counts()
        assert len(now) <= NAMED_MAX + 1
        assert all(now[bucket] >= before[bucket] for bucket in now.keys() & before.keys())
        before = now
    assert set(before) == {*busy, OTHER}
    assert before[OTHER] >= 100_000 - NAMED_MAX
    assert sum(gateway.buckets.is_tracked(f"bomb-9-{number}") for number in range(10_000)) <= CANDIDATES_MAX


def test_series_stays_away_until_it_is_stale_when_its_bucket_is_busy_again(gateway: Gateway) -> None:
    steady = [f"steady-{number}" for number in range(NAMED_MAX - 1)]
    gateway.serve(["fickle", *steady * 5, *["rising"] * 10])
    absent_seconds = -REVIEW_SECONDS
    while absent_seconds < 0 or "fickle" not in gateway.counts():
        gateway.clock.advance(REVIEW_SECONDS)
        gateway.serve([*steady, *["fickle"] * 50])
        absent_seconds += REVIEW_SECONDS
        assert absent_seconds <= ABSENT_SECONDS
    assert (absent_seconds, gateway.counts()["fickle"]) == (ABSENT_SECONDS, 50)


def test_name_becomes_no_label_when_no_request_for_it_has_succeeded(gateway: Gateway) -> None:
    gateway.serve(["real"])
    gateway.serve(["made-up", "real"], status=403)
    assert gateway.counts("refused") == {OTHER: 1, "real": 1}


def test_node_names_no_more_buckets_when_its_workers_name_different_ones(gateway: Gateway) -> None:
    for worker in (1, 2):
        keys = [(("bucket", f"of-{worker}-{number}"), ("outcome", "ok")) for number in range(NAMED_MAX)]
        IncrementMerger(gateway_worker=worker).merge_increments(
            Increments([(gateway.counter.declared, key, 1) for key in keys])
        )
    assert len(gateway.counts()) == NAMED_MAX + 1
    assert gateway.counts()[OTHER] == NAMED_MAX


def test_worker_tells_no_loss_when_a_series_ends_and_begins_again(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(metrics, "_instruments", {})
    requests, tally = metrics.counter("dwd.test.requests", "requests", labels=("bucket",)), IncrementTracker()
    requests.add(9, bucket="a")
    tally.collect_increments()
    requests.remove_series("bucket", {"a"})
    assert tally.collect_increments().counters == []
    requests.add(2, bucket="a")
    assert [gained for *_, gained in tally.collect_increments().counters] == [2]

"""What a Prometheus server reads, parsed by Prometheus's own parser."""

import gzip
import math

import pytest
from prometheus_client.openmetrics import parser as openmetrics
from prometheus_client.parser import text_string_to_metric_families
from structlog.testing import capture_logs

from dwd.base.work import run_to_completion
from dwd.runtime.observability import metrics
from dwd.runtime.observability.exposition import PIECE_LINES, Form, render

Samples = dict[tuple[str, tuple[tuple[str, str], ...]], float]


@pytest.fixture(autouse=True)
def _own_registry(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(metrics, "_instruments", {})


def text(form: Form = Form.PROMETHEUS, *, packed: bool = False) -> bytes:
    return b"".join(run_to_completion(render(form, gzip=packed)))


def scraped() -> Samples:
    families = text_string_to_metric_families(text().decode())
    return {(s.name, tuple(sorted(s.labels.items()))): s.value for family in families for s in family.samples}


def test_counter_is_a_total_with_its_labels_when_scraped() -> None:
    requests = metrics.counter("dwd.test.requests", "requests", "{request}")
    requests.add(3, op="put", status=200)
    requests.add(op="get")
    samples = scraped()
    assert samples[("dwd_test_requests_total", (("op", "put"), ("status", "200")))] == 3
    assert samples[("dwd_test_requests_total", (("op", "get"),))] == 1


def test_histogram_has_cumulative_buckets_count_and_sum_when_scraped() -> None:
    times = metrics.histogram("dwd.test.times", "times", "s", bounds=(1.0, 2.0))
    for value in (0.5, 1.5, 9.0):
        times.record(value)
    samples = scraped()
    buckets = [samples[("dwd_test_times_seconds_bucket", (("le", bound),))] for bound in ("1.0", "2.0", "+Inf")]
    assert buckets == [1, 2, 3]
    assert samples[("dwd_test_times_seconds_count", ())] == 3
    assert samples[("dwd_test_times_seconds_sum", ())] == 11.0


def test_gauge_gives_one_value_for_each_label_set_when_scraped() -> None:
    metrics.gauge("dwd.test.size", "size", "By", lambda: 5)
    metrics.gauge("dwd.test.applied", "applied", "1", lambda: [(7, {"group": 0}), (9, {"group": 1})])
    samples = scraped()
    assert samples[("dwd_test_size_bytes", ())] == 5
    assert samples[("dwd_test_applied", (("group", "0"),))] == 7
    assert samples[("dwd_test_applied", (("group", "1"),))] == 9


def test_others_are_scraped_and_a_warning_logged_when_one_gauge_fails() -> None:
    def broken() -> float:
        raise KeyError("gone")

    metrics.gauge("dwd.test.broken", "broken", "1", broken)
    metrics.gauge("dwd.test.fine", "fine", "1", lambda: 1)
    with capture_logs() as lines:
        samples = scraped()
    assert ("dwd_test_fine", ()) in samples
    assert ("dwd_test_broken", ()) not in samples
    assert [(line["log_level"], line["metric"]) for line in lines] == [("warning", "dwd.test.broken")]


def test_values_are_the_newest_when_scraped_again() -> None:
    requests = metrics.counter("dwd.test.requests", "requests", "{request}")
    requests.add()
    scraped()
    requests.add()
    assert scraped()[("dwd_test_requests_total", ())] == 2


def test_openmetrics_has_units_and_the_newest_exemplar_of_each_bucket() -> None:
    times = metrics.histogram("dwd.test.times", "times", "s", bounds=(1.0,), labels=("op",))
    times.record(0.25, metrics.Exemplar(0.25, 1_000, "A0", ""), op="put")
    times.record(0.5, metrics.Exemplar(0.5, 2_500, "A1", ""), op="put")
    times.record(7.0, metrics.Exemplar(7.0, 3_000, "A2", "00a2"), op="put")
    metrics.counter("dwd.test.sent", "sent", "By").add(3)
    sent, family = openmetrics.text_string_to_metric_families(text(Form.OPENMETRICS).decode())
    assert (sent.name, sent.unit, sent.samples[0].name) == ("dwd_test_sent_bytes", "bytes", "dwd_test_sent_bytes_total")
    assert [(one.exemplar.labels, one.exemplar.value) for one in family.samples if one.exemplar] == [
        ({"request_id": "A1"}, 0.5),
        ({"request_id": "A2", "trace_id": "00a2"}, 7.0),
    ]
    assert b"request_id" not in text(Form.PROMETHEUS)


@pytest.mark.parametrize("form", Form)
def test_text_is_read_back_as_it_was_meant_when_labels_and_values_are_odd(form: Form) -> None:
    odd = 'a"b\\c\nd} 1 # é'
    readings = [(math.inf, {"x": odd}), (math.nan, {"x": "nan"}), (True, {"x": "\udc80"}), (-1e-9, {"x": "small"})]
    metrics.gauge("dwd.test.odd", odd, "1", lambda: readings * 2)
    parse = openmetrics.text_string_to_metric_families if form is Form.OPENMETRICS else text_string_to_metric_families
    (family,) = parse(text(form).decode())
    assert family.documentation == odd
    assert [(one.labels["x"], str(one.value)) for one in family.samples] == [
        (odd, "inf"),
        ("nan", "nan"),
        ("?", "1.0"),
        ("small", "-1e-09"),
    ]


def test_loop_gets_turns_and_gzip_holds_the_same_text_when_there_are_many_series() -> None:
    times = metrics.histogram("dwd.test.times", "times", "s", labels=("n",))
    for number in range(500):
        times.record(0.1, n=number)
    assert text().count(b"\n") > 10_000
    assert sum(1 for _ in render()) > 10_000 // PIECE_LINES
    assert gzip.decompress(text(packed=True)) == text()


def test_gauge_is_cut_short_with_a_warning_when_it_has_too_many_label_sets() -> None:
    metrics.gauge("dwd.test.many", "many", "1", lambda: ((1, {"n": number}) for number in range(10**9)))
    with capture_logs() as lines:
        assert text().count(b"dwd_test_many{") == metrics.READINGS_MAX
    assert [line["metric"] for line in lines] == ["dwd.test.many"]

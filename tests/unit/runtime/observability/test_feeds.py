"""The buffers behind `dwctl trace` and `dwctl logs` are bounded, and tell a slow reader what it missed."""

import asyncio
import io
from collections.abc import Iterator
from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock

import pytest
import structlog

from dwd.api.admin.rpc.feeds.local import read_local_feed
from dwd.api.iam.minio.rpc import trace_route
from dwd.api.s3.telemetry import AccessRecord, record_request
from dwd.base.errors import Busy, PermissionDenied
from dwd.base.feed_gaps import describe_gaps
from dwd.base.redaction import REDACTED
from dwd.meta.core.control.iam.details import IAM_API
from dwd.net.http.proxies import Sender
from dwd.pb.admin.v1 import diagnosis_pb2 as pb
from dwd.runtime.observability import increments, logs, recent_lines, sampling, tracing, watched_requests
from dwd.runtime.observability.recent_lines import Batch, RecentLines
from dwd.runtime.observability.watched_requests import (
    CHUNK_REQUESTS_MAX,
    FILTERS_MAX,
    LEASE_SECONDS,
    RecentRequests,
    RequestFilter,
)
from tests.support.fakes.manual_clock import ManualClock
from tests.support.fakes.virtual_time import run_mortally


@pytest.fixture(autouse=True)
def fresh_buffers(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    monkeypatch.setattr(recent_lines, "ALL", RecentLines(1_000))
    monkeypatch.setattr(recent_lines, "WARNINGS", RecentLines(1_000))
    yield
    watched_requests.adopt_filters(())
    structlog.reset_defaults()


def read_feed(clock: ManualClock, cursor: pb.FeedCursor | None = None, **wanted: Any) -> pb.FeedPage:
    """Reads a node that has no copy of the control group, and so must hide every key."""
    view = Mock(**{"topology_or_none.return_value": None, "access_key.return_value.user": None})
    context: Any = SimpleNamespace(clock=clock, meta=SimpleNamespace(view=view))
    return run_mortally(read_local_feed(context, pb.ReadFeedRequest(filter=wanted, cursor=cursor)))


def test_reader_counts_the_lines_that_a_child_or_the_daemon_dropped() -> None:
    child, daemon = RecentLines(100), RecentLines(6)
    for number in range(10):
        child.add(str(number))
    daemon.extend(child.drain(bytes_max=8))
    assert daemon.read(1) == (Batch(lines=("7", "8", "9"), dropped=6), 10)
    assert (daemon.read(10), child.drain()) == ((Batch(), 10), Batch())


def test_requests_are_recorded_only_while_a_reader_renews_its_lease() -> None:
    clock = ManualClock()
    assert sampling.begin_request(clock) is None
    cursor = read_feed(clock, requests={"status_min": 400}).cursor
    for status in (200, 403):
        record = AccessRecord(request_id="1", method="GET", bucket="b", key="k\udcff", status=status, credential="pw")
        record_request(record, 0.25, clock, log=False)
    page = read_feed(clock, cursor, requests={"status_min": 400})
    assert [(row.status, row.duration_us, row.key) for row in page.requests] == [(403, 250_000, REDACTED)]
    assert "pw" not in str(page)

    clock.advance(LEASE_SECONDS + 1)
    record_request(record, 0.25, clock, log=False)
    assert sampling.begin_request(clock) is None
    assert read_feed(clock, page.cursor, requests={"status_min": 400}).was_interrupted


def test_trace_counts_the_requests_that_a_worker_dropped_and_repeats_none() -> None:
    clock, worker = ManualClock(), RecentRequests()
    cursor = read_feed(clock, requests={}).cursor
    daemon = watched_requests.BUFFERS[RequestFilter()]
    for first, count in ((0, 3), (3, 2 * CHUNK_REQUESTS_MAX + 7)):
        watched_requests.BUFFERS[RequestFilter()] = worker
        for number in range(first, first + count):
            record_request(AccessRecord(request_id=str(number), method="GET", status=200), 0.25, clock, log=False)
        drained = worker.drain(bytes_max=1_000)
        watched_requests.BUFFERS[RequestFilter()] = daemon
        watched_requests.add_worker_requests(((RequestFilter(), drained),))
        page = read_feed(clock, cursor, requests={})
        cursor, kept = page.cursor, count % CHUNK_REQUESTS_MAX
        assert page.missed == count - kept
        assert [int(row.request_id) for row in page.requests] == list(range(first + count - kept, first + count))


def test_every_field_of_a_request_reaches_the_reader(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("dwd.api.admin.rpc.feeds.local._hides_keys", lambda *_: False)
    clock = ManualClock()
    cursor = read_feed(clock, requests={}).cursor
    same: dict[str, Any] = {"request_id": "17", "method": "PUT", "operation": "PutObject", "bucket": "b", "status": 403}
    record = AccessRecord(**same, caller="ann", key="4111111111111111\udcff", bytes_in=5, bytes_out=6, s3_error="No")
    record.sender, record.reason = Sender(address="127.0.0.2"), "bad token=abc"
    record_request(record, 0.25, clock, log=False, waited_seconds=0.125)
    (request,) = read_feed(clock, cursor, requests={}).requests
    assert request == pb.TracedRequest(
        **same,
        unix_ms=clock.unix_ms(),
        interface="s3",
        user="ann",
        address="127.0.0.2",
        key="411111******1111?",
        received_bytes=5,
        sent_bytes=6,
        duration_us=250_000,
        steps_us={"client": 125_000},
        error="No",
        reason=f"bad token={REDACTED}",
    )


def test_trace_without_an_exporter_records_only_the_steps_that_it_shows() -> None:
    clock = ManualClock()
    read_feed(clock, requests={})
    root = sampling.begin_request(clock)
    assert root is not None
    with tracing.span("objects.put"), tracing.span("blocks.write"):
        assert tracing.begin_span("blocks.fragment") is None
        clock.advance(1)
    assert tracing.sum_steps(root) == {"blocks.write": 1_000_000}
    sampling.discard_request(root)


def test_number_of_filters_is_bounded() -> None:
    for number in range(FILTERS_MAX):
        watched_requests.watch(RequestFilter(bucket=str(number)), 0.0)
    watched_requests.watch(RequestFilter(bucket="0"), 0.0)
    with pytest.raises(Busy):
        watched_requests.watch(RequestFilter(), 0.0)


def test_steps_descend_into_the_daemon_and_count_concurrent_work_once() -> None:
    clock = ManualClock()
    with tracing.Recording(clock, "daemon") as daemon, tracing.span("raft.commit"):
        clock.advance(3)
    with tracing.Recording(clock, "") as root, tracing.span("objects.put"):
        writes = [tracing.begin_span("blocks.write") for _ in range(2)]
        for write in filter(None, writes):
            clock.advance(1)
            write.end()
        with tracing.span("gateway.propose") as call:
            assert call is not None
            call.attach_remote_spans(daemon.encode())
    assert tracing.sum_steps(root) == {"blocks.write": 2_000_000, "raft.commit": 3_000_000}


def test_log_in_text_is_read_as_fields_without_secrets_and_keeps_old_warnings() -> None:
    logs.configure(stream=io.StringIO(), as_json=False)
    log, clock = structlog.get_logger("dwd.test"), ManualClock()
    log.warning("needle", hint="act", key="john", url="/?Signature=abc")
    cursor = read_feed(clock, logs={}).cursor
    for number in range(50):
        log.info("hay", number=number)
    (line,) = read_feed(clock, logs={"level": "warning"}).lines
    assert (line.event, line.hint) == ("needle", "act")
    assert dict(line.fields) == {"key": REDACTED, "url": f"/?Signature={REDACTED}"}
    page = read_feed(clock, cursor, logs={})
    assert page.missed + len(page.lines) == 50 > page.missed > 0


def test_failing_node_is_named_once_and_every_loss_is_told() -> None:
    errors: dict[str, str] = {}
    pages = [pb.FeedPage(node="n2", error="refused")] * 2 + [pb.FeedPage(node="n2", missed=3)]
    assert [gap for page in pages for gap in describe_gaps(page, errors)] == [
        "n2 did not answer: refused",
        "missed 3 entries of n2, which came too fast",
    ]


@pytest.mark.parametrize(
    ("fields", "shown"),
    [
        ({"object": "john"}, {"object": REDACTED}),
        ({"key": "a\\john", "error": "cannot read 'a\\\\john'"}, {"key": REDACTED, "error": REDACTED}),
        ({"key": "john/smith", "error": "cannot read john/s..."}, {"key": REDACTED, "error": REDACTED}),
        ({"key": "s", "error": "s3.slow_down"}, {"key": REDACTED, "error": "s3.slow_down"}),
    ],
)
def test_log_hides_protected_names_in_every_spelling(fields: dict[str, str], shown: dict[str, str]) -> None:
    logs.configure(stream=io.StringIO())
    structlog.get_logger("dwd.test").info("failed", **fields)
    assert [dict(line.fields) for line in read_feed(ManualClock(), logs={}).lines] == [shown]


@pytest.mark.parametrize(("request_id", "count"), [("17AB", 1), ("john", 0), ("hunter", 0)])
def test_request_id_does_not_match_what_the_log_hides(request_id: str, count: int) -> None:
    logs.configure(stream=io.StringIO())
    structlog.get_logger("dwd.test").info("access", request_id="17ab", key="john", url="/?Signature=hunter2")
    assert len(read_feed(ManualClock(), logs={"request_id": request_id}).lines) == count


def test_line_that_is_too_long_keeps_its_time_and_level(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(recent_lines, "LINE_BYTES_MAX", 500)
    logs.configure(stream=io.StringIO())
    structlog.get_logger("dwd.test").error("crashed", detail="x" * 500)
    page = read_feed(ManualClock(), logs={"level": "error", "since_unix_ms": 1})
    (line,) = page.lines
    assert (line.event, line.unix_ms) == ("crashed", page.complete_since_unix_ms)
    assert "too long" in line.hint


def test_trace_for_mc_escapes_the_name_that_an_identity_provider_gave() -> None:
    page = pb.FeedPage(requests=[pb.TracedRequest(interface="s3", unix_ms=1, user="oidc/corp/\x1b[2J")])
    (entry,) = trace_route._describe_page(page, {}, 0)
    assert entry["custom"] == {"user": "oidc/corp/\\x1b[2J"}


@pytest.mark.parametrize(
    ("user", "is_admin", "is_stand_in", "is_session"),
    [
        ("ann", True, True, False),
        ("admin", False, True, False),
        ("admin", True, False, False),
        ("admin", True, True, True),
    ],
)
def test_mc_may_not_trace_without_the_root_key_of_a_stand_in(
    monkeypatch: pytest.MonkeyPatch, user: str, *, is_admin: bool, is_stand_in: bool, is_session: bool
) -> None:
    monkeypatch.setattr("dwd.api.iam.access.find_parent", Mock(return_value=""))
    context = Mock(**{"meta.view.iam_attributes.return_value": {IAM_API: ""}})
    context.meta.view.find_record.return_value = Mock() if is_stand_in else None
    credential = Mock(caller=Mock(user=user, admin=is_admin), session=Mock() if is_session else None)
    with pytest.raises(PermissionDenied, match="sessions" if is_session else "only the root key"):
        run_mortally(trace_route.open_trace(context, Mock(), credential))


def test_log_tells_whether_lines_of_the_requested_level_were_dropped() -> None:
    logs.configure(stream=io.StringIO())
    log, clock = structlog.get_logger("dwd.test"), ManualClock()
    log.warning("first")
    start = read_feed(clock, logs={})
    for _ in range(50):
        log.info("hay")
    everything, warnings = read_feed(clock, logs={}), read_feed(clock, logs={"level": "warning"})
    assert [page.has_dropped_lines for page in (start, everything, warnings)] == [False, True, False]
    assert warnings.complete_since_unix_ms == start.complete_since_unix_ms


def test_log_is_complete_only_after_the_lines_that_a_child_dropped() -> None:
    early, late = (f'{{"timestamp": "1970-01-01T00:00:0{second}Z"}}' for second in (1, 2))
    recent_lines.ALL.add(early)
    recent_lines.ALL.extend(Batch(lines=(late,), dropped=3))
    page = read_feed(ManualClock(), logs={})
    assert (page.has_dropped_lines, page.complete_since_unix_ms) == (True, 2_000)


def test_hung_child_is_reported_once(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(increments, "_gatherers", [lambda: asyncio.Event().wait()])
    page, errors = read_feed(ManualClock(), logs={}), dict[str, str]()
    page.node = "n2"
    assert [gap for _ in range(2) for gap in describe_gaps(page, errors)] == ["a process of n2 did not answer"]

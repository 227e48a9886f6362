"""Traces: which are kept, what they hold, and how they reach a collector."""

import asyncio
import contextvars
from collections.abc import Callable, Iterator
from contextlib import suppress
from unittest.mock import call, patch

import pytest
from opentelemetry.sdk.metrics.export import MetricsData

from dwd.api.s3.telemetry import AccessRecord, finish_trace
from dwd.base.errors import Unavailable
from dwd.base.units import GIB, MIB
from dwd.runtime.observability import sampling, tracing
from dwd.runtime.observability.metrics import Exemplar
from dwd.runtime.observability.otlp.sender import QUEUE_BYTES_MAX, Sender
from dwd.runtime.observability.otlp.spans import decode_spans
from dwd.runtime.observability.sampling import KEPT_PER_SECOND_MAX, Kept, Sampler
from tests.support.fakes.collector import collecting
from tests.support.fakes.manual_clock import EPOCH_MS, ManualClock
from tests.support.fakes.waiting import until


class Gateway:
    """Serves requests as the S3 server does, and holds the traces that are kept."""

    def __init__(self) -> None:
        self.clock = ManualClock()
        self.kept: list[Kept] = []

    def switch_on(self, share: float = 0.0) -> None:
        sampling.install_sampler(Sampler(self._take, slow_seconds=1.0, share=share))

    def serve(
        self, work: Callable[[], object] = tuple, *, seconds: float = 0.0, status: int = 200, size: int = 0
    ) -> Exemplar | None:
        error = "some.code" if status >= 400 else ""
        record = AccessRecord(request_id="AB01", method="PUT", operation="Put", status=status, error=error)
        record.trace, record.bytes_in = sampling.begin_request(self.clock), size
        work()
        self.clock.advance(seconds)
        return finish_trace(record, "gateway", seconds, self.clock)

    def spans(self, number: int = 0) -> list[tuple[str, str, int, int, str]]:
        """Returns name, node, start and end in milliseconds, and error of each span of one trace."""
        return [
            (
                span.name,
                str(span.resource.attributes["service.instance.id"]),
                (span.start_time or 0) // 10**6 - EPOCH_MS,
                (span.end_time or 0) // 10**6 - EPOCH_MS,
                span.status.description or "",
            )
            for span in decode_spans(self.kept[number], "n1", {2: "n2"})
        ]

    def _take(self, kept: Kept) -> bool:
        self.kept.append(kept)
        return True


@pytest.fixture
def gateway() -> Iterator[Gateway]:
    made = Gateway()
    made.switch_on()
    yield made
    sampling.install_sampler(None)


def test_no_span_is_made_and_the_exemplar_names_the_request_when_tracing_is_off() -> None:
    begun = []
    exemplar = Gateway().serve(lambda: begun.append(tracing.begin_span("objects.put")), seconds=5.0)
    assert begun == [None]
    assert exemplar == Exemplar(5.0, EPOCH_MS + 5_000, "AB01", "")


@pytest.mark.parametrize(
    ("seconds", "status", "size", "kept"),
    [
        (0.5, 200, 0, False),
        (0.5, 404, 0, False),
        (0.0, 503, 0, True),
        (1.0, 200, 0, True),
        (60.0, 200, GIB, False),
        (60.0, 200, MIB, True),
    ],
)
def test_trace_is_kept_and_is_the_exemplar_only_when_it_failed_or_was_slow_for_its_size(
    gateway: Gateway, seconds: float, status: int, size: int, kept: bool
) -> None:
    exemplar = gateway.serve(seconds=seconds, status=status, size=size)
    assert [one.trace_id for one in gateway.kept] == ["0" * 28 + "ab01"] * kept
    assert (exemplar.trace_id if exemplar else None) == (gateway.kept[0].trace_id if kept else None)


def test_share_of_ordinary_traces_is_kept(gateway: Gateway) -> None:
    gateway.switch_on(share=0.125)
    assert sum(gateway.serve() is not None for _ in range(80)) == 10


def test_slow_trace_is_kept_when_an_outage_has_used_up_the_limit_of_failed_ones(gateway: Gateway) -> None:
    slow = contextvars.copy_context()
    root = slow.run(sampling.begin_request, gateway.clock)
    gateway.clock.advance(2.0)
    assert sum(gateway.serve(status=503) is not None for _ in range(500)) == KEPT_PER_SECOND_MAX
    assert root is not None
    assert slow.run(sampling.end_request, root, "gateway.Get", {}, request_id="1", error="", body_bytes=0)
    gateway.clock.advance(1.0)
    assert gateway.serve(status=503)


def test_spans_of_another_node_lie_within_the_asking_span_whatever_its_clock_says(gateway: Gateway) -> None:
    far = ManualClock()
    far.advance(86_400.0)
    with suppress(Unavailable), tracing.Recording(far, "meta.serve") as served, tracing.span("raft.commit"):
        far.advance(2.0)
        raise Unavailable("raft.stopped", "the message names a secret key")

    def forward() -> None:
        gateway.clock.advance(1.0)
        with tracing.span("meta.forward") as span:
            assert span is not None
            gateway.clock.advance(4.0)
            for encoded in (served.encode(), b"of a later version", b"[1]", b'["x",1e999,1e999,"",{},[]]'):
                span.attach_remote_spans(encoded, node=2)
        tracing.begin_span("blocks.fragment")

    gateway.serve(forward, seconds=1.0)
    assert gateway.spans() == [
        ("gateway.Put", "n1", 0, 6_000, ""),
        ("meta.forward", "n1", 1_000, 5_000, ""),
        ("meta.serve", "n2", 2_000, 4_000, "raft.stopped"),
        ("raft.commit", "n2", 2_000, 4_000, "raft.stopped"),
        ("blocks.fragment", "n1", 5_000, 6_000, "unfinished"),
    ]
    assert b"secret" not in gateway.kept[0].encoded


def test_trace_is_bounded_and_takes_nothing_from_tasks_that_outlive_it(gateway: Gateway) -> None:
    inherited = []

    def work() -> None:
        for _ in range(10_000):
            tracing.begin_span("blocks.write")

    gateway.serve(work, status=500)
    root, *others = decode_spans(gateway.kept[0], "n1", {})
    assert (len(others), (root.attributes or {})["dwd.spans_dropped"]) == (tracing.SPANS_MAX, 10_000 - len(others))
    gateway.serve(lambda: inherited.append(contextvars.copy_context()))
    assert inherited[0].run(tracing.begin_span, "blocks.write") is None


async def test_shared_work_is_in_the_trace_of_each_request_that_waits_for_it(gateway: Gateway) -> None:
    waiting: list[tracing.Span | None] = [None]
    written = asyncio.Event()

    async def put() -> None:
        root = sampling.begin_request(gateway.clock)
        assert root is not None
        with tracing.span("objects.bundle") as span:
            waiting.append(span)
            await written.wait()
        sampling.end_request(root, "gateway.Put", {}, request_id="1", error="failed", body_bytes=0)

    async def write() -> None:
        with tracing.record_shared_span("objects.write_bundle", waiting), tracing.span("blocks.write"):
            written.set()

    await asyncio.gather(put(), put(), write())
    names = ["gateway.Put", "objects.bundle", "objects.write_bundle", "blocks.write"]
    assert [[span[0] for span in gateway.spans(number)] for number in (0, 1)] == [names, names]


def test_traces_are_dropped_at_once_when_the_collector_hangs() -> None:
    size = 100_000
    large = Kept(trace_id="1", began_unix_ns=1, encoded=tracing.encode_duration_span("x", 1).ljust(size))
    with collecting() as collector:
        collector.answers.clear()
        sender = Sender(collector.endpoint, node="n1")
        taken = sum(sender.send_trace(large, {}) for _ in range(200))
        collector.answers.set()
        sender.close()
    assert QUEUE_BYTES_MAX // size <= taken < 200


@pytest.mark.parametrize(("rejected", "outcome"), [(0, "sent"), (1, "failed")])
async def test_export_counts_as_sent_only_when_the_collector_rejects_nothing(rejected: int, outcome: str) -> None:
    with collecting() as collector, patch("dwd.runtime.observability.otlp.sender.EXPORTS") as exports:
        collector.rejected = rejected
        sender = Sender(collector.endpoint, node="n1")
        sender.send_trace(Kept(trace_id="1", began_unix_ns=1, encoded=tracing.encode_duration_span("x", 1)), {})
        sender.send_metrics(MetricsData(resource_metrics=[]))
        await until(lambda: exports.add.call_count == 2)
        sender.close()
    assert exports.add.mock_calls == [call(signal=signal, outcome=outcome) for signal in ("traces", "metrics")]

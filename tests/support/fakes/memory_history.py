"""A `MetricHistory` that is told what was recorded. It answers with the evaluation of the real one."""

from bisect import bisect_left
from collections.abc import Sequence

from dwd.base.clock import Clock
from dwd.base.work import run_to_completion
from dwd.features.metrics.columns import COUNT, MEAN, SUM, Chunk, bucket_parts
from dwd.features.metrics.evaluation import Evaluation, Partial, merge
from dwd.runtime.observability.metrics import SECONDS_BOUNDS
from dwd.runtime.observability.query import Answer, Labels, Query, Read, Span

STEP = 10
CHUNK_SECONDS = 86_400


class MemoryHistory:
    """`on` names the node that records, and `ago` how many seconds before the clock's now it did so.

    A gauge that was set without `ago` stands at that value for queries about now, until it is set again or dropped.
    """

    def __init__(self, clock: Clock) -> None:
        self.unreachable: set[str] = set()
        self.asked: list[tuple[tuple[Query, ...], Span]] = []
        self._clock = clock
        self._chunks: dict[str, dict[str, dict[int, Chunk]]] = {}
        self._standing: dict[tuple[str, str], dict[Labels, float]] = {}

    def set(self, metric: str, value: float, /, *, on: str = "n1", ago: float = 0, **labels: str) -> None:
        self._put(metric, on, ago, labels, {MEAN: value})
        if not ago:
            self._standing.setdefault((metric, on), {})[tuple(sorted(labels.items()))] = value

    def drop(self, metric: str, /, *, on: str = "n1") -> None:
        """The node no longer reports the gauge."""
        self._standing.pop((metric, on), None)

    def add(self, metric: str, amount: float = 1, /, *, on: str = "n1", ago: float = 0, **labels: str) -> None:
        self._put(metric, on, ago, labels, {COUNT: amount})

    def record(
        self,
        metric: str,
        value: float,
        times: int = 1,
        bounds: Sequence[float] = SECONDS_BOUNDS,
        /,
        *,
        on: str = "n1",
        ago: float = 0,
        **labels: str,
    ) -> None:
        bucket = bucket_parts(tuple(bounds))[bisect_left(bounds, value)]
        self._put(metric, on, ago, labels, {COUNT: times, SUM: value * times, bucket: times})

    async def ask(self, queries: tuple[Query, ...], span: Span, deadline: float) -> Answer:
        self.asked.append((queries, span))
        times_ms = span.times_ms(self._clock.unix_ms())
        results = tuple(run_to_completion(merge(query, self._read(query, span, times_ms))) for query in queries)
        return Answer(times_ms=times_ms, results=results, unreachable=tuple(sorted(self.unreachable)))

    def _read(self, query: Query, span: Span, times_ms: tuple[int, ...]) -> list[Partial]:
        ends = [(at // 1000 // STEP + 1) * STEP for at in times_ms]
        window = span.step if query.read is Read.VALUE else query.window_seconds or span.step
        found = []
        for node, chunks in self._chunks.get(query.metric, {}).items():
            if node in self.unreachable:
                continue
            evaluation = Evaluation(query=query, node=node, windows=[(end - window, end) for end in ends])
            if query.read is Read.VALUE and span == Span():
                standing = Chunk(start=ends[0] - STEP, step=STEP)
                values = self._standing.get((query.metric, node), {})
                standing.put(standing.start, {labels: {MEAN: value} for labels, value in values.items()})
                run_to_completion(evaluation.add_chunk(standing))
            else:
                for start in sorted(chunks):
                    run_to_completion(evaluation.add_chunk(chunks[start]))
            found.append(run_to_completion(evaluation.build_partial()))
        return found

    def _put(self, metric: str, node: str, ago: float, labels: dict[str, str], parts: dict[str, float]) -> None:
        at = int(self._clock.unix_ms() / 1000 - ago)
        start = at - at % CHUNK_SECONDS
        chunk = (
            self._chunks.setdefault(metric, {}).setdefault(node, {}).setdefault(start, Chunk(start=start, step=STEP))
        )
        chunk.put(at, {tuple(sorted(labels.items())): parts})

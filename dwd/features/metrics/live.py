"""Reads current gauge values. Alert rules repeat their queries, so results are cached until the gauge changes."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from dwd.base.work import Work
from dwd.features.metrics.columns import Chunk, Sample
from dwd.features.metrics.evaluation import VALUES_MAX, Evaluation, Held, Partial, count_values, result_too_large_error
from dwd.features.metrics.recent import SERIES_A_PIECE, gauge_sample
from dwd.runtime.observability import metrics
from dwd.runtime.observability.query import Query

ANSWERS_MAX = 256
SERIES_MAX = 100
"""Results are not cached for gauges with more series than this."""
_QUERY_EFFORT = 10


class LiveAnswers:
    """Evaluates queries on current gauge values. Results are shared, so callers must not modify them."""

    def __init__(self) -> None:
        self._answers: dict[tuple[str, Query], tuple[Sample, Partial]] = {}
        self._instruments: tuple[metrics.Instrument, ...] = ()
        self._gauges: dict[str, metrics.Gauge] = {}

    def answer(
        self, node: str, queries: Sequence[Query], instruments: Iterable[metrics.Instrument]
    ) -> Work[list[Partial]]:
        """Evaluates the queries on the current gauge values. Raises InvalidArgument if the results are too large."""
        if (instruments := tuple(instruments)) != self._instruments:
            self._instruments = instruments
            self._gauges = {gauge.name: gauge for gauge in instruments if isinstance(gauge, metrics.Gauge)}
        gauges = self._gauges
        samples: dict[str, Sample] = {}
        answers: list[Partial] = []
        held, effort, values = Held(), 0, 0
        for query in queries:
            if query.metric not in samples:
                samples[query.metric] = gauge_sample(gauges[query.metric]) if query.metric in gauges else {}
            if not (sample := samples[query.metric]):
                answers.append({})
                continue
            answers.append((yield from self._evaluate_cached(node, query, sample, held)))
            if (values := values + count_values(answers[-1])) > VALUES_MAX:
                raise result_too_large_error(query)
            if (effort := effort + len(sample) + _QUERY_EFFORT) >= SERIES_A_PIECE:
                effort = 0
                yield
        return answers

    def _evaluate_cached(self, node: str, query: Query, sample: Sample, held: Held) -> Work[Partial]:
        cached = self._answers.get((node, query))
        if cached is not None and cached[0] == sample:
            return cached[1]
        chunk, evaluation = Chunk(start=0, step=1), Evaluation(query=query, node=node, windows=[(0, 1)], held=held)
        chunk.put(0, sample)
        yield from evaluation.add_chunk(chunk)
        answer = yield from evaluation.build_partial()
        if len(self._answers) >= ANSWERS_MAX:
            self._answers.clear()
        if len(sample) <= SERIES_MAX:
            self._answers[node, query] = sample, answer
        return answer

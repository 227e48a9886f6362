"""Samples one node's metrics, and computes this node's partial answer to each query.

Only the event loop accesses the in-memory data, and it does so in small steps. Only one background thread accesses the
history file. If that thread fails or hangs, nothing waits for it. New samples then stay in memory, and answers lack the
older data that is on disk.

Alert rules repeat their queries for current gauge values, so those results are cached until the gauge changes.

Hazard: an idle node writes its samples to disk only every ten minutes, or when it stops being idle. A crash can
therefore lose up to ten minutes of samples from an idle period.
"""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Sequence
from contextlib import asynccontextmanager, nullcontext, suppress
from functools import partial
from typing import Protocol

import structlog

from dwd.base.clock import Clock
from dwd.base.errors import Busy, DeadlineExceeded, StorageFailed
from dwd.base.work import Work
from dwd.features.metrics.archive import Archive
from dwd.features.metrics.columns import Chunk, Sample
from dwd.features.metrics.evaluation import VALUES_MAX, Evaluation, Held, Partial, count_values, result_too_large_error
from dwd.features.metrics.recent import SERIES_A_PIECE, Recent, Sampler, gauge_sample
from dwd.features.metrics.resolutions import FINEST, resolution_for
from dwd.runtime.observability import metrics
from dwd.runtime.observability.query import Query, Read, Span

STEP_SECONDS_MIN = 2.0
"""The smallest change of the wall clock against the monotonic clock that counts as a clock jump."""
UNDONE_SECONDS_MAX = 5.0
"""The tolerance for treating a backward clock jump as the correction of an earlier forward jump.

The sizes of the two jumps may differ by at most this many seconds.
"""
STEP = FINEST.step
DISK_SECONDS = 5.0
"""The longest wait for a sample to be written to disk.

It is shorter than the sampling interval, so that the next sample is on time.
"""
HUNG_SECONDS = 25.0
READS_MAX = 32
SERIES_A_TURN = 64
WINDOWS_MAX = 50_000
"""The most result points in one call, summed over all of its queries."""
RANGES_AT_ONCE = 4
"""The most range queries evaluated at once, which bounds their memory. Alerts query only a single point."""
SKEW_SECONDS_MIN = 5.0
"""The smallest offset from the caller's clock that is corrected. A smaller one may just be network latency."""
SLOTS_A_WINDOW = 60
"""Determines the resolution at which a query for a single point reads the history on disk.

The query uses the coarsest resolution that divides its time window into at least this many slots. If no resolution
does, it uses the finest.
"""

_log = structlog.get_logger("dwd.observability")
ANSWERS_MAX = 256
SERIES_MAX = 100
"""Results are not cached for gauges with more series than this."""
_QUERY_EFFORT = 10


class Thread(Protocol):
    """Runs blocking functions on a background thread, one at a time."""

    def __call__[T](self, work: Callable[[], T], /) -> asyncio.Future[T]: ...


class Turns(Protocol):
    """Runs a long computation on the event loop in small steps, so that other tasks can run in between."""

    def __call__[T](self, work: Work[T], /) -> Awaitable[T]: ...


@asynccontextmanager
async def acquire_range_permit(slots: asyncio.Semaphore, span: Span, seconds: float) -> AsyncIterator[None]:
    """Acquires a permit for a query with several points. Raises Busy if none becomes free within `seconds`."""
    if span.point_count == 1:
        yield
        return
    try:
        async with asyncio.timeout(seconds) if slots.locked() else nullcontext():
            await slots.acquire()
    except TimeoutError:
        raise Busy(
            "metrics.busy", "too many metrics history queries are running", hint="retry in a few seconds"
        ) from None
    try:
        yield
    finally:
        slots.release()


class LocalHistory:
    """Records and queries the history of this node's metrics.

    Call `begin` once. Then repeatedly wait for `seconds_to_sample` and call `sample`. Call `end` at shutdown.
    """

    def __init__(
        self,
        archive: Archive,
        *,
        clock: Clock,
        thread: Thread,
        turns: Turns,
        instruments: Callable[[], Iterable[metrics.Instrument]] = metrics.instruments,
    ) -> None:
        self.sampler = Sampler(instruments)
        self._archive = archive
        self._clock = clock
        self._thread = thread
        self._turns = turns
        self._instruments = instruments
        self._timeline = Timeline(clock)
        self._recent = Recent()
        self._live = LiveAnswers()
        self._failure = ""
        self._writing_since: float | None = None
        self._reads = 0
        self._ranges = asyncio.Semaphore(RANGES_AT_ONCE)
        self._drop_after: int | None = None
        self._unwritten: list[tuple[int, dict[str, Sample]]] = []
        """The samples of the current ten-minute range that have not been written to disk yet."""

    @property
    def disk_error(self) -> str:
        """The reason why the history cannot be written to disk, or "" if it can."""
        return "the disk is not responding" if self._is_hung() else self._failure

    def seconds_to_sample(self) -> float:
        return STEP - self._timeline.now() % STEP + 0.05

    async def begin(self) -> None:
        with suppress(StorageFailed, TimeoutError):
            async with asyncio.timeout(DISK_SECONDS):
                self._timeline.resume(*await self._thread(self._archive.read_timeline))
        await self._write(self._archive.recover)

    async def sample(self, *, is_quiet: bool = False) -> None:
        """Samples all metrics, and records them for the time slot that has just ended."""
        await self._record(last=False, is_quiet=is_quiet)

    async def end(self) -> None:
        """Records the current, incomplete time slot, so that stopping the node loses no data."""
        await self._record(last=True)

    async def evaluate_partials(
        self, node: str, queries: Sequence[Query], span: Span, caller_unix_ms: int, deadline: float
    ) -> list[Partial]:
        """Returns this node's partial answers. Raises InvalidArgument (too large), Busy and DeadlineExceeded."""
        if len(queries) * span.point_count > WINDOWS_MAX:
            raise result_too_large_error(queries[0])
        async with acquire_range_permit(self._ranges, span, deadline - self._clock.monotonic()):
            return await self._evaluate(node, queries, span, caller_unix_ms, deadline)

    async def _evaluate(
        self, node: str, queries: Sequence[Query], span: Span, caller_unix_ms: int, deadline: float
    ) -> list[Partial]:
        """Reads the current values of gauges directly, and everything else from samples."""
        live_read = Read.VALUE if span.point_count == 1 and not span.end_unix_ms else None
        live = [query for query in queries if query.read is live_read]
        sampled = [query for query in queries if query.read is not live_read]
        past = iter(await self._evaluate_sampled(node, sampled, span, caller_unix_ms, deadline) if sampled else ())
        present = iter(await self._turns(self._live.answer(node, live, self._instruments())) if live else ())
        answers = [next(present if query.read is live_read else past) for query in queries]
        if live and sampled and sum(map(count_values, answers)) > VALUES_MAX:
            raise result_too_large_error(queries[0])
        return answers

    async def _evaluate_sampled(
        self, node: str, queries: Sequence[Query], span: Span, caller_unix_ms: int, deadline: float
    ) -> list[Partial]:
        ends = self._compute_window_ends(span, caller_unix_ms)

        def create_evaluations() -> list[Evaluation]:
            create = partial(Evaluation, node=node, held=Held())
            return [create(query=q, windows=_build_windows(q, span, ends), newest=self._recent.end) for q in queries]

        evaluations = create_evaluations()
        old = {
            number: evaluation
            for number, evaluation in enumerate(evaluations)
            if evaluation.windows[0][0] <= self._recent.start
        }
        saved_until = await self._read(list(old.values()), span, deadline) if old else None
        if old and saved_until is None:
            evaluations = create_evaluations()
        since = [(saved_until or 0) if number in old else 0 for number in range(len(queries))]
        return await self._turns(self._build_partials(evaluations, since))

    async def _record(self, *, last: bool, is_quiet: bool = False) -> None:
        samples = await self._turns(self.sampler.sample_all())
        at = (int(self._timeline.now()) // STEP - (not last)) * STEP
        if self._timeline.take_jump_undone():
            self._recent, self._drop_after, self._unwritten = Recent(), at, []
        at = max(at, self._recent.end - STEP)
        await self._turns(self._recent.put(at, samples))
        samples = self._recent.newest()
        if last:
            await self._turns(self._recent.flush())
        stretches, ahead = self._recent.stretches(), self._timeline.ahead
        is_new_stretch = at == stretches[-1].start
        unwritten = [*(() if is_new_stretch else self._unwritten), (at, samples)]
        is_disk_idle = not self._failure and self._writing_since is None and not self._archive.is_folding
        if is_quiet and is_disk_idle and not is_new_stretch:
            self._unwritten = unwritten
            return
        self._unwritten = []

        def save() -> None:
            if self._drop_after is not None:
                self._archive.drop_after(self._drop_after)
                self._drop_after = None
            self._archive.keep(stretches[:-1])
            self._archive.extend(unwritten, at, ahead)
            if last:  # the journal lacks the samples that the disk refused
                self._archive.keep(stretches)

        await self._write(save)

    async def _write(self, work: Callable[[], None]) -> None:
        if self._writing_since is None:
            self._writing_since = self._clock.monotonic()
            written = self._thread(work)
            written.add_done_callback(self._on_write_done)
            await asyncio.wait([written], timeout=DISK_SECONDS)

    def _is_hung(self) -> bool:
        return self._writing_since is not None and self._clock.monotonic() - self._writing_since > HUNG_SECONDS

    def _on_write_done(self, written: asyncio.Future[None]) -> None:
        error = written.exception()
        if error is not None and not self._failure:
            _log.warning("the metrics history is kept in memory only", error=str(error), hint="check the disk")
        elif error is None and self._failure:
            _log.info("the metrics history is being written to disk again")
        self._failure, self._writing_since = "" if error is None else str(error), None

    def _compute_window_ends(self, span: Span, caller_unix_ms: int) -> list[int]:
        """Returns the end time of each result point's window, in seconds on this node's `Timeline`."""
        now = self._timeline.now()
        skew = now - caller_unix_ms / 1000
        last = span.end_unix_ms / 1000 + (skew if abs(skew) >= SKEW_SECONDS_MIN else 0) if span.end_unix_ms else now
        end = int(last) // STEP * STEP
        if 0 < end - self._recent.end <= STEP:  # that sample is about to be taken
            end = self._recent.end
        return [end - back * span.step for back in reversed(range(span.point_count))]

    async def _read(self, evaluations: list[Evaluation], span: Span, deadline: float) -> int | None:
        """Feeds chunks from disk to the evaluations. Returns the saved data's end time, or None if the disk failed."""
        if self._is_hung():
            return None
        if self._reads >= READS_MAX:
            raise Busy(
                "metrics.busy",
                "too many queries are waiting to read the metrics history from disk",
                hint="retry in a few seconds",
            )
        self._reads += 1
        read = self._thread(partial(self._read_on_thread, evaluations, span, deadline))
        read.add_done_callback(self._on_read_done)
        return await asyncio.shield(read)

    def _on_read_done(self, read: asyncio.Future[int | None]) -> None:
        self._reads -= 1
        read.exception()  # whoever asked may be gone

    def _read_on_thread(self, evaluations: list[Evaluation], span: Span, deadline: float) -> int | None:
        try:
            for evaluation in evaluations:
                (since, first_end), until = evaluation.windows[0], evaluation.windows[-1][1]
                window = first_end - since
                resolution = resolution_for(min(window, span.step) if span.point_count > 1 else window / SLOTS_A_WINDOW)
                for chunk, counts_until in self._archive.chunks(evaluation.query.metric, resolution, since, until):
                    self._check_deadline(deadline)
                    for _ in evaluation.add_chunk(chunk, counts_until):
                        self._check_deadline(deadline)
        except StorageFailed:
            return None
        return self._archive.saved_until

    def _check_deadline(self, deadline: float) -> None:
        if self._clock.monotonic() > deadline:
            raise DeadlineExceeded(
                "metrics.slow", "the query took too long", hint="query less data, or use a longer step"
            )

    def _build_partials(self, evaluations: list[Evaluation], since: list[int]) -> Work[list[Partial]]:
        partials, values, effort = [], 0, 0
        for evaluation, start in zip(evaluations, since, strict=True):
            for chunk in self._recent.chunks(evaluation.query.metric, start):
                effort += len(chunk.series)
                yield from evaluation.add_chunk(chunk)
            partials.append((yield from evaluation.build_partial()))
            if (values := values + count_values(partials[-1])) > VALUES_MAX:
                raise result_too_large_error(evaluation.query)
            if (effort := effort + 1) * len(evaluation.windows) >= SERIES_A_TURN:
                effort = 0
                yield
        return partials


def _build_windows(query: Query, span: Span, ends: list[int]) -> list[tuple[float, float]]:
    seconds = span.step if query.read is Read.VALUE else query.window_seconds or span.step
    return [(end - seconds, end) for end in ends]


class Timeline:
    """Provides the history's time in Unix seconds. It follows the wall clock, but does not jump backward with it.

    * If the clock jumps back, the timeline continues, and stays ahead of the clock.
    * If the clock jumps forward, the jump first reduces the time by which the timeline is ahead. The rest of the jump
      becomes a gap in the history, because it cannot be told apart from a suspended machine.
    * If a forward jump is later undone, the timeline goes back too, and the data recorded in between is dropped.

    Queries are shifted by the offset from the caller's clock, so "an hour ago" means the same on all nodes.
    """

    def __init__(self, clock: Clock) -> None:
        self.ahead = 0.0
        """How far the timeline is ahead of the clock."""
        self._clock = clock
        self._monotonic, self._now = clock.monotonic(), clock.unix_ms() / 1000
        self._leap = 0.0
        self._returned = False

    def resume(self, last: float, ahead: float) -> None:
        """Continues the timeline of an earlier process.

        `last` is the time of its last sample, and `ahead` is how many seconds that time was ahead of the wall clock.
        """
        wall = self._clock.unix_ms() / 1000
        self.ahead = max(ahead, last - wall)
        self._monotonic, self._now = self._clock.monotonic(), wall + self.ahead

    def now(self) -> float:
        monotonic, wall = self._clock.monotonic(), self._clock.unix_ms() / 1000
        step = wall + self.ahead - (self._now + monotonic - self._monotonic)
        if step >= STEP_SECONDS_MIN:
            self._leap = max(0.0, step - self.ahead)
            self.ahead = max(0.0, self.ahead - step)
        elif step <= -STEP_SECONDS_MIN:
            if self._leap > UNDONE_SECONDS_MAX and abs(step + self._leap) <= UNDONE_SECONDS_MAX:
                self._returned = True
            else:
                self.ahead -= step
            self._leap = 0.0
        self._monotonic, self._now = monotonic, wall + self.ahead
        return self._now

    def take_jump_undone(self) -> bool:
        """Returns whether a forward clock jump has been undone since the last call."""
        returned, self._returned = self._returned, False
        return returned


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

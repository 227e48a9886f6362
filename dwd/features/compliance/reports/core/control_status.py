"""Derives the state of a compliance control from its checks, at one moment and over a period.

Invariants: a control has the state of its worst check, and a period that of its worst moment. A moment without data
counts as not assessed.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from itertools import takewhile

from dwd.base.formats.compliance import State
from dwd.features.compliance.enforcement.core.history import StatePeriod
from dwd.features.compliance.reports.core.report import Lapse, Period, PeriodResult, Status

LISTED_MAX = 100
"""A report lists at most this many gaps, and as many exceptions for each check. An evidence package has them all."""
YOURS = Status(state=State.NOT_ASSESSED, why="yours")
_RANK = list(State).index
_LAPSED = (State.NOT_ASSESSED, State.VIOLATED)


def covering(spans: Iterable[StatePeriod], period: Period) -> Iterator[StatePeriod]:
    """Yields the sorted state periods, clipped to `period`, and fills the holes between them with gaps."""
    reached = period.from_unix_ms
    for span in spans:
        start, end = max(span.from_ms, reached), min(span.to_ms, period.to_unix_ms)
        if start < end:
            yield from _gap(reached, start)
            yield replace(span, from_ms=start, to_ms=end)
            reached = end
    yield from _gap(reached, period.to_unix_ms)


def status_at_end(spans: Sequence[StatePeriod]) -> Status:
    last = spans[-1]
    *_, first = takewhile(lambda span: span.state is last.state, reversed(spans))
    return Status(state=last.state, since_unix_ms=first.from_ms, why=last.why)


def status_of_control(checks: Sequence[Status]) -> Status:
    """Returns the status: enforced since the last check became enforced, or violated since the first violation."""
    if not checks:
        return YOURS
    state = max((one.state for one in checks), key=_RANK)
    alike = [one for one in checks if one.state is state]
    times = [one.since_unix_ms for one in alike]
    why = "; ".join(dict.fromkeys(one.why for one in alike if one.why))
    return Status(state=state, since_unix_ms=min(times) if state in _LAPSED else max(times), why=why)


def period_result(spans: Sequence[StatePeriod], period: Period) -> PeriodResult:
    """Summarizes the periods of one check, or of all checks of a control. Adjacent violations count as one."""
    lapsed = _length(span for span in spans if span.state in _LAPSED)
    applied = _length(span for span in spans if span.state is not State.NOT_APPLICABLE)
    return PeriodResult(
        state=max((span.state for span in spans), key=_RANK, default=State.NOT_ASSESSED),
        enforced_share=(applied - lapsed) / period.length_ms,
        violations=len(joined(span for span in spans if span.state is State.VIOLATED)),
    )


def exceptions_of(spans: Sequence[StatePeriod]) -> tuple[tuple[Lapse, ...], int]:
    """Returns the exceptions to list, oldest first, and how many are left out. Violations are the last to be left out.

    Gaps are not among them, because a report lists those once for all checks.
    """
    found = [span for span in spans if span.state in _LAPSED and not span.gap]
    listed = sorted(found, key=lambda span: (_RANK(span.state), span.from_ms))[-LISTED_MAX:]
    lapses = (
        Lapse(period=Period(from_unix_ms=span.from_ms, to_unix_ms=span.to_ms), state=span.state, why=span.why)
        for span in sorted(listed, key=lambda span: span.from_ms)
    )
    return tuple(lapses), len(found) - len(listed)


def joined(spans: Iterable[StatePeriod]) -> list[Period]:
    """Returns the union of the periods, in order."""
    periods: list[Period] = []
    for span in sorted(spans, key=lambda span: span.from_ms):
        if periods and span.from_ms <= periods[-1].to_unix_ms:
            periods[-1] = replace(periods[-1], to_unix_ms=max(periods[-1].to_unix_ms, span.to_ms))
        else:
            periods.append(Period(from_unix_ms=span.from_ms, to_unix_ms=span.to_ms))
    return periods


def _length(spans: Iterable[StatePeriod]) -> int:
    return sum(period.length_ms for period in joined(spans))


def _gap(start: int, end: int) -> Iterator[StatePeriod]:
    if start < end:
        yield StatePeriod(from_ms=start, to_ms=end, state=State.NOT_ASSESSED, why="nothing was recorded", gap=True)

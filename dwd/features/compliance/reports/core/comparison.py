"""Compares the stored history of compliance checks with the state changes in the audit log.

The stored history is not authenticated, so it could have been edited.

Invariants: the comparison can only make a reported state worse. A violation that is in the audit log but not in the
history is reported as a violation. Any other difference is reported as "not assessed", because a crash can lose audit
events.

Hazard: release 1.1 writes no audit event when assessments stop (a gap) or a framework is disabled. The history may
therefore contain such changes without a matching event. The `before` field of the next event shows whether such a
change happened, but not when.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace

from dwd.base.formats.compliance import CheckId, State
from dwd.base.frozen import frozen
from dwd.features.compliance.enforcement.core.history import GAP_MS, NOT_ENABLED, Entry, Mark, StatePeriod, periods_of

DELIVERY_MS = 10_000
"""The time allowed for a change to reach the audit log. Newer changes may still be missing from the log."""
VIOLATION_MISSING = "the audit log has this violation, but the stored history does not"
UNCONFIRMED = "the audit log does not confirm the stored history"
_OFF = ""
_GOOD = (State.ENFORCED, State.NOT_APPLICABLE)


@frozen
class Change:
    """An audit event that records the state of one check in one scope.

    An empty state means that the framework was not enabled. `before` is None for self-tests and confirmations.
    """

    at_ms: int
    after: str
    before: str | None = None


def compute_corrections(
    check: CheckId, entries: Sequence[Entry], changes: Iterable[Change], *, now_ms: int, complete: bool
) -> list[Entry]:
    """Returns a timeline of the times in which a check's stored history differs from the audit log.

    The result is input for `periods_of`. Unless `complete` is set, the time before the first logged change is not
    compared.
    """
    stored = periods_of(check, [entries], 0, now_ms)
    logged = _sort_and_prune([Change(at_ms=0, after=_OFF), *changes] if complete else changes)
    timeline: list[Entry] = []
    for change, following in zip(logged, [*logged[1:], Change(at_ms=now_ms, after=_OFF)], strict=False):
        spans = _skip_clock_skew(_clip_spans(stored, change.at_ms, following.at_ms), change.after)
        violated = _proves_violation(change, following, spans)
        state, why = (State.VIOLATED, VIOLATION_MISSING) if violated else (State.NOT_ASSESSED, UNCONFIRMED)
        for span in _find_overstated_spans(spans, change.after, following.before):
            if span.from_ms < now_ms - DELIVERY_MS:
                mark = Mark(check=check, state=state, why=why)
                timeline += Entry(at_ms=span.from_ms, marks=(mark,)), Entry(at_ms=span.to_ms)
    return timeline


def _sort_and_prune(changes: Iterable[Change]) -> list[Change]:
    """Sorts the events by time, and drops redundant self-tests and confirmations."""
    logged: list[Change] = []
    for change in sorted(changes, key=lambda event: (event.at_ms, event.before is None)):
        last = logged[-1] if logged else None
        if change.before is not None and last and last.before is None:
            is_cause = change.before != last.after == change.after == State.ENFORCED
            if is_cause and change.at_ms - last.at_ms < GAP_MS:
                logged.pop()  # a self-test is logged just before the change that it causes
        if change.before is not None or not last or last.after != change.after or change.after == State.VIOLATED:
            logged.append(change)
    return logged


def _proves_violation(change: Change, following: Change, spans: Sequence[StatePeriod]) -> bool:
    """Returns whether the audit log proves that the check was violated between two events.

    The event that ended a violation may have been lost, so that the log only seems to show a continuing violation. Such
    a case does not count as proof.
    """
    if change.after != State.VIOLATED or not spans:
        return False
    if following.before is None and following.after == State.VIOLATED and _to_logged_state(spans[-1]) != State.VIOLATED:
        return True
    return following.before == State.VIOLATED or _to_logged_state(spans[0]) != State.VIOLATED


def _skip_clock_skew(spans: Sequence[StatePeriod], logged: str) -> Sequence[StatePeriod]:
    """Drops a short first span that is caused by clock skew.

    If a new leader's clock is behind, an audit event is dated earlier than its entry in the check's history.
    """
    is_late = len(spans) > 1 and _to_logged_state(spans[0]) != logged == _to_logged_state(spans[1])
    return spans[1:] if is_late and spans[0].to_ms - spans[0].from_ms < GAP_MS else spans


def _find_overstated_spans(
    spans: Sequence[StatePeriod], logged: str, logged_at_end: str | None
) -> Iterator[StatePeriod]:
    """Yields the spans in which the stored history claims a better state than the audit log shows.

    The spans lie between two audit events. `logged` is the state after the first event, and `logged_at_end` is the
    state before the second.
    """
    for number, span in enumerate(spans):
        stored = _to_logged_state(span)
        if stored in _GOOD:
            agrees = stored == logged and (logged_at_end in {None, logged} or _to_logged_state(spans[-1]) != logged)
        elif stored == State.NOT_ASSESSED:
            agrees = logged != State.VIOLATED or (span.gap and number > 0)
        elif stored == _OFF:
            agrees = logged in {_OFF, *_GOOD} or (number > 0 and not logged_at_end)
        else:
            agrees = True
        if not agrees:
            yield span


def _clip_spans(spans: Sequence[StatePeriod], from_ms: int, to_ms: int) -> list[StatePeriod]:
    first = bisect_right(spans, from_ms, key=lambda span: span.to_ms)
    last = bisect_left(spans, to_ms, key=lambda span: span.from_ms) if from_ms < to_ms else first
    return [
        replace(span, from_ms=max(span.from_ms, from_ms), to_ms=min(span.to_ms, to_ms)) for span in spans[first:last]
    ]


def _to_logged_state(span: StatePeriod) -> str:
    return _OFF if span.why == NOT_ENABLED and span.state is State.NOT_ASSESSED else span.state

"""Defines the states of compliance checks, and the history entries that record their changes.

For reports, it converts that history into periods with one state each.
"""

from collections.abc import Iterable, Sequence
from dataclasses import replace

from dwd.base.formats.compliance import CheckId, Scope, State
from dwd.base.frozen import frozen

CONFIRM_MS = 55_000
"""How often an unchanged status is rewritten, as proof that assessments still run."""
GAP_MS = 120_000
"""The age at which a stored status becomes stale. The time since it was written then counts as unassessed."""
GAP_MS_OF_1_1 = 900_000
NOBODY_LOOKED = "no assessment ran"
NOT_ENABLED = "the framework was not enabled"
_RANKS = {state: rank for rank, state in enumerate(State)}


@frozen
class StatePeriod:
    """A period in which a check had one state for one reason. A `gap` is a period without an assessment."""

    from_ms: int
    to_ms: int
    state: State
    why: str
    gap: bool = False


@frozen
class CheckStatus:
    """The current status of a check. `proof` describes the refusal in its last self-test, run at `tested_ms`."""

    check: CheckId
    scope: Scope
    state: State
    since_ms: int
    why: str = ""
    hint: str = ""
    proof: str = ""
    tested_ms: int = 0


@frozen
class Mark:
    check: CheckId
    state: State
    why: str = ""


@frozen
class Entry:
    """A history entry: the states of a framework's checks on one bucket or the cluster, from `at_ms` on.

    `marks` holds the state of each check. It is empty if no assessment ran, and then `gap` is set. It is also empty if
    the framework was disabled.
    """

    at_ms: int
    marks: tuple[Mark, ...] = ()
    gap: bool = False


@frozen
class ScopeStatus:
    """The status of all checks of one scope, and when it was last confirmed."""

    scope: Scope
    looked_ms: int
    standings: tuple[CheckStatus, ...]
    valid_ms: int = GAP_MS_OF_1_1
    """How long the status stays valid without being confirmed.

    Daemons up to 1.1 omit this field. They confirm a status only every 10 minutes, hence the long default.
    """

    def is_stale(self, now_ms: int) -> bool:
        return now_ms - self.looked_ms > self.valid_ms

    def marks(self) -> tuple[Mark, ...]:
        return tuple(Mark(check=status.check, state=status.state, why=status.why) for status in self.standings)

    def statuses_at(self, now_ms: int) -> tuple[CheckStatus, ...]:
        """Returns the checks' statuses. If they are stale, all except violations become "not assessed"."""
        if not self.is_stale(now_ms):
            return self.standings
        return tuple(
            status
            if status.state is State.VIOLATED
            else not_assessed_status(status.check, self.scope, NOBODY_LOOKED, self.looked_ms)
            for status in self.standings
        )


def not_assessed_status(check: CheckId, scope: Scope, why: str, since_ms: int = 0) -> CheckStatus:
    return CheckStatus(check=check, scope=scope, state=State.NOT_ASSESSED, since_ms=since_ms, why=why)


def build_history_entries(old: ScopeStatus | None, new: ScopeStatus | None, now_ms: int) -> list[Entry]:
    """Returns the history entries for a change of status. A status of None means that the framework is disabled."""
    gained = [Entry(at_ms=old.looked_ms + 1, gap=True)] if old is not None and old.is_stale(now_ms) else []
    if gained or old is None or new is None or old.marks() != new.marks():
        # The clock of a new leader may be behind, and the order of entries must hold all the same.
        at_ms = max(now_ms, old.looked_ms + 1 if old else 0)
        gained.append(Entry(at_ms=at_ms, marks=new.marks() if new else ()))
    return gained


def worst(standings: Iterable[CheckStatus]) -> CheckStatus:
    """Returns the status with the worst state. In a tie, the oldest wins."""
    return max(standings, key=lambda status: (_RANKS[status.state], -status.since_ms))


def periods_of(
    check: CheckId, timelines: Iterable[Sequence[Entry]], from_ms: int, to_ms: int
) -> tuple[StatePeriod, ...]:
    """Splits a time range into periods, each with the worst state that the check had in any scope.

    Each timeline holds the history of one scope, oldest first.
    """
    steps = sorted(
        ((entry.at_ms, number, entry) for number, entries in enumerate(timelines) for entry in entries),
        key=lambda step: step[:2],
    )
    holding: dict[int, StatePeriod] = {}
    spans: list[StatePeriod] = []
    began = from_ms
    for at_ms, number, entry in (*steps, (to_ms, -1, Entry(at_ms=to_ms))):
        if began < (ended := min(at_ms, to_ms)):
            shown = max(holding.values(), key=lambda period: _RANKS[period.state], default=_DISABLED)
            if spans and replace(spans[-1], from_ms=0, to_ms=0) == shown:
                began = spans.pop().from_ms
            spans.append(replace(shown, from_ms=began, to_ms=ended))
            began = ended
        if entry.gap or entry.marks:
            holding[number] = _to_period(check, entry)
        else:
            holding.pop(number, None)
    return tuple(spans)


def _to_period(check: CheckId, entry: Entry) -> StatePeriod:
    mark = next((candidate for candidate in entry.marks if candidate.check is check), None)
    if mark is None:
        return StatePeriod(from_ms=0, to_ms=0, state=State.NOT_ASSESSED, why=NOBODY_LOOKED, gap=True)
    return StatePeriod(from_ms=0, to_ms=0, state=mark.state, why=mark.why)


_DISABLED = StatePeriod(from_ms=0, to_ms=0, state=State.NOT_ASSESSED, why=NOT_ENABLED)

"""Decides when a region that was out of service takes clients again.

The region first catches up. Each other region names a mark, the timestamp of its newest change, and the region waits
for the changes up to that mark. Clients go on writing meanwhile, so it repeats this in ever shorter rounds.

Invariants:
* The first round's marks never move, and the later rounds together take at most three times as long as the first.
* If no other region takes clients, this one does after at most UNSERVED_MS_MAX. It then *stands in*.
* A region that stands in steps back only for a current region, and a current region never steps back. So regions never
  wait for each other.
"""

from collections.abc import Sequence
from dataclasses import replace
from enum import IntEnum

from dwd.base.frozen import frozen
from dwd.regions.failover.core.reports import Arrears

WAIT_MS = 10_000
"""How long a region waits for one that does not answer, or for any region to take clients."""
UNSERVED_MS_MAX = 2 * WAIT_MS
"""How long it waits while no region takes clients, if another returning region lacks less and should go first."""
BRIEF_WAIT_MS = 30_000
"""How long a region waits after a brief outage. What it lacks by then is mostly backlog from before the outage."""
CLOSE_MS = 3_000
"""The lag that counts as ordinary. A round that took no longer is the last one."""
ROUND_SHARE = 0.75
"""The time limit of a later round, as a share of the time that the previous round took."""


class Phase(IntEnum):
    """How far a region is with its latest return."""

    CURRENT = 0
    CATCHING_UP = 1
    """The region takes no clients."""
    STANDING_IN = 2
    """The region takes clients because it cannot wait any longer, and may lack changes."""
    OVERRIDDEN = 3
    """The region takes clients because an operator said so, and may lack changes."""


@frozen
class ReturnStatus:
    """What a region tells the others about its return."""

    phase: Phase = Phase.CURRENT
    is_open: bool = True
    """Whether the region takes clients, unless it is catching up. A drained or failed-over region does not."""
    lacking: int = 0
    """The number of changes that it still waits for."""

    @property
    def takes_clients(self) -> bool:
        return self.is_open and self.phase is not Phase.CATCHING_UP


@frozen
class Count:
    """What another region has yet to send here, of its changes up to `mark`."""

    mark: int
    arrears: Arrears
    accounts_differ: bool = False
    bytes_per_second: int = 0
    """That region's bandwidth limit toward this one, or 0."""


@frozen
class PeerAnswer:
    """The result of asking one other data region. `status` and `count` are None if that question failed."""

    region: int
    status: ReturnStatus | None = None
    count: Count | None = None
    has_our_changes: bool = False
    """Whether that region lags behind this one by at most CLOSE_MS. It is measured only while this one stands in."""


@frozen
class Source:
    """The progress of catching up with one other region."""

    region: int
    is_owed: bool = True
    """Whether this region may still lack changes up to the first mark, or has given up waiting for a later one."""
    count: Count | None = None
    """The latest count of this round."""
    first_bytes: int = 0
    first_unix_ms: int = 0
    """When this round first counted, and found `first_bytes`."""
    silent_unix_ms: int = 0
    """Since when the region has neither given a count nor said that it takes clients, or 0."""

    @property
    def is_reached(self) -> bool:
        """Whether this region has everything up to this round's mark."""
        return self.count is not None and not self.count.arrears.operations and not self.count.accounts_differ


@frozen
class Return:
    """A region's latest return to service."""

    phase: Phase = Phase.CURRENT
    began_unix_ms: int = 0
    sources: tuple[Source, ...] = ()
    round_unix_ms: int = 0
    round_ms_max: int = 0
    """The time limit of this round. It is 0 for the first round, which has none."""
    unserved_unix_ms: int = 0
    """Since when no other region has taken clients while this one was catching up, or 0."""
    is_brief: bool = False
    """Whether the outage lasted only seconds. The region then waits at most BRIEF_WAIT_MS, and never steps back."""
    abandoned: tuple[int, ...] = ()
    """The regions whose changes it lacked when it stopped waiting for them, because of a failover or a removal."""

    def find_source(self, region: int) -> Source:
        return next((source for source in self.sources if source.region == region), Source(region=region))

    def count_lacking(self) -> int:
        """Returns the number of changes that the region is known to lack, up to the first marks."""
        return sum(source.count.arrears.operations for source in self.sources if source.is_owed and source.count)


def begin(now_unix_ms: int, *, briefly_after: Return | None = None) -> Return:
    """Returns the state of a region that has just come back.

    After a brief outage, `briefly_after` is the previous state. Such an outage never shortens the wait for a long one.
    """
    last = briefly_after
    is_brief = last is not None and (last.is_brief or last.phase in {Phase.CURRENT, Phase.OVERRIDDEN})
    return Return(phase=Phase.CATCHING_UP, began_unix_ms=now_unix_ms, round_unix_ms=now_unix_ms, is_brief=is_brief)


def advance(state: Return, answers: Sequence[PeerAnswer], *, own: int, now_unix_ms: int) -> Return:
    """Returns the next state of the region `own`. `answers` has one entry for each region that it waits for."""
    if state.phase is Phase.CURRENT:
        return state
    sources = tuple(_update_source(state.find_source(answer.region), answer, now_unix_ms) for answer in answers)
    lacking = {*state.abandoned, *(source.region for source in state.sources if not source.is_reached)}
    state = replace(state, sources=sources, abandoned=tuple(sorted(lacking - {source.region for source in sources})))
    if state.phase is Phase.CATCHING_UP:
        return _catch_up(state, answers, own, now_unix_ms)
    if (
        state.phase is Phase.STANDING_IN
        and not state.is_brief
        and any(map(_should_step_back, sources, answers, strict=True))
    ):
        return replace(state, phase=Phase.CATCHING_UP, round_unix_ms=now_unix_ms, round_ms_max=0)
    return _take_clients(state)


def estimate_seconds(source: Source, now_unix_ms: int) -> float | None:
    """Estimates how long the rest of this round takes for one region, from its progress or its bandwidth limit."""
    if source.count is None or not (left := source.count.arrears.bytes):
        return None
    if left < source.first_bytes and now_unix_ms > source.first_unix_ms:
        return left / (source.first_bytes - left) * (now_unix_ms - source.first_unix_ms) / 1000
    if not source.count.bytes_per_second:
        return None
    # The count falls only when a whole page of the feed has arrived, which takes long on a slow link.
    seconds = left / source.count.bytes_per_second - _measure_ms(source.first_unix_ms, now_unix_ms) / 1000
    return seconds if seconds > 0 else None


def _update_source(source: Source, answer: PeerAnswer, now_unix_ms: int) -> Source:
    is_silent = not source.is_reached and answer.count is None and not (answer.status and answer.status.takes_clients)
    source = replace(source, silent_unix_ms=(source.silent_unix_ms or now_unix_ms) if is_silent else 0)
    if _measure_ms(source.silent_unix_ms, now_unix_ms) >= WAIT_MS:
        return replace(source, is_owed=True)
    if answer.count is None or source.is_reached:
        return source
    if source.count is None:
        source = replace(source, first_bytes=answer.count.arrears.bytes, first_unix_ms=now_unix_ms)
    source = replace(source, count=answer.count)
    return replace(source, is_owed=False) if source.is_reached else source


def _catch_up(state: Return, answers: Sequence[PeerAnswer], own: int, now_unix_ms: int) -> Return:
    is_served = any(answer.status and answer.status.takes_clients for answer in answers)
    state = replace(state, unserved_unix_ms=0 if is_served else state.unserved_unix_ms or now_unix_ms)
    wait_ms = UNSERVED_MS_MAX if _should_go_second(state, answers, own) else WAIT_MS
    is_late = state.is_brief and _measure_ms(state.began_unix_ms, now_unix_ms) >= BRIEF_WAIT_MS
    if is_late or _measure_ms(state.unserved_unix_ms, now_unix_ms) >= wait_ms:
        sources = tuple(replace(source, is_owed=not source.is_reached) for source in state.sources)
        return _take_clients(replace(state, sources=sources))
    round_ms = _measure_ms(state.round_unix_ms, now_unix_ms)
    if not answers or (state.round_ms_max and round_ms >= state.round_ms_max):
        return _take_clients(state)
    if any(not each.is_reached and _measure_ms(each.silent_unix_ms, now_unix_ms) < WAIT_MS for each in state.sources):
        return state
    if round_ms <= CLOSE_MS:
        return _take_clients(state)
    sources = tuple(source if source.is_owed else replace(source, count=None) for source in state.sources)
    return replace(state, sources=sources, round_unix_ms=now_unix_ms, round_ms_max=int(round_ms * ROUND_SHARE))


def _take_clients(state: Return) -> Return:
    if not any(source.is_owed for source in state.sources):
        return Return(began_unix_ms=state.began_unix_ms, abandoned=state.abandoned)
    phase = Phase.OVERRIDDEN if state.phase is Phase.OVERRIDDEN else Phase.STANDING_IN
    return replace(state, phase=phase, unserved_unix_ms=0)


def _should_go_second(state: Return, answers: Sequence[PeerAnswer], own: int) -> bool:
    """Returns whether another region that is catching up lacks fewer changes. The lower number breaks a tie."""
    return any(
        (answer.status.lacking, answer.region) < (state.count_lacking(), own)
        for answer in answers
        if answer.status and answer.status.is_open
    )


def _should_step_back(source: Source, answer: PeerAnswer) -> bool:
    """Returns whether clients are better off in the other region: it has their writes, and old ones that this lacks."""
    is_current = answer.status is not None and answer.status.takes_clients and answer.status.phase is Phase.CURRENT
    is_ahead = source.is_owed and answer.count is not None and answer.count.arrears.age_ms > CLOSE_MS
    return is_current and is_ahead and answer.has_our_changes


def _measure_ms(since_unix_ms: int, now_unix_ms: int) -> int:
    """Returns the time since an event, or 0 if there was none. A clock that is set back does not prolong a wait."""
    return abs(now_unix_ms - since_unix_ms) if since_unix_ms else 0

"""Says what consumed a budget: who, when, and beside which event. All times are Unix seconds."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterable, Sequence
from dataclasses import replace

from dwd.base.frozen import frozen
from dwd.base.ids import event_name
from dwd.base.slo.objectives import Objective, Unit
from dwd.features.slo.core.budgets import BudgetStatus
from dwd.features.slo.core.periods import Period
from dwd.meta.core.control.events.commands import EventRow
from dwd.meta.core.control.slo_counters.commands import MINUTE, QUARTER, Dimension, TallyRow, TallyRowsAnswer

CONSUMERS_MAX = 5
EPISODES_MAX = 5
EVENT_SECONDS = 300
"""An event counts as beside an episode if it is so near to the episode's first minute."""
EVENT_CHARACTERS_MAX = 160
OTHER = "other"


@frozen
class Consumer:
    name: str
    bad: int


@frozen
class Episode:
    """A stretch of time that was worse than the objective allows."""

    start: int
    end: int
    bad: int
    event: str = ""
    event_text: str = ""


@frozen
class Day:
    start: int
    total: int
    bad: int


@frozen
class Explanation:
    """Consumers and episodes are the largest first. A second can have several causes, and then counts for each."""

    standing: BudgetStatus
    nodes: tuple[Consumer, ...] = ()
    buckets: tuple[Consumer, ...] = ()
    codes: tuple[Consumer, ...] = ()
    episodes: tuple[Episode, ...] = ()
    days: tuple[Day, ...] = ()

    def share(self, bad: int) -> float:
        """Returns what part of all that was bad this is."""
        return min(1.0, bad / max(1, self.standing.counts.bad))


def explained(standing: BudgetStatus, found: TallyRowsAnswer, period: Period, now: int) -> Explanation:
    """Returns the explanation, whose episodes have no events yet."""
    bad = sum(row.bad for row in found.rows)

    def consumers(dimension: Dimension) -> tuple[Consumer, ...]:
        named = [Consumer(name=one.name, bad=one.bad) for one in found.causes if one.dimension is dimension]
        # A bad second need not concern any bucket or node, so what is left over is nobody's.
        rest = 0 if standing.objective.unit is Unit.SECONDS else bad - sum(one.bad for one in named)
        return (*named, Consumer(name=OTHER, bad=rest)) if named and rest > 0 else tuple(named)

    episodes = sorted(_episodes(standing.objective, found.rows), key=lambda one: (-one.bad, -one.start))
    return Explanation(
        standing=standing,
        nodes=consumers(Dimension.NODE),
        buckets=consumers(Dimension.BUCKET),
        codes=consumers(Dimension.CODE),
        episodes=tuple(episodes[:EPISODES_MAX]),
        days=_days([start for start in period.day_starts() if start <= now], found.rows),
    )


def with_event(episode: Episode, events: Iterable[EventRow]) -> Episode:
    """Adds the event that is nearest to the episode's first minute. A warning goes before any other event."""

    def distance(event: EventRow) -> float:
        return max(episode.start - event.unix_ms / 1000, event.unix_ms / 1000 - episode.start - MINUTE, 0)

    near = [one for one in events if distance(one) <= EVENT_SECONDS and not one.kind.startswith(("alert.", "slo."))]
    if not near:
        return episode
    best = min(near, key=lambda one: (-one.severity, distance(one), one.event))
    return replace(episode, event=event_name(best.event), event_text=best.text[:EVENT_CHARACTERS_MAX])


def _episodes(objective: Objective, rows: Sequence[TallyRow]) -> list[Episode]:
    """Some requests are slow at all times. So their quarters count only where they miss the target."""
    found: list[Episode] = []
    for row in rows:
        if row.bad <= (row.total * objective.allowed if objective.unit is Unit.REQUESTS else 0):
            continue
        if found and row.first_bad - found[-1].end < QUARTER:
            found[-1] = replace(found[-1], end=row.last_bad + MINUTE, bad=found[-1].bad + row.bad)
        else:
            found.append(Episode(start=row.first_bad, end=row.last_bad + MINUTE, bad=row.bad))
    return found


def _days(starts: Sequence[int], rows: Sequence[TallyRow]) -> tuple[Day, ...]:
    totals, bads = [0] * len(starts), [0] * len(starts)
    for row in rows if starts else ():
        day = bisect_right(starts, row.start) - 1
        totals[day] += row.total
        bads[day] += row.bad
    return tuple(Day(start=at, total=total, bad=bad) for at, total, bad in zip(starts, totals, bads, strict=True))

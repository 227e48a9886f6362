"""Explains what consumed an error budget, when that happened, and which cluster event occurred at that time.

All times are Unix seconds.
"""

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
"""How close a cluster event must be to the first minute of an `Episode` to be shown with that episode."""
EVENT_CHARACTERS_MAX = 160
OTHER = "other"


@frozen
class Consumer:
    name: str
    bad: int


@frozen
class Episode:
    """A time range in which the service was worse than the objective allows."""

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
    """Lists what consumed a budget, largest first. A bad second with several causes counts for each of them."""

    standing: BudgetStatus
    nodes: tuple[Consumer, ...] = ()
    buckets: tuple[Consumer, ...] = ()
    codes: tuple[Consumer, ...] = ()
    episodes: tuple[Episode, ...] = ()
    days: tuple[Day, ...] = ()

    def share(self, bad: int) -> float:
        """Returns `bad` as a fraction of all bad events in the period."""
        return min(1.0, bad / max(1, self.standing.counts.bad))


def explain_budget(standing: BudgetStatus, found: TallyRowsAnswer, period: Period, now: int) -> Explanation:
    """Breaks down a budget's consumption by node, bucket, error code, episode and day.

    The episodes are not yet linked to cluster events. `with_event` does that.
    """
    bad = sum(row.bad for row in found.rows)

    def list_consumers(dimension: Dimension) -> tuple[Consumer, ...]:
        named = [Consumer(name=cause.name, bad=cause.bad) for cause in found.causes if cause.dimension is dimension]
        # A bad second need not concern any bucket or node, so the remainder is not attributed.
        rest = 0 if standing.objective.unit is Unit.SECONDS else bad - sum(cause.bad for cause in named)
        return (*named, Consumer(name=OTHER, bad=rest)) if named and rest > 0 else tuple(named)

    episodes = sorted(
        _find_episodes(standing.objective, found.rows), key=lambda episode: (-episode.bad, -episode.start)
    )
    return Explanation(
        standing=standing,
        nodes=list_consumers(Dimension.NODE),
        buckets=list_consumers(Dimension.BUCKET),
        codes=list_consumers(Dimension.CODE),
        episodes=tuple(episodes[:EPISODES_MAX]),
        days=_sum_by_day([start for start in period.day_starts() if start <= now], found.rows),
    )


def with_event(episode: Episode, events: Iterable[EventRow]) -> Episode:
    """Links the event nearest to the episode's first minute. Warnings take precedence over other events."""

    def distance(event: EventRow) -> float:
        return max(episode.start - event.unix_ms / 1000, event.unix_ms / 1000 - episode.start - MINUTE, 0)

    near = [row for row in events if distance(row) <= EVENT_SECONDS and not row.kind.startswith(("alert.", "slo."))]
    if not near:
        return episode
    best = min(near, key=lambda row: (-row.severity, distance(row), row.event))
    return replace(episode, event=event_name(best.event), event_text=best.text[:EVENT_CHARACTERS_MAX])


def _find_episodes(objective: Objective, rows: Sequence[TallyRow]) -> list[Episode]:
    """Merges bad quarter hours into episodes.

    Some requests are always slow, so for requests a quarter hour is bad only if it misses the target.
    """
    episodes: list[Episode] = []
    for row in rows:
        if row.bad <= (row.total * objective.error_budget if objective.unit is Unit.REQUESTS else 0):
            continue
        if episodes and row.first_bad - episodes[-1].end < QUARTER:
            episodes[-1] = replace(episodes[-1], end=row.last_bad + MINUTE, bad=episodes[-1].bad + row.bad)
        else:
            episodes.append(Episode(start=row.first_bad, end=row.last_bad + MINUTE, bad=row.bad))
    return episodes


def _sum_by_day(starts: Sequence[int], rows: Sequence[TallyRow]) -> tuple[Day, ...]:
    totals, bads = [0] * len(starts), [0] * len(starts)
    for row in rows if starts else ():
        day = bisect_right(starts, row.start) - 1
        totals[day] += row.total
        bads[day] += row.bad
    return tuple(Day(start=start, total=total, bad=bad) for start, total, bad in zip(starts, totals, bads, strict=True))

"""Judges whether an upgrade or a drill spends error budget faster than anybody would allow.

The rate is that of the alert for a fast burn. What the cluster did before that work is not held against it.
"""

from __future__ import annotations

from collections.abc import Iterable

from dwd.base.frozen import frozen
from dwd.base.slo.objectives import Indicator, Objective
from dwd.features.slo.core.budgets import PAIRS, WINDOWS
from dwd.meta.core.control.slo_counters.commands import MINUTE, TallySpan, TallySum

FAST = PAIRS["fast"]
BAD_MIN = 10
"""Fewer bad requests than this are chance."""
WORSE = 2.0
BEFORE_MIN = 100
"""So many earlier requests tell how fast a cluster is."""


@frozen
class Burn:
    """What was counted for an objective of requests, over the two spans of `spans_of`."""

    objective: Objective
    before: TallySum
    since: TallySum


def spans_of(since: int, now: int, skipped: int = 0) -> tuple[TallySpan, TallySpan]:
    """Returns the hour before the minute `since`, and the last minutes after it. Times are Unix seconds.

    The first `skipped` seconds from `since` on are in neither span.
    """
    recent = max(since + skipped, (now - WINDOWS[FAST.short]) // MINUTE * MINUTE)
    before = TallySpan(width=MINUTE, start=since - WINDOWS[FAST.long], end=since)
    return before, TallySpan(width=MINUTE, start=recent, end=max(now, recent) + MINUTE)


def breach(burns: Iterable[Burn]) -> str:
    """Returns why the work must not go on, or nothing."""
    for one in burns:
        objective, before, since = one.objective, one.before, one.since
        if since.bad < BAD_MIN or (objective.indicator is Indicator.LATENCY and before.total < BEFORE_MIN):
            continue
        share = since.bad / since.total
        if share > max(FAST.rate * objective.allowed, WORSE * before.bad / max(1, before.total)):
            return (
                f"objective {objective.name} is burning its error budget: {since.bad:,} of {since.total:,} "
                "requests missed it"
            )
    return ""

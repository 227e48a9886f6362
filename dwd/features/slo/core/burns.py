"""Decides whether an upgrade or a failure drill consumes error budget so fast that it must stop.

The upgrade or drill must stop if the error rate exceeds both of these limits:
* the threshold of the fast-burn alert;
* the error rate from before it began, multiplied by the constant `WORSE`.
"""

from collections.abc import Iterable

from dwd.base.frozen import frozen
from dwd.base.slo.objectives import Indicator, Objective
from dwd.features.slo.core.budgets import PAIRS, WINDOWS
from dwd.meta.core.control.slo_counters.commands import MINUTE, TallySpan, TallySum

FAST = PAIRS["fast"]
BAD_MIN = 10
"""Fewer bad requests than this are treated as noise."""
WORSE = 2.0
BEFORE_MIN = 100
"""The number of earlier requests needed for a latency baseline."""


@frozen
class Burn:
    """The request counts of one objective, before an upgrade or drill began and since then."""

    objective: Objective
    before: TallySum
    since: TallySum


def spans_before_and_after(since: int, now: int, skipped: int = 0) -> tuple[TallySpan, TallySpan]:
    """Returns two time spans to compare: the hour before `since`, and the most recent minutes after `since`.

    Times are Unix seconds, and `since` is the start of a minute. The first `skipped` seconds after `since` are in
    neither span.
    """
    recent = max(since + skipped, (now - WINDOWS[FAST.short]) // MINUTE * MINUTE)
    before = TallySpan(width=MINUTE, start=since - WINDOWS[FAST.long], end=since)
    return before, TallySpan(width=MINUTE, start=recent, end=max(now, recent) + MINUTE)


def describe_breach(burns: Iterable[Burn]) -> str:
    """Returns the reason to stop the upgrade or drill, or "" if there is none."""
    for burn in burns:
        objective, before, since = burn.objective, burn.before, burn.since
        if since.bad < BAD_MIN or (objective.indicator is Indicator.LATENCY and before.total < BEFORE_MIN):
            continue
        share = since.bad / since.total
        if share > max(FAST.rate * objective.error_budget, WORSE * before.bad / max(1, before.total)):
            return (
                f"objective {objective.name} is burning its error budget: {since.bad:,} of {since.total:,} "
                "requests missed it"
            )
    return ""

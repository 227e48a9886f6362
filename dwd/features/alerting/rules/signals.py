"""Builds the signals that alert rules evaluate, and defines those that several rules share.

A signal is a metric query together with its unit.
"""

from dwd.base.units import DAY_SECONDS, HOUR_SECONDS, MINUTE_SECONDS
from dwd.features.alerting.core.conditions.signal import MEMBER, Signal, Unit
from dwd.runtime.observability.query import NODE, Combine, Match, Matcher, Query, Read

MINUTE, HOUR, DAY = MINUTE_SECONDS, HOUR_SECONDS, DAY_SECONDS
WEEK = 7 * DAY


def build_gauge_signal(
    metric: str,
    *by: str,
    unit: Unit = Unit.COUNT,
    combine: Combine = Combine.MAX,
    of_leader: bool = False,
    **where: str,
) -> Signal:
    """Returns a signal for a gauge's current value."""
    query = Query(metric=metric, by=by, combine=combine, where=_make_matchers(where))
    return Signal(query=query, unit=unit, of_leader=of_leader)


def flag(metric: str, *by: str, combine: Combine = Combine.MAX, of_leader: bool = False, **where: str) -> Signal:
    """Returns the signal of a gauge that is 1 or 0."""
    query = Query(metric=metric, by=by, combine=combine, where=_make_matchers(where))
    return Signal(query=query, unit=Unit.FLAG, of_leader=of_leader)


def increase(metric: str, *by: str, seconds: int, combine: Combine = Combine.SUM, **where: str) -> Signal:
    """Returns a signal for a counter's increase over the last `seconds`."""
    query = Query(
        metric=metric, read=Read.INCREASE, window_seconds=seconds, by=by, combine=combine, where=_make_matchers(where)
    )
    return Signal(query=query)


def _make_matchers(where: dict[str, str]) -> tuple[Matcher, ...]:
    """Returns a matcher for each label. A value that contains "|" matches any of its alternatives."""
    return tuple(Matcher(name, value, Match.PATTERN if "|" in value else Match.EQUAL) for name, value in where.items())


UPTIME = build_gauge_signal("dwd.process.uptime", NODE, unit=Unit.SECONDS)
STARTS = increase("dwd.process.starts", NODE, seconds=15 * MINUTE)
LEADERLESS = build_gauge_signal("dwd.raft.leaderless", NODE)
"""The number of leaderless Raft groups on each node.

Every node that reports its state has this series, so its absence shows that a node's metrics are missing.
"""
MEMBER_DOWN = flag("dwd.cluster.member.down", MEMBER, of_leader=True)

"""Maintains the cluster's log of outages, which are the times in which no node served.

Every outage is a gap in the history of every node. So only the leader of the control group extends the log, by adding
its own gaps. Any node that served during such a gap then removes that time. A gap counts only after the other nodes
have had CONFIRM_SECONDS to do so, and a node that returns later can still shorten it.

All times are Unix seconds. The log is stored, so its types may only gain fields, and those need defaults.
"""

from collections.abc import Iterable, Sequence
from dataclasses import replace

from dwd.base.frozen import frozen
from dwd.base.units import format_duration
from dwd.features.slo.core.spans import Span, subtract
from dwd.features.slo.core.uptime import JUMP_SECONDS, SAMPLE_SECONDS, Uptime
from dwd.meta.core.control.slo_counters.commands import QUARTER
from dwd.meta.core.control.slo_counters.table import QUARTERS_MAX

CONFIRM_SECONDS = 10
OUTAGES_MAX = 500
UNKNOWN_MAX = 50
KEPT_SECONDS = QUARTERS_MAX * QUARTER


@frozen
class Outage:
    start: int
    end: int
    counts_from: int = 0
    """Until this time, the other nodes may not have compared the outage with their histories."""
    is_final: bool = False
    """Whether histories can no longer shorten it, for example because the clock has passed its time twice."""


@frozen
class UnknownTime:
    """A time for which downtime cannot be told. After the clock went back, it has no length."""

    start: int
    end: int
    why: str


@frozen
class OutageLog:
    """The outages between `since` and `until`."""

    since: int
    until: int
    outages: tuple[Outage, ...] = ()
    unknown: tuple[UnknownTime, ...] = ()
    is_paused: bool = False
    """Set by releases 1.4 and 1.5 after a rollback to 1.3, whose nodes keep no history."""
    latest: int = 0
    """The highest value that `until` had before the clock went back."""


def remove_served_time(log: OutageLog, served: Sequence[Span]) -> OutageLog:
    """Returns the log without the time in which a node served."""
    outages = (
        replace(outage, start=start, end=end)
        for outage in log.outages
        for start, end in subtract((outage.start, outage.end), () if outage.is_final else served)
        if end - start > SAMPLE_SECONDS or (start, end) == (outage.start, outage.end)
    )
    return replace(log, outages=tuple(outages))


def extend_log(log: OutageLog, uptime: Uptime, *, is_alone: bool) -> OutageLog:
    """Returns the log up to the leader's last sample. `is_alone` says that the cluster has no other node."""
    now = uptime.last.unix_seconds
    if log.is_paused:
        pause = UnknownTime(start=log.until, end=max(log.until, now), why="the cluster was rolled back")
        return replace(log, until=now, unknown=(*log.unknown, pause)[-UNKNOWN_MAX:], is_paused=False)
    if now < log.until - JUMP_SECONDS:
        return _rewind(log, now)
    gaps = (
        Outage(start=start, end=end, counts_from=0 if is_alone else now + CONFIRM_SECONDS)
        for start, end in subtract((log.until, now), uptime.covered)
        if end - start > SAMPLE_SECONDS
    )
    skipped = (
        UnknownTime(
            start=max(jump.before, log.until, min(jump.after, log.latest)),
            end=jump.after,
            why=f"the clock jumped forward by {format_duration(jump.after - jump.before)}",
        )
        for jump in uptime.jumps
        if max(jump.before, log.until) < jump.after <= now
    )
    return replace(
        log,
        until=max(now, log.until),
        outages=_limit_outages([*_join_confirmed(log.outages, now), *gaps], now),
        unknown=(*log.unknown, *skipped)[-UNKNOWN_MAX:],
    )


def _rewind(log: OutageLog, now: int) -> OutageLog:
    """Continues the log after the clock went back.

    An outage that now seems to be going on was timed by the fast clock, so it is cut. All others keep their length.
    """
    step = log.until - now
    outages = (
        replace(outage, end=min(outage.end, now) if outage.start < now else outage.end, counts_from=0, is_final=True)
        for outage in log.outages
    )
    remark = UnknownTime(start=now, end=now, why=f"the clock went back by {format_duration(step)}")
    unknown = (replace(entry, end=min(entry.end, now)) for entry in log.unknown if entry.start <= now)
    return replace(
        log,
        since=min(log.since, now),
        until=now,
        outages=tuple(outages),
        unknown=(*unknown, remark)[-UNKNOWN_MAX:],
        latest=max(log.latest, log.until),
    )


def _join_confirmed(outages: Iterable[Outage], now: int) -> list[Outage]:
    """Joins the parts of an outage that was recorded while it went on."""
    joined: list[Outage] = []
    for outage in outages:
        last = joined[-1] if joined else None
        if last and last.end == outage.start and last.is_final == outage.is_final and outage.counts_from <= now:
            joined[-1] = replace(last, end=outage.end)
        else:
            joined.append(outage)
    return joined


def _limit_outages(outages: list[Outage], now: int) -> tuple[Outage, ...]:
    """Drops outages that no report needs any more. If too many remain, joins those that are closest together."""
    if len(outages) <= OUTAGES_MAX:
        return tuple(outages)
    kept = sorted((outage for outage in outages if outage.end > now - KEPT_SECONDS), key=lambda outage: outage.start)
    while len(kept) > OUTAGES_MAX:
        index = min(range(len(kept) - 1), key=lambda index: kept[index + 1].start - kept[index].end)
        first, second = kept[index : index + 2]
        kept[index : index + 2] = [replace(first, end=max(first.end, second.end), is_final=True)]
    return tuple(kept)

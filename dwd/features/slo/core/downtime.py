"""Sums the outages of one period, apart from declared maintenance, and describes them. Times are Unix seconds."""

from collections.abc import Iterable, Iterator

from dwd.base.frozen import frozen
from dwd.base.units import counted, format_duration
from dwd.features.slo.core.outages import OutageLog, UnknownTime
from dwd.features.slo.core.periods import Exclusion, Period
from dwd.features.slo.core.spans import Span, clip, count_seconds, subtract, unite
from dwd.meta.core.control.slo_counters.commands import MINUTE, QUARTER, TallySpan

START_SECONDS = 2 * MINUTE
"""A new cluster counts its first events at most this long before its log of outages begins."""
UNKNOWN_SHOWN_MAX = 3
NOT_MEASURED_YET = "it was not measured yet"


@frozen
class Downtime:
    """The time in one period in which no node served."""

    outages: tuple[Span, ...] = ()
    """The outages that consume the error budget."""
    excluded_seconds: int = 0
    """The downtime during declared maintenance."""
    measured_seconds: int = 0
    unknown: tuple[UnknownTime, ...] = ()
    is_incomplete: bool = False
    """Whether an outage awaits confirmation, or the period has ended and the log has not reached its end."""

    @property
    def seconds(self) -> int:
        return count_seconds(self.outages)

    @property
    def unknown_seconds(self) -> int:
        return count_seconds(unite((entry.start, entry.end) for entry in self.unknown))

    @property
    def doubtful_seconds(self) -> int:
        """The unknown time since downtime was first measured. It may have been an outage, such as a paused machine."""
        return count_seconds(unite((entry.start, entry.end) for entry in self.unknown if entry.why != NOT_MEASURED_YET))

    @property
    def uptime(self) -> float | None:
        """The fraction of the measured time that was not downtime."""
        return max(0.0, 1 - self.seconds / self.measured_seconds) if self.measured_seconds else None

    def list_quarters(self) -> tuple[TallySpan, ...]:
        """Returns the runs of quarter hours that contain outages."""
        runs = unite((start // QUARTER * QUARTER, -(-end // QUARTER) * QUARTER) for start, end in self.outages)
        return tuple(TallySpan(width=QUARTER, start=start, end=end) for start, end in runs)


def sum_downtime(
    log: OutageLog, maintenance: Iterable[Exclusion], period: Period, now: int, *, counted_since: int
) -> Downtime | None:
    """Returns the period's downtime, or None if the period ended before the log began.

    `counted_since` is the time of the objective's first count, or 0.
    """
    if period.end <= log.since:
        return None
    windows = [(window.start, window.end) for window in maintenance]
    inside = [outage for outage in log.outages if outage.start < period.end and period.start < outage.end]
    confirmed = [outage for outage in inside if outage.counts_from <= max(now, log.until)]
    spans = clip(((outage.start, outage.end) for outage in confirmed), period.start, period.end)
    outages = tuple(part for span in spans for part in subtract(span, windows))
    end = min(now, period.end)
    unknown = tuple(
        UnknownTime(start=max(entry.start, period.start), end=min(entry.end, period.end), why=entry.why)
        for entry in _iter_unknown(log, counted_since, now)
        if entry.start < period.end and period.start <= entry.end
    )
    known = subtract((max(period.start, log.since), end), ((entry.start, entry.end) for entry in unknown))
    is_behind = log.until < period.end <= now and not log.is_paused
    return Downtime(
        outages=outages,
        excluded_seconds=count_seconds(spans) - count_seconds(outages),
        measured_seconds=count_seconds(unite((*known, *spans))),
        unknown=unknown,
        is_incomplete=is_behind or len(confirmed) < len(inside),
    )


def describe_downtime(downtime: Downtime, period: Period) -> Iterator[str]:
    """Yields sentences about the downtime, and about the times for which it is not known."""
    if downtime.outages:
        outages = counted(len(unite(downtime.outages)), "outage")
        yield f"No node served for {format_duration(downtime.seconds)}, in {outages}. This counts against availability."
    if downtime.excluded_seconds:
        yield f"Downtime of {format_duration(downtime.excluded_seconds)} during maintenance is excluded."
    if downtime.is_incomplete:
        yield "The latest downtime is not included yet, because the nodes have not confirmed it."
    for entry in downtime.unknown[-UNKNOWN_SHOWN_MAX:]:
        start, end = (f"{period.local_time(time):%Y-%m-%d %H:%M}" for time in (entry.start, entry.end))
        when = f"around {start}" if start == end else f"from {start} to {end}"
        yield f"Downtime is uncertain {when}, because {entry.why}."


def _iter_unknown(log: OutageLog, counted_since: int, now: int) -> Iterator[UnknownTime]:
    if 0 < counted_since < log.since - START_SECONDS:
        yield UnknownTime(start=counted_since, end=log.since, why=NOT_MEASURED_YET)
    yield from log.unknown
    if log.is_paused:
        yield UnknownTime(start=log.until, end=max(now, log.until), why="the cluster was rolled back")

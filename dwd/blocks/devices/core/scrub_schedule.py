"""Computes when a device is scrubbed and how fast, from times that the caller passes in.

A pass is one scrub of the whole device, and is spread over the scrub period. Its rate is the remaining bytes divided by
the remaining time. A device that was offline therefore catches up at an even rate, and a nearly empty device is read
very slowly.

Reading wears a hard disk, and makers rate theirs for 180 to 550 TB a year. A default period is therefore stretched to
keep a rotating disk within a yearly budget. Such a disk is also read at a minimum rate, so that it rests between
passes.
"""

from dataclasses import replace

from dwd.base.daily_window import ALWAYS, DailyWindow
from dwd.base.frozen import frozen
from dwd.base.ids import NodeId
from dwd.base.policy import Tier
from dwd.base.settings.declaration import Level, Setting, Stored, Values
from dwd.base.settings.keys import Scope
from dwd.base.settings.kinds import OrWord, Real, Size, TimeOfDay
from dwd.base.units import DAY_SECONDS, MIB, TIB

PERIOD_DAYS = Setting(
    name="scrub.period",
    kind=Real(least=0.01, most=365.0, unit="days"),
    default=7.0,
    tiers={Tier.HIGH_STAKES: 1.0, Tier.HYPERSCALE: 3.0},
    per=Level.NODE,
    affects=(
        "Every fragment is read and verified once in this many days. Running passes adjust their rate immediately. "
        "Unless it is set, `scrub.yearly_budget` can lengthen it for a rotating disk."
    ),
)


def _is_period_set(values: Values) -> bool:
    return bool(PERIOD_DAYS.resolve(values.stored, values.scope).key)


YEARLY_BUDGET = Setting(
    name="scrub.yearly_budget",
    kind=OrWord(Size(least=TIB, most=10_000 * TIB), "unlimited"),
    default=160 * TIB,
    per=Level.NODE,
    affects=(
        "The most that scheduled scrubs read from one rotating disk in a year. The default period is lengthened to "
        "fit, up to a year. It does not apply where `scrub.period` is set."
    ),
    ineffective=lambda values: "scrub.period is set, and holds whatever it costs" if _is_period_set(values) else "",
)
WINDOW = Setting(
    name="scrub.window",
    kind=OrWord(TimeOfDay(), "always"),
    default=None,
    per=Level.NODE,
    affects="Scheduled scrubs read only during this time of day, and faster to make up for it. It applies immediately.",
)
YEAR_DAYS = 365
ROTATING_RATE_MIN = 32 * MIB
"""The least bytes per second at which a scheduled pass reads a rotating disk: about a sixth of the disk's speed."""
HURRY_MAX = 20.0
"""The largest factor by which a late scrub exceeds its usual rate. Finishing late is better than an I/O burst."""


@frozen
class ScrubLimits:
    """A node's limits on scheduled passes. `yearly_bytes` is the budget of each rotating disk, if one applies."""

    yearly_bytes: int | None = None
    window: DailyWindow = ALWAYS


@frozen
class Schedule:
    """How one device is scrubbed now. `rate` is the bytes per second of a running pass while the window is open."""

    period_days: float
    is_rotating: bool = False
    window: DailyWindow = ALWAYS
    rate: float = 0.0


@frozen
class Pass:
    """One scrub of a whole device. Times are Unix milliseconds, or 0 if not reached yet.

    The scrub resumes at `offset` in the data file numbered `segment`. `found` counts bad fragments. `order` names the
    job that requested the pass, and is empty for a scheduled pass.
    """

    number: int = 0
    began_ms: int = 0
    ended_ms: int = 0
    segment: int = 0
    offset: int = 0
    done_bytes: int = 0
    total_bytes: int = 0
    fragments: int = 0
    found: int = 0
    order: str = ""
    full_speed: bool = False

    @property
    def running(self) -> bool:
        return self.began_ms > 0 and self.ended_ms == 0


@frozen
class ScrubState:
    """A device's scrub progress. `current` is the running or latest pass, and `last` is the latest finished one."""

    current: Pass = Pass()
    last: Pass = Pass()
    schedule: Schedule | None = None
    """The schedule that the worker last computed. It is not saved."""

    def begin(self, now_ms: int, total_bytes: int, *, order: str = "", full_speed: bool = False) -> ScrubState:
        fresh = Pass(
            number=self.current.number + 1, began_ms=now_ms, total_bytes=total_bytes, order=order, full_speed=full_speed
        )
        return replace(self, current=fresh)

    def end(self, now_ms: int) -> ScrubState:
        ended = replace(self.current, ended_ms=now_ms)
        return replace(self, current=ended, last=ended)

    def is_due(self, now_ms: int, period_days: float, *, holds: bool) -> bool:
        """Returns whether a scrub pass should start. `holds` says whether the device has any data.

        A pass is due one period after the previous pass started. It is due immediately if the device was empty during
        the previous pass, or if the clock was set back. An empty device is never due.
        """
        if self.current.running or not holds:
            return False
        if self.current.total_bytes == 0 or self.current.began_ms > now_ms + DAY_SECONDS * 1000:
            return True
        return now_ms >= self.current.began_ms + int(period_days * DAY_SECONDS * 1000)


def resolve_limits(stored: Stored, node: NodeId) -> ScrubLimits:
    values = Values(stored, Scope(node=node))
    budget = None if _is_period_set(values) else values[YEARLY_BUDGET]
    return ScrubLimits(yearly_bytes=budget, window=values[WINDOW] or ALWAYS)


def plan_schedule(current: Pass, now_ms: int, days: float, limits: ScrubLimits, *, is_rotating: bool) -> Schedule:
    """Returns the schedule of a device whose running or latest pass is `current`, under the node's period of `days`.

    The budget counts the bytes of that pass, so the next one waits until they have been paid for.
    """
    if is_rotating and limits.yearly_bytes is not None:
        days = max(days, YEAR_DAYS * min(1.0, current.total_bytes / limits.yearly_bytes))
    rate = compute_scrub_rate(current, now_ms, days) / limits.window.share
    rate = max(rate, ROTATING_RATE_MIN) if is_rotating else rate
    return Schedule(period_days=days, is_rotating=is_rotating, window=limits.window, rate=rate)


def compute_scrub_rate(current: Pass, now_ms: int, days: float) -> float:
    """Returns the bytes per second needed to finish the pass within its period of `days`.

    The usual rate spreads the whole pass evenly over the period. The result is between that rate and HURRY_MAX times
    that rate.
    """
    period = days * DAY_SECONDS
    usual = max(1, current.total_bytes) / period
    left = period - (now_ms - current.began_ms) / 1000
    if left <= 0:
        return HURRY_MAX * usual
    return min(HURRY_MAX * usual, max(usual, (current.total_bytes - current.done_bytes) / left))

"""Tracks when one node served, from periodic samples of its readiness.

Each sample reads two clocks. The cluster's time dates the sample. The machine's time since boot measures how much time
really passed, also across a restart of the daemon. If the two disagree, the clock was set, and that is no downtime.

Hazard: only the wall clock spans a reboot, so a clock that is wrong after one gives an outage the wrong length.
"""

from dataclasses import replace

from dwd.base.frozen import frozen
from dwd.features.slo.core.spans import Span, clip, unite

SAMPLE_SECONDS = 2
FROZEN_SECONDS = 7
"""A node did not serve between two samples that are further apart than this."""
JUMP_SECONDS = 5
"""The clock has jumped if it differs by more than this from the time that passed."""
CLOCK_SETTING_SECONDS = 600
"""A clock that jumps forward this soon after a boot is catching up with the time for which the machine was off."""
SPANS_MAX = 256
JUMPS_MAX = 16


@frozen
class Moment:
    unix_seconds: int
    boot: str
    """The ID of the machine's boot."""
    boot_seconds: float


@frozen
class ClockJump:
    before: int
    after: int


@frozen
class Uptime:
    """A node's recent history. It is stored, so it may only gain fields, and those need defaults."""

    last: Moment
    """The latest sample."""
    is_serving: bool = False
    covered: tuple[Span, ...] = ()
    """The time in which the node served, and the time that its clock skipped."""
    jumps: tuple[ClockJump, ...] = ()
    rebooted_after: int = 0
    """The time of the last sample before the machine's current boot, or 0."""

    @property
    def served(self) -> tuple[Span, ...]:
        """The time in which the node served since its clock last jumped. Earlier times may have the wrong date."""
        return clip(self.covered, self.jumps[-1].after if self.jumps else 0, self.last.unix_seconds)


def add_sample(old: Uptime, now: Moment, *, is_serving: bool) -> Uptime:
    """Returns the history with one more sample. The time since the previous sample has that sample's state."""
    start, end = old.last.unix_seconds, now.unix_seconds
    elapsed = now.boot_seconds - old.last.boot_seconds
    covered, jumps, rebooted_after = list(old.covered), old.jumps, old.rebooted_after
    if now.boot != old.last.boot or elapsed < 0:
        elapsed, rebooted_after = max(0, end - start), start
    expected = start + round(elapsed)
    has_jumped = abs(end - expected) > JUMP_SECONDS
    if old.is_serving:
        covered.append((start, start + SAMPLE_SECONDS if elapsed > FROZEN_SECONDS else expected if has_jumped else end))
    if has_jumped:
        jumps = (*jumps, ClockJump(before=expected, after=end))[-JUMPS_MAX:]
        was_off = rebooted_after and now.boot_seconds < CLOCK_SETTING_SECONDS
        covered.append((expected, rebooted_after if was_off else end))
    return replace(
        old,
        last=now,
        is_serving=is_serving,
        covered=clip(unite(covered), 0, end)[-SPANS_MAX:],
        jumps=jumps,
        rebooted_after=rebooted_after,
    )

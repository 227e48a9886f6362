"""Throttles background work: to a fixed rate, by pauses proportional to the work done, or by its effect on clients.

All three only compute delays. The caller does the waiting.
"""

import math
from collections import deque
from itertools import compress
from statistics import median

from dwd.base.clock import Clock
from dwd.base.errors import InvariantViolation

PACE_FULL = 0.0
"""The pace (seconds of pause per second of work) that disables pauses."""
PACE_DEFAULT = 2.0
"""The default pace: two seconds of pause per second of work. Background work then uses at most a third of a core."""
PACE_MAX = 1_000.0
PAUSE_SECONDS_MAX = 30.0
"""The longest single pause that a `Pacer` returns, however long the work took."""
PACER_WEIGHT = 0.2
"""Share of the newest measurement in the pacer's average."""
WAIT_SECONDS_MIN = 1e-6
"""The shortest wait for tokens. A rounding error could otherwise ask for a wait that does not advance the clock."""

LOOK_SECONDS = 0.25
"""How often an adaptive rate is adjusted."""
WINDOW_SECONDS = 5.0
"""How long clients count as active after a request, and background work after a piece of work."""
SLOWER_FACTOR = 2.0
"""The factor by which background work may increase the clients' p99 latency."""
SLOW_SHARE_MAX = 0.01
"""The share of requests that may exceed the latency limit."""
SLOW_SAMPLES_MIN = 2
"""The fewest slow requests that reduce the rate. A single one may be chance."""
COUNT_SECONDS = 10.0
"""How long slow requests are counted before the count starts again."""
SAMPLES_MAX = 512
SAMPLES_MIN = 8
"""The fewest samples that may lower a baseline."""
GROWTH = 0.015
"""The relative increase of the rate in each LOOK_SECONDS."""
SHRINK = 0.7
SETTLE_SECONDS = 0.5
"""How long a piece of work may affect clients after it was admitted."""
PAUSE_PERIOD_SECONDS = 30
"""A pause begins only at a multiple of this in Unix time."""
CALM_LOOKS = 12
"""The length of a pause, in intervals of LOOK_SECONDS."""
PAUSE_SECONDS = CALM_LOOKS * LOOK_SECONDS
ROUTINE_PAUSE_PERIODS = 4
"""While no client is slow, the work pauses in one of this many periods, to notice a baseline that has fallen."""
CALM_WEIGHT = 0.5
"""The weight of a new measurement that lowers a baseline. A higher measurement replaces the baseline."""


class TokenBucket:
    """Admits `rate` units per second on average and `burst` at once.

    A request larger than `burst` is admitted when the bucket is full, and makes the balance negative. Later requests
    wait for it to refill. Large requests thus respect the average rate and never starve.
    """

    def __init__(self, clock: Clock, *, rate: float, burst: float) -> None:
        if rate <= 0 or burst <= 0:
            raise InvariantViolation("a token bucket's rate and burst must be positive", rate=rate, burst=burst)
        self._clock = clock
        self._rate = rate
        self._burst = burst
        self._level = burst
        self._filled_at = clock.monotonic()

    def take(self, units: float) -> float:
        """Tries to consume `units` tokens. Returns 0.0 on success, or else the seconds to wait before retrying."""
        self._refill()
        needed = min(units, self._burst)
        if self._level < needed:
            return max((needed - self._level) / self._rate, WAIT_SECONDS_MIN)
        self._level -= units
        return 0.0

    def set_rate(self, *, rate: float, burst: float) -> None:
        """Changes the limits. Accumulated tokens are kept, up to the new burst."""
        if rate <= 0 or burst <= 0:
            raise InvariantViolation("a token bucket's rate and burst must be positive", rate=rate, burst=burst)
        self._refill()
        self._rate = rate
        self._burst = burst
        self._level = min(self._level, burst)

    def _refill(self) -> None:
        now = self._clock.monotonic()
        self._level = min(self._burst, self._level + (now - self._filled_at) * self._rate)
        self._filled_at = now


class Pacer:
    """Computes pauses of `pace` times the average duration of a unit of work.

    When the machine is busy each piece of work takes longer, so the pauses grow by themselves and foreground requests
    get the machine. Source: the idea of Garage's tranquilizer.
    """

    def __init__(self, pace: float = PACE_DEFAULT) -> None:
        self._pace = 0.0
        self._average: float | None = None
        self.set_pace(pace)

    @property
    def pace(self) -> float:
        return self._pace

    def set_pace(self, pace: float) -> None:
        """Sets the seconds of pause per second of work. 0 disables pauses."""
        if not PACE_FULL <= pace <= PACE_MAX:
            raise InvariantViolation("pace is out of range", pace=pace)
        self._pace = pace

    def compute_pause(self, work_seconds: float) -> float:
        """Records work that took `work_seconds`, and returns the seconds to pause."""
        worked = max(work_seconds, 0.0)
        before = self._average if self._average is not None else worked
        self._average = before + PACER_WEIGHT * (worked - before)
        return min(self._average * self._pace, PAUSE_SECONDS_MAX)


class LatencySignal:
    """Tracks the latency of one kind of client request, with and without background work.

    Kinds with different latencies, such as cached reads and synced writes, need a signal each. A latency below
    `acceptable_seconds` is never too slow. `delay_seconds` is how long the measured value takes to show a change.

    `piece_seconds` is how long one piece of work takes where requests are that slow anyway, as on a hard disk. A
    request may wait for one piece, because a lower rate would not shorten that wait.
    """

    def __init__(
        self, pacer: AdaptivePacer, *, acceptable_seconds: float, delay_seconds: float, piece_seconds: float = 0.0
    ) -> None:
        self._piece_seconds = piece_seconds
        self._pacer, self._acceptable_seconds, self._delay_seconds = pacer, acceptable_seconds, delay_seconds
        self.baseline_seconds: float | None = None
        """The p99 latency without background work, once it is known."""
        self.limit_seconds = acceptable_seconds
        self._undisturbed: deque[float] = deque(maxlen=SAMPLES_MAX)
        self._blamed: deque[float] = deque(maxlen=SAMPLES_MAX)
        """The slow samples that have reduced the rate since the last pause."""
        self._slow: deque[float] = deque(maxlen=SAMPLES_MAX)
        self._count, self._counting_since = 0, -math.inf
        self._disturbed_count = self._disturbed_slow_count = 0
        """The requests beside background work since the last pause, and the slow ones among them."""

    def record(self, seconds: float) -> None:
        """Records the latency of a request that has just ended."""
        pacer = self._pacer
        pacer.client_seen_at = now = pacer.clock.monotonic()
        began = now - seconds - self._delay_seconds
        if began - pacer.worked_at >= SETTLE_SECONDS:
            self._undisturbed.append(seconds)
            self._count += 1
        elif began >= pacer.slowed_at:  # an earlier request says nothing about the present rate
            self._count += 1
            self._disturbed_count += 1
            if seconds > self.limit_seconds:
                self._disturbed_slow_count += 1
                self._slow.append(seconds)

    def count_slow_requests(self, now: float) -> int:
        """Returns the number of recent requests above the limit, or 0 if their share is tolerable."""
        slow = len(self._slow) if len(self._slow) > SLOW_SHARE_MAX * self._count else 0
        if slow < SLOW_SAMPLES_MIN and now - self._counting_since >= COUNT_SECONDS:
            self.restart_count(now)
        return slow

    def restart_count(self, now: float, *, blame: bool = False) -> None:
        if blame:
            self._blamed.extend(self._slow)
        self._slow.clear()
        self._count, self._counting_since = 0, now

    @property
    def has_slowed_work(self) -> bool:
        return bool(self._blamed)

    @property
    def has_raised_limit(self) -> bool:
        return self.limit_seconds > self._acceptable_seconds

    @property
    def is_pause_conclusive(self) -> bool:
        """Whether the pause has had so many requests that some would be slow if the work were not the cause."""
        return len(self._undisturbed) * self._disturbed_slow_count >= SLOW_SAMPLES_MIN * self._disturbed_count

    def update_baseline(self) -> bool:
        """Updates the baseline from the samples taken without background work.

        Returns False if the requests that reduced the rate exceed the new limit too. Without such samples, this kind of
        request has stopped, and is no reason to stay slow.
        """
        has_samples = bool(self._undisturbed)
        if has_samples:
            ordered = sorted(self._undisturbed)
            p99, before = ordered[round((1 - SLOW_SHARE_MAX) * (len(ordered) - 1))], self.baseline_seconds or 0.0
            if p99 >= before or len(ordered) >= SAMPLES_MIN:
                self.baseline_seconds = max(p99, before + CALM_WEIGHT * (p99 - before))
                self.limit_seconds = max(self._acceptable_seconds, SLOWER_FACTOR * self.baseline_seconds)
                if self.has_raised_limit:
                    self.limit_seconds = max(self.limit_seconds, self.baseline_seconds + self._piece_seconds)
                self._undisturbed.clear()
        is_unaffected = not (has_samples and self._blamed) or median(self._blamed) <= self.limit_seconds
        self._blamed.clear()
        self._disturbed_count = self._disturbed_slow_count = 0
        return is_unaffected


class AdaptivePacer:
    """Slows background work down only as far as that makes client requests faster.

    The rate falls when a signal's p99 latency exceeds SLOWER_FACTOR times its baseline, and grows otherwise. Without
    clients it is `ceiling`. Slow clients do not prove that the work is the cause, so the work then pauses briefly and
    the baselines are measured again. If clients are just as slow without the work, it resumes at full speed.

    A baseline comes from few samples, and other programs' load outdates it. Until a pause has confirmed that the work
    slows clients, the rate therefore stays above `unconfirmed_share` of what it was. One pause can be calm by chance,
    so that bound falls with each confirmation.

    All pacers pause at the same time of day. Work that needs many devices would otherwise nearly always wait for one of
    them, and each would measure its baseline under the load of the others.

    Rates are in units per second. Feedback never goes below `minimum`. `floor` is the average that a deadline requires,
    whatever clients experience. The caller may change `ceiling` and `floor` at any time.

    Source: the multiplicative decrease is TCP's (Jacobson 1988). The synchronized pause is BBR's ProbeRTT (Cardwell et
    al. 2016).
    """

    def __init__(
        self, clock: Clock, *, minimum: float, ceiling: float, burst: float, unconfirmed_share: float = 0.0
    ) -> None:
        self.clock, self.ceiling, self.floor = clock, ceiling, 0.0
        self.client_seen_at = self.worked_at = self.slowed_at = -math.inf
        self._minimum, self._burst = minimum, burst
        self._signals: list[LatencySignal] = []
        self._tolerated_rate = math.inf
        self._bucket = TokenBucket(clock, rate=ceiling, burst=burst)
        self._looked_at = clock.monotonic()
        self._work: deque[tuple[float, float]] = deque(maxlen=round(WINDOW_SECONDS / LOOK_SECONDS))
        """The time of each recent adjustment, and the total of the work until then."""
        self._units, self._baselines_at = 0.0, self._looked_at
        """The work since the baselines were last updated, and the time of that."""
        self._unreduced_rate: float | None = None
        """The average rate before the first reduction."""
        self._unconfirmed_share, self._confirmations = unconfirmed_share, 0
        self._paused_until: float | None = None
        self._paused_period = -1

    def add_signal(
        self, *, acceptable_seconds: float, delay_seconds: float = 0.0, piece_seconds: float = 0.0
    ) -> LatencySignal:
        """Returns a new signal, in which the caller records the latencies of one kind of request."""
        signal = LatencySignal(
            self, acceptable_seconds=acceptable_seconds, delay_seconds=delay_seconds, piece_seconds=piece_seconds
        )
        self._signals.append(signal)
        return signal

    @property
    def tolerated_rate(self) -> float:
        """The rate that clients tolerate. Work without a deadline should not exceed it."""
        return min(self._tolerated_rate, self.ceiling)

    @property
    def is_giving_way(self) -> bool:
        """Whether the present clients are slow enough to notice the work, and no deadline forbids giving way to them.

        The caller should then keep few requests in progress, so that a client request never waits behind many.
        """
        now = self.clock.monotonic()
        has_slow_clients = any(signal.has_raised_limit or signal.has_slowed_work for signal in self._signals)
        is_wanted = self._tolerated_rate < math.inf or (
            has_slow_clients and now - self.client_seen_at <= WINDOW_SECONDS
        )
        return is_wanted and self.floor < self._tolerated_rate and self._measure_rate(now) >= self.floor

    @property
    def rate(self) -> float:
        """The rate between pauses."""
        return min(max(self._tolerated_rate, self.floor / (1 - PAUSE_SECONDS / PAUSE_PERIOD_SECONDS)), self.ceiling)

    def take(self, units: float) -> float:
        """Tries to admit `units` of work. Returns 0.0 on success, or else the seconds to wait before retrying."""
        self.adjust()
        if self._paused_until is not None:
            return LOOK_SECONDS
        if pause := self._bucket.take(units):
            return min(pause, LOOK_SECONDS)
        self.record_work(units)
        return 0.0

    def record_work(self, units: float) -> None:
        """Records work that begins now. Call it for work that bypasses `take`, so that it spoils no baseline."""
        now = self.clock.monotonic()
        if now - self.worked_at > WINDOW_SECONDS and not any(signal.has_slowed_work for signal in self._signals):
            self._update_baselines(now)  # from the time before this work
        self.worked_at = now
        self._units += units

    def adjust(self) -> None:
        """Adjusts the rate, and begins or ends a pause. It does nothing if it has run within LOOK_SECONDS."""
        now = self.clock.monotonic()
        if (elapsed := now - self._looked_at) < LOOK_SECONDS:
            return
        self._looked_at = now
        if self._paused_until is not None:
            if now < self._paused_until:
                return
            self._paused_until = None
            self._update_baselines(now)
        elif now - self.client_seen_at > WINDOW_SECONDS:
            self._tolerated_rate = math.inf
        else:
            self._follow_signals(now, elapsed)
            self._begin_pause_if_due(now)
        self._work.append((now, self._units))
        self._bucket.set_rate(rate=self.rate, burst=self._burst)

    def _follow_signals(self, now: float, elapsed: float) -> None:
        slow_counts = [signal.count_slow_requests(now) for signal in self._signals]
        if not any(slow_counts) and self._tolerated_rate < self.ceiling:
            self._tolerated_rate *= 1 + GROWTH * min(elapsed, WINDOW_SECONDS) / LOOK_SECONDS
        elif max(slow_counts, default=0) >= SLOW_SAMPLES_MIN:
            # Without a baseline, slow requests only call for a pause that measures one.
            counted = zip(self._signals, slow_counts, strict=True)
            if any(count >= SLOW_SAMPLES_MIN and signal.baseline_seconds is not None for signal, count in counted):
                self._reduce_rate(now)
            self.slowed_at = now
            for signal, count in zip(self._signals, slow_counts, strict=True):
                signal.restart_count(now, blame=count >= SLOW_SAMPLES_MIN)

    def _reduce_rate(self, now: float) -> None:
        if self._unreduced_rate is None:
            self._unreduced_rate = self._units / max(now - self._baselines_at, SETTLE_SECONDS)
        bound = min(self.tolerated_rate, self._unreduced_rate * self._unconfirmed_share ** (1 + self._confirmations))
        # A limit far above the actual rate would take many steps to have an effect.
        self._tolerated_rate = max(self._minimum, bound, SHRINK * min(self.tolerated_rate, self._measure_rate(now)))

    def _measure_rate(self, now: float) -> float:
        """Returns the rate of the recent work, or infinity if there was too little to tell."""
        since, units = next((look for look in self._work if now - look[0] <= WINDOW_SECONDS), (now, self._units))
        return (self._units - units) / (now - since) if self._units > units and now > since else math.inf

    def _begin_pause_if_due(self, now: float) -> None:
        period, offset = divmod(self.clock.unix_ms() / 1000, PAUSE_PERIOD_SECONDS)
        idle = now - self.worked_at  # work that has waited for another pacer's pause has paused here too
        if offset - idle > PAUSE_SECONDS / 2 or period == self._paused_period or idle > PAUSE_PERIOD_SECONDS:
            return
        is_routine = period % ROUTINE_PAUSE_PERIODS == 0 and any(signal.has_raised_limit for signal in self._signals)
        if is_routine or any(signal.has_slowed_work for signal in self._signals):
            self._paused_until, self._paused_period = now + PAUSE_SECONDS - offset, int(period)

    def _update_baselines(self, now: float) -> None:
        has_slowed = any(signal.has_slowed_work for signal in self._signals)
        conclusive = [signal.is_pause_conclusive for signal in self._signals]
        unaffected = [signal.update_baseline() for signal in self._signals]
        self._units, self._baselines_at = 0.0, now
        if all(unaffected):
            self._confirmations, self._unreduced_rate = 0, None
        elif not all(compress(unaffected, conclusive)):
            self._confirmations += 1
        if has_slowed and all(unaffected):
            self._tolerated_rate = math.inf
        for signal in self._signals:
            signal.restart_count(now)
        self._work.clear()

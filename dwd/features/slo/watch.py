"""Periodically recomputes the error budgets.

The leader of the control Raft group exports them as gauges. Every node uses them to decide whether to pause
rebalancing.
"""

from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from functools import partial

from dwd.base.clock import Clock
from dwd.base.ids import CONTROL_GROUP
from dwd.features.slo.admission import Admission
from dwd.features.slo.core.budgets import BudgetStatus
from dwd.features.slo.core.periods import Exclusion
from dwd.features.slo.reader import SloReader
from dwd.features.slo.spool import Spool
from dwd.meta.client import MetaClient
from dwd.runtime.observability.metrics import Audience, Gauge, Reading, gauge
from dwd.runtime.worker import Progress

_LABELS = ("objective",)
_BURN = gauge(
    "dwd.slo.burn",
    "Error budget burn rate; at 1 the budget lasts exactly 30 days",
    labels=("objective", "window"),
    needed_by=Audience.ON_CALL,
)
_SUSTAINED = gauge(
    "dwd.slo.burn.sustained",
    "The lower of the burn rates over a long window and its paired short window",
    labels=("objective", "pair"),
    needed_by=Audience.ON_CALL,
)
_LEFT = gauge(
    "dwd.slo.budget.left", "Fraction of the error budget that remains", labels=_LABELS, needed_by=Audience.ON_CALL
)
_TIME = gauge("dwd.slo.budget.time", "Remaining error budget, as time", "s", labels=_LABELS, needed_by=Audience.OWNERS)
_ATTAINED = gauge("dwd.slo.attained", "Fraction of good events over 30 days", labels=_LABELS, needed_by=Audience.OWNERS)
_TARGET = gauge("dwd.slo.target", "Target fraction of good events", labels=_LABELS, needed_by=Audience.OWNERS)
_DOWNTIME = gauge(
    "dwd.slo.downtime",
    "Time in the last 30 days in which no node served, outside maintenance",
    "s",
    labels=_LABELS,
    needed_by=Audience.OWNERS,
)
_UNSENT = gauge(
    "dwd.slo.unsent.age",
    "Age of the oldest SLO counts not yet sent to the control group",
    "s",
    needed_by=Audience.ON_CALL,
)
_FIGURES: dict[Gauge, Callable[[BudgetStatus], float | None]] = {
    _LEFT: lambda status: status.budget_left,
    _TIME: lambda status: status.seconds_left,
    _ATTAINED: lambda status: status.attained,
    _TARGET: lambda status: status.objective.target,
    _DOWNTIME: lambda status: status.downtime.seconds if status.downtime else None,
}


class BudgetWatch:
    """The worker "slo.budgets", which recomputes the error budgets.

    Each run tells the callback `hold` whether to pause rebalancing.
    """

    name = "slo.budgets"
    idle_seconds = 5.0

    def __init__(
        self,
        *,
        meta: MetaClient,
        clock: Clock,
        maintenance: Callable[[], dict[str, Exclusion]],
        hold: Callable[[bool], None],
    ) -> None:
        self._meta, self._maintenance, self._hold = meta, maintenance, hold
        self._reader, self._admission = SloReader(meta, clock), Admission(meta, clock)
        self._exported: tuple[BudgetStatus, ...] = ()

    @property
    def quiet_seconds(self) -> float:
        """How long the worker may sleep while idle. Without new counts, the budgets change only once a minute."""
        return 0.0 if self._maintenance() else 60 - self._reader.now % 60

    async def work(self) -> Progress:
        """Recomputes the budgets, and pauses or resumes rebalancing. The leader also records maintenance windows."""
        if self._meta.view.topology_or_none() is None:
            return Progress.IDLE
        leads = self._meta.leads(CONTROL_GROUP)
        try:
            standings = await self._reader.read_current_statuses() if leads or self._admission.is_enabled else ()
        except BaseException:
            self._exported = ()  # stale values must not be exported as current
            raise
        self._exported = standings if leads else ()
        self._hold(bool(self._admission.blocker(standings)))
        if leads:
            await self._reader.log_maintenance(self._maintenance())
        return Progress.IDLE

    @contextmanager
    def export_gauges(self, spool: Spool) -> Iterator[None]:
        """Exports the gauges while the context is open."""
        with ExitStack() as stack:
            for instrument, pick in _FIGURES.items():
                stack.callback(instrument.watch(partial(self._read_figures, pick)))
            stack.callback(_BURN.watch(partial(self._read_rates, "window", lambda status: status.burn)))
            stack.callback(_SUSTAINED.watch(partial(self._read_rates, "pair", lambda status: status.sustained_rates)))
            stack.callback(
                _UNSENT.watch(lambda: max(0, self._reader.now - (spool.oldest_unsent_time or self._reader.now)))
            )
            yield

    def _read_figures(self, pick: Callable[[BudgetStatus], float | None]) -> Reading:
        values = ((pick(status), status.objective.name) for status in self._exported)
        return [(value, {"objective": name}) for value, name in values if value is not None]

    def _read_rates(self, label: str, pick: Callable[[BudgetStatus], Mapping[str, float]]) -> Reading:
        return [
            (rate, {"objective": status.objective.name, label: name})
            for status in self._exported
            for name, rate in pick(status).items()
        ]

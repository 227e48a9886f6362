"""Decides which risky jobs must wait while an SLO's error budget is low."""

from collections.abc import Iterable

from dwd.base.clock import Clock
from dwd.base.slo.objectives import Unit
from dwd.base.units import join_first_few
from dwd.features.slo.core.budgets import LOW, BudgetStatus
from dwd.features.slo.core.slo_settings import HOLD_RISKY_WORK
from dwd.features.slo.reader import SloReader
from dwd.meta.client import MetaClient

RISKY_JOBS = frozenset({"bucket.profile", "shard.merge"})
"""The job kinds that must wait while an error budget is low.

Shard splits and moves are not included, because they relieve overload and are needed to drain a node.
"""


class Admission:
    """Holds back risky work while an error budget is low. It is stateless, and gets budgets from `SloReader`."""

    def __init__(self, meta: MetaClient, clock: Clock) -> None:
        self._view, self._reader = meta.view, SloReader(meta, clock)

    @property
    def is_enabled(self) -> bool:
        return HOLD_RISKY_WORK.effective_value(self._view.topology())

    def blocker(self, standings: Iterable[BudgetStatus]) -> str:
        """Describes what risky work must wait for, or returns "".

        Objectives for disaster recovery drills are ignored. A drill that misses its target says nothing about the
        service that clients get.
        """
        low = [
            status.objective.name
            for status in standings
            if status.objective.unit is not Unit.DRILLS and status.budget_left is not None and status.budget_left < LOW
        ]
        if not low or not self.is_enabled:
            return ""
        return f"the error budget of {join_first_few(low, 3)} to recover to {LOW * 100:.0f} % ({HOLD_RISKY_WORK.name})"

    async def blocker_of_job(self, kind: str) -> str:
        return (
            self.blocker(await self._reader.read_current_statuses()) if kind in RISKY_JOBS and self.is_enabled else ""
        )

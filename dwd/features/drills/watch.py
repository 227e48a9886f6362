"""Says in gauges which drills failed, and which are overdue. The leader of control does that."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress

from dwd.base.errors import InvalidArgument
from dwd.base.ids import CONTROL_GROUP
from dwd.features.backup.context import DrContext
from dwd.features.backup.schedules import schedules
from dwd.features.drills.archive import Archive
from dwd.features.drills.core.report import Point, Result
from dwd.runtime.observability.metrics import Audience, Label, gauge
from dwd.runtime.worker import Progress

SCHEDULES = "drill/"
"""The names of the drills' schedules begin so."""

_FAILED = gauge(
    "dwd.drills.failed",
    "1 if a scenario's last drill failed or timed out; reported by the control group leader",
    labels=("scenario",),
    needed_by=Audience.ON_CALL,
)
_OVERDUE = gauge(
    "dwd.drills.overdue",
    "Time since a scheduled drill became due without a result; reported by the control group leader",
    "s",
    labels=("scenario",),
    needed_by=Audience.ON_CALL,
)

_Values = list[tuple[float, dict[str, Label]]]


class DrillWatch:
    """Implements `Worker`. It reads this node's copy of control, and asks nobody."""

    name = "drill.watch"
    idle_seconds = 10.0

    def __init__(self, dr: DrContext) -> None:
        self._dr, self._archive = dr, Archive(dr)
        self._failed: _Values = []
        self._overdue: _Values = []
        _FAILED.watch(lambda: self._failed)
        _OVERDUE.watch(lambda: self._overdue)

    async def work(self) -> Progress:
        self._failed, self._overdue = [], []
        if self._dr.meta.leads(CONTROL_GROUP):
            last = self._archive.verdicts()
            self._failed = [(float(one.result is not Result.PASSED), {"scenario": name}) for name, one in last.items()]
            self._overdue = [(seconds, {"scenario": name}) for name, seconds in self._lateness(last)]
        return Progress.IDLE

    def _lateness(self, last: dict[str, Point]) -> Iterator[tuple[str, float]]:
        now = self._dr.clock.unix_ms()
        for kept in schedules(self._dr).known(self._dr.meta.view):
            if kept.name.startswith(SCHEDULES):
                scenario = kept.name.removeprefix(SCHEDULES)
                since = max(kept.value.set_unix_ms, last[scenario].began_unix_ms if scenario in last else 0)
                with suppress(InvalidArgument):  # this node may lack the time zone
                    yield scenario, max(0, now - kept.value.timetable.next_after(since or now)) / 1000

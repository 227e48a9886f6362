"""Exports gauges for failed and overdue drills. Only the leader of the control Raft group reports them."""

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
"""The name prefix of drill schedules."""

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
    """The worker that updates the gauges. It reads only this node's copy of the control group."""

    name = "drill.watch"
    idle_seconds = 10.0

    def __init__(self, dr: DrContext) -> None:
        self._dr, self._archive = dr, Archive(dr)
        self._failed: _Values = []
        self._overdue: _Values = []
        _FAILED.watch(lambda: self._failed)
        _OVERDUE.watch(lambda: self._overdue)

    async def work(self) -> Progress:
        """Recomputes the gauges of failed and overdue drills, which are empty except on the leader."""
        self._failed, self._overdue = [], []
        if self._dr.meta.leads(CONTROL_GROUP):
            last = self._archive.latest_results()
            self._failed = [
                (float(point.result is not Result.PASSED), {"scenario": name}) for name, point in last.items()
            ]
            self._overdue = [(seconds, {"scenario": name}) for name, seconds in self._measure_overdue(last)]
        return Progress.IDLE

    def _measure_overdue(self, last: dict[str, Point]) -> Iterator[tuple[str, float]]:
        now = self._dr.clock.unix_ms()
        for record in schedules(self._dr).read_local(self._dr.meta.view):
            if record.name.startswith(SCHEDULES):
                scenario = record.name.removeprefix(SCHEDULES)
                since = max(record.value.set_unix_ms, last[scenario].began_unix_ms if scenario in last else 0)
                with suppress(InvalidArgument):  # this node may lack the time zone
                    yield scenario, max(0, now - record.value.timetable.next_after(since or now)) / 1000

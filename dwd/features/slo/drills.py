"""What drills and SLOs know of each other: a drill counts against its objectives, and stops while clients suffer."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import Protocol

from dwd.base.clock import Clock
from dwd.base.ids import CONTROL_GROUP
from dwd.base.limits import CALL_SECONDS
from dwd.base.slo.objectives import Indicator, Unit
from dwd.features.slo.catalogue import Catalogue
from dwd.features.slo.collector import TICK_SECONDS, burning_seconds
from dwd.features.slo.core.budgets import WINDOWS
from dwd.features.slo.core.burns import FAST, breach
from dwd.features.slo.reader import SloReader
from dwd.meta.client import MetaClient
from dwd.meta.core.control.slo_counters.commands import MINUTE, AddTallies, Dimension, TallyCause, TallyCell, TallySum
from dwd.meta.core.control.slo_counters.table import VERSION


class Figure(Protocol):
    """A drill's RTO or RPO. `seconds` is None where the drill did not get so far."""

    @property
    def seconds(self) -> float | None: ...
    @property
    def objective_seconds(self) -> float: ...


async def count_drill(
    meta: MetaClient, clock: Clock, *, job: str, scenario: str, figures: Mapping[Indicator, Figure]
) -> None:
    """Counts a drill once, however often it is told of. Raises what proposing raises."""
    if meta.version(CONTROL_GROUP) < VERSION:
        return
    start, cells = clock.unix_ms() // 1000 // MINUTE * MINUTE, []
    for objective in Catalogue(meta, clock).known():
        if (figure := figures.get(objective.indicator)) is not None:
            bad = int(figure.seconds is None or figure.seconds > (objective.bound_seconds or figure.objective_seconds))
            cause = TallyCause(dimension=Dimension.CODE, name=scenario, bad=bad)
            cells.append(TallyCell(series=objective.series, start=start, total=1, bad=bad, causes=(cause,)))
    command = AddTallies(stream=f"drill-{job}", sequence=1, cells=tuple(cells))
    _ = await meta.control(command, deadline=clock.monotonic() + CALL_SECONDS)


async def burning(meta: MetaClient, clock: Clock) -> list[str]:
    """Names the objectives of requests whose budgets burn fast enough to page somebody."""
    return [
        f"the error budget of {one.objective.name} is burning"
        for one in await SloReader(meta, clock).current()
        if one.objective.unit is Unit.REQUESTS and {"fast", "medium"} & set(one.burning)
    ]


class LatencyCheck:
    """Judges the latency since a drill began, without waiting for the long window of an alert.

    Requests are counted by the minute, up to a tick late, so the first minute holds earlier ones too. Its counts are
    noted once the nodes have had time to report those, and only what is added later is judged.
    """

    def __init__(self, meta: MetaClient, clock: Clock, began_unix_ms: int) -> None:
        self._meta, self._reader, self._began = meta, SloReader(meta, clock), began_unix_ms // 1000
        self._earlier: dict[str, TallySum] = {}

    async def slowed(self) -> str:
        """Names an objective of latency that has burnt, or returns nothing."""
        start = self._began // MINUTE * MINUTE
        mixed = (1 + int(self._began - start + TICK_SECONDS) // MINUTE) * MINUTE
        burns = list(await self._reader.burns(start, skipped=mixed))
        reported = self._began + 2 * TICK_SECONDS + burning_seconds(len(self._meta.view.topology().nodes))
        if reported < self._reader.now < start + WINDOWS[FAST.short]:
            for one in await self._reader.burns(start):
                earlier = self._earlier.setdefault(one.objective.series, one.since)
                added = TallySum(total=one.since.total - earlier.total, bad=one.since.bad - earlier.bad)
                burns.append(replace(one, since=added))
        return breach(one for one in burns if one.objective.indicator is Indicator.LATENCY)

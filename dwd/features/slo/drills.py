"""Counts disaster recovery drills against their SLOs.

The module also provides the SLO checks that stop a drill when clients are affected.
"""

from collections.abc import Mapping
from dataclasses import replace
from typing import Protocol

from dwd.base.clock import Clock
from dwd.base.limits import CALL_SECONDS
from dwd.base.slo.objectives import Indicator, Unit
from dwd.features.slo.catalogue import Catalogue
from dwd.features.slo.collector import TICK_SECONDS, urgent_batch_seconds
from dwd.features.slo.core.budgets import WINDOWS
from dwd.features.slo.core.burns import FAST, describe_breach
from dwd.features.slo.reader import SloReader
from dwd.meta.client import MetaClient
from dwd.meta.core.control.slo_counters.commands import MINUTE, AddTallies, Dimension, TallyCause, TallyCell, TallySum


class Figure(Protocol):
    """A drill's RTO or RPO. `seconds` is None if the drill ended before measuring it."""

    @property
    def seconds(self) -> float | None: ...
    @property
    def objective_seconds(self) -> float: ...


async def count_drill(
    meta: MetaClient, clock: Clock, *, job: str, scenario: str, figures: Mapping[Indicator, Figure]
) -> None:
    """Counts a drill's RTO and RPO against the objectives. It is idempotent, and raises the errors of a proposal."""
    start, cells = clock.unix_ms() // 1000 // MINUTE * MINUTE, []
    for objective in Catalogue(meta, clock).read_local():
        if (figure := figures.get(objective.indicator)) is not None:
            bad = int(figure.seconds is None or figure.seconds > (objective.bound_seconds or figure.objective_seconds))
            cause = TallyCause(dimension=Dimension.CODE, name=scenario, bad=bad)
            cells.append(TallyCell(series=objective.series, start=start, total=1, bad=bad, causes=(cause,)))
    command = AddTallies(stream=f"drill-{job}", sequence=1, cells=tuple(cells))
    _ = await meta.control(command, deadline=clock.monotonic() + CALL_SECONDS)


async def burning(meta: MetaClient, clock: Clock) -> list[str]:
    """Describes the request-based objectives whose budgets burn fast enough to page someone."""
    return [
        f"the error budget of {status.objective.name} is burning"
        for status in await SloReader(meta, clock).read_current_statuses()
        if status.objective.unit is Unit.REQUESTS and {"fast", "medium"} & set(status.burning)
    ]


class LatencyCheck:
    """Checks whether latency has worsened since a drill began. An alert would notice later, because its window is long.

    Requests are counted per minute, and may be counted up to TICK_SECONDS late. The count for the drill's first minute
    therefore includes requests from before the drill. Once the nodes have had time to report those requests, the
    current counts are saved as a baseline. Only requests counted after that are checked.
    """

    def __init__(self, meta: MetaClient, clock: Clock, began_unix_ms: int) -> None:
        self._meta, self._reader, self._began = meta, SloReader(meta, clock), began_unix_ms // 1000
        self._earlier: dict[str, TallySum] = {}

    async def describe_slowdown(self) -> str:
        """Describes a latency objective that burns its budget too fast, or returns ""."""
        start = self._began // MINUTE * MINUTE
        mixed = (1 + int(self._began - start + TICK_SECONDS) // MINUTE) * MINUTE
        burns = list(await self._reader.read_burns(start, skipped=mixed))
        reported = self._began + 2 * TICK_SECONDS + urgent_batch_seconds(len(self._meta.view.topology().nodes))
        if reported < self._reader.now < start + WINDOWS[FAST.short]:
            for burn in await self._reader.read_burns(start):
                earlier = self._earlier.setdefault(burn.objective.series, burn.since)
                added = TallySum(total=burn.since.total - earlier.total, bad=burn.since.bad - earlier.bad)
                burns.append(replace(burn, since=added))
        return describe_breach(burn for burn in burns if burn.objective.indicator is Indicator.LATENCY)

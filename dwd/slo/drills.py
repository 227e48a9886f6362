"""What drills and SLOs know of each other: a drill counts against its objectives, and stops while clients suffer."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Protocol

from dwd.base.clock import Clock
from dwd.base.ids import CONTROL_GROUP
from dwd.meta.client import MetaClient
from dwd.meta.core.control.tallies.commands import MINUTE, AddTallies, Dimension, TallyCause, TallyCell
from dwd.meta.core.control.tallies.table import VERSION
from dwd.meta.records import CALL_SECONDS
from dwd.slo.catalogue import Catalogue
from dwd.slo.collector import TICK_SECONDS
from dwd.slo.core.burns import breach
from dwd.slo.core.objectives import Indicator, Unit
from dwd.slo.ledger import Ledger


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
        f"the error budget of {one.objective.name} burns"
        for one in await Ledger(meta, clock).current()
        if one.objective.unit is Unit.REQUESTS and {"fast", "medium"} & set(one.burning)
    ]


async def slowed(meta: MetaClient, clock: Clock, since_unix_ms: int) -> str:
    """Names an objective of latency that has burnt since then, without waiting for the long window of its alert.

    Requests are counted by the minute, up to a tick late. A minute with both earlier and later ones is left out.
    """
    minute, second = divmod(since_unix_ms // 1000, MINUTE)
    mixed = 1 + int(second + TICK_SECONDS) // MINUTE
    burns = await Ledger(meta, clock).burns(minute * MINUTE, skipped=mixed * MINUTE)
    return breach(one for one in burns if one.objective.indicator is Indicator.LATENCY)

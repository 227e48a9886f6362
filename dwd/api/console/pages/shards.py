"""Shards: how hot each is, which keys make it so, and the load that is expected."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from dwd.api.console.graph import Graph, Line
from dwd.api.console.page import Page, Part, Section, Values, View
from dwd.api.console.pages.lists import paginate

TILES_MAX = 256
LISTED = 10
"""So many hot keys, forecasts and decisions are shown."""


def _tiles(shards: Sequence[Any]) -> list[Any]:
    """Keeps the order of the keys. Where there are too many shards, the hottest stands for its neighbours."""
    width = max(1, -(-len(shards) // TILES_MAX))
    runs = (shards[at : at + width] for at in range(0, len(shards), width))
    return [max(run, key=lambda one: (not one.leader, one.pressure)) for run in runs]


async def _heat(view: View) -> Values:
    found = await view.look("Shards/ListShards")
    hottest = sorted(found.shards, key=lambda one: (bool(one.leader), -round(one.pressure, 2)))
    return {"found": found, "tiles": _tiles(found.shards), "shown": paginate(view, hottest)}


async def _forecasts(view: View) -> Values:
    found = await view.look("Shards/ForecastShards")
    return {"found": found, "rows": sorted(found.shards, key=lambda one: -max(one.ahead, default=0))[:LISTED]}


async def _hot(view: View) -> Values:
    return {"found": await view.look("Shards/ListHotKeys", shard=view.arguments.number("shard"), limit=LISTED)}


async def _decisions(view: View) -> Values:
    found = await view.look("Shards/ListShardDecisions", shard=view.arguments.number("shard"), limit=LISTED)
    return {"rows": found.decisions[::-1]}


async def _shard(view: View) -> Values:
    return {"found": await view.look("Shards/ShowShard", shard=view.arguments.number("shard"))}


async def _forecast(view: View) -> Values:
    found = await view.look("Shards/ForecastShards", shard=view.arguments.number("shard"))
    own = next(iter(found.shards), None)
    graph = forecast_graph(own, found.window_seconds, view.clock.unix_ms()) if own else Graph(unix_ms=(), lines=())
    return {"found": found, "own": own, "graph": graph}


def forecast_graph(forecast: Any, window_seconds: int, now_ms: int) -> Graph:
    """Draws what was measured beside what had been forecast, and goes on into the windows to come."""
    past = [one for one in forecast.checks if one.unix_ms // 1_000 < now_ms // 1_000]
    coming = [now_ms + 1_000 * window_seconds * step for step in range(len(forecast.ahead) + 1)]
    measured = [*(one.actual for one in past), forecast.operations, *(None for _ in forecast.ahead)]
    expected = [*(one.forecast for one in past), forecast.operations, *forecast.ahead]
    return Graph(
        unix_ms=[*(one.unix_ms for one in past), *coming],
        lines=(Line(label="measured", values=measured), Line(label="forecast", values=expected, dashed=True)),
        unit="/s",
    )


_OF_BOTH = (Part(name="hot", load=_hot, seconds=15), Part(name="decisions", load=_decisions, seconds=30))
PAGES = (
    Page(
        path="/ui/shards",
        title="Shards",
        template="shards.html",
        section=Section.CLUSTER,
        query=("skip",),
        parts=(Part(name="heat", load=_heat), Part(name="forecasts", load=_forecasts, seconds=30), *_OF_BOTH),
        files=("pages.css",),
    ),
    Page(
        path="/ui/shards/{shard}",
        title="Shard {shard}",
        template="shards.html",
        load=_shard,
        parts=(Part(name="shard", load=_shard), Part(name="forecast", load=_forecast, seconds=30), *_OF_BOTH),
        files=("pages.css",),
    ),
)

"""The pages that show each metadata shard's load, most requested keys and load forecast."""

from collections.abc import Sequence
from typing import Any

from dwd.api.console.graph import Graph, Line
from dwd.api.console.page import Page, Part, Section, Values, View
from dwd.api.console.pages.lists import paginate

TILES_MAX = 256
LISTED = 10
"""The number of hot keys, forecasts and decisions shown."""


def _select_tiles(shards: Sequence[Any]) -> list[Any]:
    """Selects the shards to show in the heat map, in key order.

    If there are too many, several adjacent shards share one tile. The tile shows a shard without a leader if there is
    one, and otherwise the most heavily loaded shard.
    """
    width = max(1, -(-len(shards) // TILES_MAX))
    runs = (shards[start : start + width] for start in range(0, len(shards), width))
    return [max(run, key=lambda shard: (not shard.leader, shard.pressure)) for run in runs]


async def _load_heat_map(view: View) -> Values:
    listing = await view.read("Shards/ListShards")
    hottest = sorted(listing.shards, key=lambda shard: (bool(shard.leader), -round(shard.pressure, 2)))
    return {"found": listing, "tiles": _select_tiles(listing.shards), "shown": paginate(view, hottest)}


async def _load_forecasts(view: View) -> Values:
    reply = await view.read("Shards/ForecastShards")
    return {"found": reply, "rows": sorted(reply.shards, key=lambda shard: -max(shard.ahead, default=0))[:LISTED]}


async def _load_hot_keys(view: View) -> Values:
    return {"found": await view.read("Shards/ListHotKeys", shard=view.arguments.number("shard"), limit=LISTED)}


async def _load_decisions(view: View) -> Values:
    reply = await view.read("Shards/ListShardDecisions", shard=view.arguments.number("shard"), limit=LISTED)
    return {"rows": reply.decisions[::-1]}


async def _load_shard(view: View) -> Values:
    return {"found": await view.read("Shards/ShowShard", shard=view.arguments.number("shard"))}


async def _load_forecast(view: View) -> Values:
    reply = await view.read("Shards/ForecastShards", shard=view.arguments.number("shard"))
    shard = next(iter(reply.shards), None)
    graph = forecast_graph(shard, reply.window_seconds, view.clock.unix_ms()) if shard else Graph(unix_ms=(), lines=())
    return {"found": reply, "own": shard, "graph": graph}


def forecast_graph(forecast: Any, window_seconds: int, now_ms: int) -> Graph:
    """Builds a graph of a shard's measured and forecast load. The forecast has one point for each `window_seconds`."""
    past = [check for check in forecast.checks if check.unix_ms // 1_000 < now_ms // 1_000]
    coming = [now_ms + 1_000 * window_seconds * step for step in range(len(forecast.ahead) + 1)]
    measured = [*(check.actual for check in past), forecast.operations, *(None for _ in forecast.ahead)]
    expected = [*(check.forecast for check in past), forecast.operations, *forecast.ahead]
    return Graph(
        unix_ms=[*(check.unix_ms for check in past), *coming],
        lines=(Line(label="measured", values=measured), Line(label="forecast", values=expected, dashed=True)),
        unit="/s",
    )


_COMMON_PARTS = (
    Part(name="hot", load=_load_hot_keys, seconds=15),
    Part(name="decisions", load=_load_decisions, seconds=30),
)
PAGES = (
    Page(
        path="/ui/shards",
        title="Shards",
        template="shards.html",
        section=Section.CLUSTER,
        query=("skip",),
        parts=(
            Part(name="heat", load=_load_heat_map),
            Part(name="forecasts", load=_load_forecasts, seconds=30),
            *_COMMON_PARTS,
        ),
        files=("pages.css",),
    ),
    Page(
        path="/ui/shards/{shard}",
        title="Shard {shard}",
        template="shards.html",
        load=_load_shard,
        parts=(
            Part(name="shard", load=_load_shard),
            Part(name="forecast", load=_load_forecast, seconds=30),
            *_COMMON_PARTS,
        ),
        files=("pages.css",),
    ),
)

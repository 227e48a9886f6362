"""Regions: who hears whom, what each of the others still lacks, and the failovers that were."""

from __future__ import annotations

from dwd.api.console.page import Page, Part, Section, Values, View
from dwd.api.console.pages.lists import if_there
from dwd.api.console.pages.trends import trend

FAILOVERS = 10


async def _health(view: View) -> Values:
    return {"found": await if_there(view.look("Failovers/ShowRegionHealth"))}


async def _load_readiness(view: View) -> Values:
    return {"report": await if_there(view.look("Failovers/ShowReadiness"))}


async def _links(view: View) -> Values:
    return {"found": await if_there(view.look("Geo/GeoStatus"))}


async def _failovers(view: View) -> Values:
    found = await view.look("Failovers/ListFailovers")
    return {"rows": found.failovers[:FAILOVERS], "after_seconds": found.automatic.after_seconds}


PAGES = (
    Page(
        path="/ui/regions",
        title="Regions",
        template="regions.html",
        section=Section.CLUSTER,
        query=("span",),
        load=_health,
        parts=(
            Part(name="health", load=_health),
            Part(name="readiness", load=_load_readiness, seconds=60),
            trend("dwd.geo.lag.age", by="region", combine="max", unit="s"),
            Part(name="links", load=_links, seconds=15),
            Part(name="failovers", load=_failovers, seconds=30),
        ),
        files=("pages.css",),
    ),
)

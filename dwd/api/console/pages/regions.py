"""The regions page, which shows connectivity, replication lag and past failovers."""

from dwd.api.console.page import Page, Part, Section, Values, View
from dwd.api.console.pages.lists import ignore_not_found
from dwd.api.console.pages.trends import build_trend_part

FAILOVERS = 10


async def _load_health(view: View) -> Values:
    return {"found": await ignore_not_found(view.read("Failovers/ShowRegionHealth"))}


async def _load_readiness(view: View) -> Values:
    return {"report": await ignore_not_found(view.read("Failovers/ShowRecentReadiness"))}


async def _load_replication_links(view: View) -> Values:
    """Loads the state and lag of the replication link to each other region."""
    return {"found": await ignore_not_found(view.read("Geo/GeoStatus"))}


async def _load_failovers(view: View) -> Values:
    listing = await view.read("Failovers/ListFailovers")
    return {"rows": listing.failovers[:FAILOVERS], "after_seconds": listing.automatic.after_seconds}


PAGES = (
    Page(
        path="/ui/regions",
        title="Regions",
        template="regions.html",
        section=Section.CLUSTER,
        query=("span",),
        load=_load_health,
        parts=(
            Part(name="health", load=_load_health),
            Part(name="readiness", load=_load_readiness, seconds=60),
            build_trend_part("dwd.geo.lag.age", by="region", combine="max", unit="s"),
            Part(name="links", load=_load_replication_links, seconds=15),
            Part(name="failovers", load=_load_failovers, seconds=30),
        ),
        files=("pages.css",),
    ),
)

"""The pages that list cluster events, and show one event with its causes and effects."""

from dwd.api.console.formats import with_query
from dwd.api.console.page import Page, Part, Section, Values, View
from dwd.api.console.pages.lists import ROWS

SUBJECTS = ("node", "device", "bucket", "job")
FILTERS = (*SUBJECTS, "shard", "kind", "warnings")


async def _load_events(view: View) -> Values:
    arguments = view.arguments
    listing = await view.read(
        "Events/ListEvents",
        **{name: arguments[name] for name in SUBJECTS},
        shard=arguments.number("shard") if arguments["shard"] else None,
        kinds=arguments["kind"].replace(",", " ").split(),
        warnings=bool(arguments["warnings"]),
        before=arguments["before"],
        latest=True,
        limit=ROWS,
    )
    filters = {name: arguments[name] for name in FILTERS}
    return {
        "found": listing,
        "first": with_query(view.path, **filters) if arguments["before"] else "",
        "later": with_query(view.path, **filters, before=listing.events[0].id)
        if listing.more and listing.events
        else "",
    }


async def _load_event(view: View) -> Values:
    return {"found": await view.read("Events/GetEvent", id=view.arguments["event"])}


PAGES = (
    Page(
        path="/ui/events",
        title="Events",
        template="events.html",
        section=Section.WATCH,
        query=(*FILTERS, "before"),
        parts=(Part(name="events", load=_load_events),),
        files=("pages.css",),
    ),
    Page(
        path="/ui/events/{event}", title="Event {event}", template="event.html", load=_load_event, files=("pages.css",)
    ),
)

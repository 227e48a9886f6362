"""The history of the cluster, and one event with its causes and effects."""

from __future__ import annotations

from dwd.api.console.formats import with_query
from dwd.api.console.page import Page, Part, Section, Values, View
from dwd.api.console.pages.lists import ROWS

SUBJECTS = ("node", "device", "bucket", "job")
FILTERS = (*SUBJECTS, "shard", "kind", "warnings")


async def _events(view: View) -> Values:
    given = view.arguments
    found = await view.look(
        "Events/ListEvents",
        **{name: given[name] for name in SUBJECTS},
        shard=given.number("shard") if given["shard"] else None,
        kinds=given["kind"].replace(",", " ").split(),
        warnings=bool(given["warnings"]),
        before=given["before"],
        latest=True,
        limit=ROWS,
    )
    kept = {name: given[name] for name in FILTERS}
    return {
        "found": found,
        "first": with_query(view.path, **kept) if given["before"] else "",
        "later": with_query(view.path, **kept, before=found.events[0].id) if found.more and found.events else "",
    }


async def _event(view: View) -> Values:
    return {"found": await view.look("Events/GetEvent", id=view.arguments["event"])}


PAGES = (
    Page(
        path="/ui/events",
        title="Events",
        template="events.html",
        section=Section.WATCH,
        query=(*FILTERS, "before"),
        parts=(Part(name="events", load=_events),),
        files=("pages.css",),
    ),
    Page(path="/ui/events/{event}", title="Event {event}", template="event.html", load=_event, files=("pages.css",)),
)

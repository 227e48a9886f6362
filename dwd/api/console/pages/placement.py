"""The page that shows which nodes hold the fragments of an object's blocks."""

from dwd.api.console.page import Page, Part, Section, Values, View
from dwd.base.units import natural_sort_key


async def _load_blocks(view: View) -> Values:
    arguments = view.arguments
    if not (arguments["bucket"] and arguments["key"]):
        return {"found": None, "nodes": ()}
    place = {name: arguments[name] for name in ("bucket", "key", "version")}
    placement = await view.read("Placement/LocateObject", **place, offset=arguments.number("offset"))
    holders = {(fragment.zone, fragment.node) for block in placement.blocks for fragment in block.fragments}
    # Missing fragments have no node, and come last.
    return {
        "found": placement,
        "nodes": sorted(holders, key=lambda holder: (not holder[1], holder[0], natural_sort_key(holder[1]))),
    }


PAGES = (
    Page(
        path="/ui/placement",
        title="Placement",
        template="placement.html",
        section=Section.DATA,
        query=("bucket", "key", "version", "offset"),
        parts=(Part(name="blocks", load=_load_blocks, seconds=None),),
        files=("pages.css",),
    ),
)

"""Where the fragments of an object lie: its blocks against the nodes that hold them."""

from __future__ import annotations

from dwd.api.console.page import Page, Part, Section, Values, View
from dwd.base.units import natural


async def _blocks(view: View) -> Values:
    given = view.arguments
    if not (given["bucket"] and given["key"]):
        return {"found": None, "nodes": ()}
    place = {name: given[name] for name in ("bucket", "key", "version")}
    found = await view.look("Placement/LocateObject", **place, offset=given.number("offset"))
    held = {(one.zone, one.node) for block in found.blocks for one in block.fragments}
    # Fragments that are nowhere have no node, and come last.
    return {"found": found, "nodes": sorted(held, key=lambda one: (not one[1], one[0], natural(one[1])))}


PAGES = (
    Page(
        path="/ui/placement",
        title="Placement",
        template="placement.html",
        section=Section.DATA,
        query=("bucket", "key", "version", "offset"),
        parts=(Part(name="blocks", load=_blocks, seconds=None),),
        files=("pages.css",),
    ),
)

"""The settings of the cluster: their values, why each has its value, and who changed what."""

from __future__ import annotations

from dwd.api.console.page import Page, Part, Section, Values, View
from dwd.api.console.pages.lists import ROWS, paginate
from dwd.base.units import natural

VERSIONS = 20
SCOPES = ("node", "bucket", "region")


async def _values(view: View) -> Values:
    found, word = await view.look("ClusterSettings/ListClusterSettings"), view.arguments["find"].lower()
    rows = [one for one in found.settings if word in f"{one.name} {one.scope}".lower()]
    rows.sort(key=lambda one: one.source in {"default", "tier"})
    return {"version": found.version, "shown": paginate(view, rows, "find")}


async def _history(view: View) -> Values:
    return {
        "found": await view.look("ClusterSettings/ListSettingVersions", name=view.arguments["name"], limit=VERSIONS)
    }


async def _explained(view: View) -> Values:
    given = view.arguments
    found = await view.look("ClusterSettings/ExplainSetting", **{one: given[one] for one in ("name", *SCOPES)})
    nodes = sorted(found.nodes, key=lambda one: (one.state == "current", natural(one.node)))
    return {"found": found, "nodes": nodes[:ROWS], "own": found.own_values[:ROWS]}


_HISTORY = Part(name="history", load=_history, seconds=15)
PAGES = (
    Page(
        path="/ui/settings",
        title="Settings",
        template="settings.html",
        section=Section.OPERATE,
        rank=2,
        query=("find", "skip"),
        parts=(Part(name="values", load=_values, seconds=15), _HISTORY),
        files=("pages.css",),
    ),
    Page(
        path="/ui/settings/{name}",
        title="{name}",
        template="settings.html",
        query=SCOPES,
        parts=(Part(name="explained", load=_explained, seconds=15), _HISTORY),
        files=("pages.css",),
    ),
)

"""The pages that show the cluster's settings, where each value comes from, and who changed what."""

from dwd.api.console.page import Page, Part, Section, Values, View
from dwd.api.console.pages.lists import ROWS, paginate
from dwd.base.units import natural_sort_key

VERSIONS = 20
SCOPES = ("node", "bucket", "region")


async def _load_values(view: View) -> Values:
    listing, word = await view.read("ClusterSettings/ListClusterSettings"), view.arguments["find"].lower()
    rows = [setting for setting in listing.settings if word in f"{setting.name} {setting.scope}".lower()]
    rows.sort(key=lambda setting: setting.source in {"default", "tier"})
    return {"version": listing.version, "shown": paginate(view, rows, "find")}


async def _load_history(view: View) -> Values:
    return {
        "found": await view.read("ClusterSettings/ListSettingVersions", name=view.arguments["name"], limit=VERSIONS)
    }


async def _load_explanation(view: View) -> Values:
    arguments = view.arguments
    explanation = await view.read(
        "ClusterSettings/ExplainSetting", **{name: arguments[name] for name in ("name", *SCOPES)}
    )
    nodes = sorted(explanation.nodes, key=lambda status: (status.state == "current", natural_sort_key(status.node)))
    return {"found": explanation, "nodes": nodes[:ROWS], "own": explanation.own_values[:ROWS]}


_HISTORY = Part(name="history", load=_load_history, seconds=15)
PAGES = (
    Page(
        path="/ui/settings",
        title="Settings",
        template="settings.html",
        section=Section.OPERATE,
        rank=2,
        query=("find", "skip"),
        parts=(Part(name="values", load=_load_values, seconds=15), _HISTORY),
        files=("pages.css",),
    ),
    Page(
        path="/ui/settings/{name}",
        title="{name}",
        template="settings.html",
        query=SCOPES,
        parts=(Part(name="explained", load=_load_explanation, seconds=15), _HISTORY),
        files=("pages.css",),
    ),
)

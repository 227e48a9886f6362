"""The first page: what is wrong, and what to do first."""

from __future__ import annotations

from dwd.console.options import ROOT
from dwd.console.page import Page, Part, Section, Values, View


async def _attention(view: View) -> Values:
    return {"status": await view.look("Admin/ClusterStatus")}


PAGES = (
    Page(
        path=ROOT,
        title="Overview",
        template="overview.html",
        section=Section.WATCH,
        parts=(Part(name="attention", load=_attention),),
    ),
)

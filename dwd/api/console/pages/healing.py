"""Healing: what is short of fragments, how fast that is mended, and what is stuck."""

from __future__ import annotations

from dwd.api.console.page import Arguments, Done, Page, Part, Section, Values, View
from dwd.api.console.pages.lists import ROWS
from dwd.api.console.pages.trends import trend
from dwd.base.units import counted, natural

REPAIRS = 20


async def _status(view: View) -> Values:
    return {"heal": await view.look("Healing/HealStatus")}


async def _work(view: View) -> Values:
    heal = await view.look("Healing/HealStatus")
    nodes = sorted(heal.nodes, key=lambda one: (one.state == "up", -one.queued, natural(one.name)))
    devices = sorted(heal.devices, key=lambda one: (-one.in_bytes - one.out_bytes, one.device))
    return {
        "heal": heal,
        "names": {one.id: one.name or one.id for one in heal.nodes},
        "nodes": nodes[:ROWS],
        "devices": [one for one in devices if one.in_fragments or one.out_fragments][:ROWS],
    }


async def _repairs(view: View) -> Values:
    return {"found": await view.look("Healing/ListRepairs", limit=REPAIRS)}


async def _retry(view: View, form: Arguments) -> Done:
    done = await view.call("Healing/RetryRepairs", block=form["block"])
    silent = f" No response from {', '.join(done.unreachable)}." if done.unreachable else ""
    return Done(message=f"Retrying {counted(done.retried, 'repair')}.{silent}")


PAGES = (
    Page(
        path="/ui/healing",
        title="Healing",
        template="healing.html",
        section=Section.CLUSTER,
        query=("span",),
        parts=(
            Part(name="standing", load=_status),
            trend("dwd.blocks.heal.todo", by="urgency", combine="sum", unit="B"),
            Part(name="work", load=_work),
            Part(name="repairs", load=_repairs, seconds=10),
        ),
        actions={"retry": _retry},
        files=("pages.css",),
    ),
)

"""The repair page, which shows degraded blocks, the repair rate and deferred repairs."""

from dwd.api.console.page import Arguments, Done, Page, Part, Section, Values, View
from dwd.api.console.pages.lists import ROWS
from dwd.api.console.pages.trends import build_trend_part
from dwd.base.units import counted, natural_sort_key

REPAIRS = 20


async def _load_status(view: View) -> Values:
    return {"heal": await view.read("Healing/HealStatus")}


async def _load_repair_queues(view: View) -> Values:
    heal = await view.read("Healing/HealStatus")
    nodes = sorted(heal.nodes, key=lambda node: (node.state == "up", -node.queued, natural_sort_key(node.name)))
    devices = sorted(heal.devices, key=lambda device: (-device.in_bytes - device.out_bytes, device.device))
    return {
        "heal": heal,
        "names": {node.id: node.name or node.id for node in heal.nodes},
        "nodes": nodes[:ROWS],
        "devices": [device for device in devices if device.in_fragments or device.out_fragments][:ROWS],
    }


async def _load_repairs(view: View) -> Values:
    return {"found": await view.read("Healing/ListRepairs", limit=REPAIRS)}


async def _retry(view: View, form: Arguments) -> Done:
    reply = await view.call("Healing/RetryRepairs", block=form["block"])
    silent = f" No response from {', '.join(reply.unreachable)}." if reply.unreachable else ""
    return Done(message=f"Retrying {counted(reply.retried, 'repair')}.{silent}")


PAGES = (
    Page(
        path="/ui/healing",
        title="Healing",
        template="healing.html",
        section=Section.CLUSTER,
        query=("span",),
        parts=(
            Part(name="standing", load=_load_status),
            build_trend_part("dwd.blocks.heal.todo", by="urgency", combine="sum", unit="B"),
            Part(name="work", load=_load_repair_queues),
            Part(name="repairs", load=_load_repairs, seconds=10),
        ),
        actions={"retry": _retry},
        files=("pages.css",),
    ),
)

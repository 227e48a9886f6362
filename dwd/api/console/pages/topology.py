"""The map of failure domains, and what the loss of each would cost now."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import field
from typing import Any

from dwd.api.console.options import ROOT
from dwd.api.console.page import Page, Part, Section, Values, View
from dwd.base.frozen import frozen
from dwd.base.units import counted

DEVICES_MAX = 300
"""The map of a larger cluster ends at its nodes."""
LEVELS = ("zone", "rack", "node", "device")


@frozen
class Loss:
    """What a loss would cost, in a few words. A greater `rank` is worse."""

    rank: int
    tone: str
    text: str


@frozen
class Domain:
    """A region, zone, rack, node or device. `report` is its FailureDomain."""

    report: Any
    loss: Loss
    inside: list[Domain] = field(default_factory=list)


def loss_of(cost: Any) -> Loss:
    """Puts a LossCost into words. Where data and votes are both safe, the smaller margin is shown."""
    harms = ["data unreadable"] if cost.unreadable else []
    if cost.groups_stopped:
        harms.append("cluster stops" if cost.control_stopped else f"{counted(cost.groups_stopped, 'shard')} down")
    if harms:
        return Loss(rank=1 + len(harms), tone="bad", text=", ".join(harms))
    spare = min(
        (getattr(cost, name) for name in ("fragments_spare", "votes_spare") if cost.HasField(name)), default=None
    )
    if spare is None:
        return Loss(rank=0, tone="plain", text="nothing stored")
    if spare == 0:
        return Loss(rank=1, tone="warn", text="safe, no margin left")
    return Loss(rank=0, tone="good", text=f"safe, {spare} to spare")


def nested(domains: Iterable[Any]) -> list[Domain]:
    """Returns all domains, each with those inside it. The first is the region."""
    every: list[Domain] = []
    path: list[Domain] = []
    for domain in domains:
        every.append(Domain(report=domain, loss=loss_of(domain.if_lost)))
        del path[domain.depth :]
        if path:
            path[-1].inside.append(every[-1])
        path.append(every[-1])
    return every


async def _domains(view: View) -> Values:
    status = await view.look("Admin/ClusterStatus")
    tree = await view.look("Topology/ShowTree", down_to="device" if len(status.devices) <= DEVICES_MAX else "node")
    domains = nested(tree.domains)
    worst = {}
    for level in LEVELS:
        if state := [
            one for one in domains if one.report.level == level and one.report.health not in {"down", "unreachable"}
        ]:
            rank = max(one.loss.rank for one in state)
            worst[level] = [one for one in state if one.loss.rank == rank], len(state)
    return {
        "region": domains[0],
        "now": loss_of(tree.now),
        "worst": worst,
        "doubts": tree.doubts,
        "nodes": {node.name: node for node in status.nodes},
        "paths": {device.id: device.path for device in status.devices},
    }


async def _regions(view: View) -> Values:
    return {"regions": (await view.look("Regions/ListRegions")).regions}


async def _goals(view: View) -> Values:
    found = await view.look("Topology/ListGoals")
    return {"goals": sorted(found.goals, key=lambda one: one.state == "kept"), "more": found.more}


PAGES = (
    Page(
        path=f"{ROOT}/topology",
        title="Topology",
        template="topology.html",
        section=Section.WATCH,
        parts=(
            Part(name="domains", load=_domains, seconds=10),
            Part(name="regions", load=_regions, seconds=30),
            Part(name="goals", load=_goals, seconds=30),
        ),
    ),
)

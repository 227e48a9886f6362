"""The page that shows the failure domains and the impact of losing each."""

from collections.abc import Iterable
from dataclasses import field
from typing import Any

from dwd.api.console.options import ROOT
from dwd.api.console.page import Page, Part, Section, Values, View
from dwd.base.frozen import frozen
from dwd.base.loss_outcomes import describe_outcome
from dwd.base.units import counted

DEVICES_MAX = 300
"""The most devices that the topology map shows. If the cluster has more, the map shows nodes but no devices."""
LEVELS = ("zone", "rack", "node", "device")
_HARMS = {"recoverable": (2, "bad"), "unknown": (3, "warn"), "lost": (4, "bad")}
"""The rank and tone of each outcome other than "serves"."""


@frozen
class Loss:
    """A short description of the impact of losing a failure domain. A greater `rank` is worse."""

    rank: int
    tone: str
    text: str
    reason: str = ""


@frozen
class Domain:
    """A region, zone, rack, node or device. `report` is the FailureDomain message that describes it."""

    report: Any
    loss: Loss
    inside: list[Domain] = field(default_factory=list)


def describe_loss(cost: Any) -> Loss:
    """Describes a LossCost message, which gives the impact of losing a failure domain.

    If all data and all Raft quorums would survive, the result shows how much more could be lost. That is the number of
    spare fragments or of spare Raft votes, whichever is smaller.
    """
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


def describe_domain_loss(domain: Any) -> Loss:
    """Describes the outcome of losing the domain of a FailureDomain message, and the margin if it is harmless."""
    verdict = domain.verdict
    if verdict.outcome in _HARMS:
        rank, tone = _HARMS[verdict.outcome]
        return Loss(rank=rank, tone=tone, text=describe_outcome(verdict), reason=verdict.reason)
    margin = describe_loss(domain.if_lost)
    is_rebuilt = verdict.outcome == "serves" and margin.tone == "bad"  # the margin knows only the layouts
    return Loss(rank=1, tone="warn", text="safe, no margin left") if is_rebuilt else margin


def build_domain_tree(domains: Iterable[Any]) -> list[Domain]:
    """Links a depth-first list of failure domains into a tree. Returns all tree nodes, starting with the region."""
    all_domains: list[Domain] = []
    path: list[Domain] = []
    for domain in domains:
        all_domains.append(Domain(report=domain, loss=describe_domain_loss(domain)))
        del path[domain.depth :]
        if path:
            path[-1].inside.append(all_domains[-1])
        path.append(all_domains[-1])
    return all_domains


async def _load_domains(view: View) -> Values:
    status = await view.read("Admin/ClusterStatus")
    tree = await view.read("Topology/ShowTree", down_to="device" if len(status.devices) <= DEVICES_MAX else "node")
    domains = build_domain_tree(tree.domains)
    worst = {}
    for level in LEVELS:
        if live := [
            domain
            for domain in domains
            if domain.report.level == level and domain.report.health not in {"down", "unreachable"}
        ]:
            rank = max(domain.loss.rank for domain in live)
            worst[level] = [domain for domain in live if domain.loss.rank == rank], len(live)
    return {
        "region": domains[0],
        "now": describe_loss(tree.now),
        "worst": worst,
        "doubts": tree.doubts,
        "nodes": {node.name: node for node in status.nodes},
        "paths": {device.id: device.path for device in status.devices},
    }


async def _load_regions(view: View) -> Values:
    return {"regions": (await view.read("Regions/ListRegions")).regions}


async def _load_goals(view: View) -> Values:
    listing = await view.read("Topology/ListGoals")
    return {"goals": sorted(listing.goals, key=lambda goal: goal.state == "kept"), "more": listing.more}


PAGES = (
    Page(
        path=f"{ROOT}/topology",
        title="Topology",
        template="topology.html",
        section=Section.WATCH,
        parts=(
            Part(name="domains", load=_load_domains, seconds=10),
            Part(name="regions", load=_load_regions, seconds=30),
            Part(name="goals", load=_load_goals, seconds=30),
        ),
    ),
)

"""The pages that show each Raft group's leader, term and replication lag."""

from collections import Counter
from typing import Any

from dwd.api.console.page import Page, Part, Section, Values, View
from dwd.api.console.pages.lists import ROWS, paginate
from dwd.base.errors import NotFound
from dwd.base.units import natural_sort_key

AWAY = frozenset({"missing", "failed", "quarantined", "unreachable"})


def _is_unhealthy(group: Any) -> bool:
    return not group.leader or any(member.state in AWAY or member.own.alarm for member in group.members)


def _map_node_names(raft: Any) -> dict[str, str]:
    return {node.id: node.name or node.id for node in raft.nodes}


async def _load_groups(view: View) -> Values:
    raft = await view.read("Consensus/RaftStatus")
    troubled = {group.group for group in raft.groups if _is_unhealthy(group)}
    ordered = sorted(raft.groups, key=lambda group: (bool(group.leader), group.group not in troubled, group.group))
    nodes = sorted(
        raft.nodes,
        key=lambda node: (node.state == "up", not (node.clock_off or node.disk_slow), natural_sort_key(node.name)),
    )
    return {
        "raft": raft,
        "names": _map_node_names(raft),
        "troubled": len(troubled),
        "shown": paginate(view, ordered),
        "nodes": nodes[:ROWS],
        "leads": Counter(group.leader for group in raft.groups),
    }


async def _load_members(view: View) -> Values:
    number = view.arguments.number("group")
    raft = await view.read("Consensus/RaftStatus", groups=[number])
    if not raft.groups:
        raise NotFound(
            "raft.no_group", f"group {number} not found on any reachable node", hint="see `dwctl raft status`"
        )
    group, names = raft.groups[0], _map_node_names(raft)
    members = sorted(
        group.members,
        key=lambda member: (member.role == "learner", natural_sort_key(names.get(member.node, member.node))),
    )
    return {"group": group, "names": names, "shown": paginate(view, members)}


PAGES = (
    Page(
        path="/ui/consensus",
        title="Consensus",
        template="consensus.html",
        section=Section.CLUSTER,
        query=("skip",),
        parts=(Part(name="groups", load=_load_groups),),
        files=("pages.css",),
    ),
    Page(
        path="/ui/consensus/{group}",
        title="Group {group}",
        template="group.html",
        query=("skip",),
        parts=(Part(name="members", load=_load_members, seconds=3),),
        files=("pages.css",),
    ),
)

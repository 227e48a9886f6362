"""The Raft groups: who leads them, in which term, and how far their members lag."""

from __future__ import annotations

from collections import Counter
from typing import Any

from dwd.api.console.page import Page, Part, Section, Values, View
from dwd.api.console.pages.lists import ROWS, paginate
from dwd.base.errors import NotFound
from dwd.base.units import natural

AWAY = frozenset({"missing", "failed", "quarantined", "unreachable"})


def _is_troubled(group: Any) -> bool:
    return not group.leader or any(one.state in AWAY or one.own.alarm for one in group.members)


def _names(raft: Any) -> dict[str, str]:
    return {one.id: one.name or one.id for one in raft.nodes}


async def _groups(view: View) -> Values:
    raft = await view.look("Consensus/RaftStatus")
    troubled = {one.group for one in raft.groups if _is_troubled(one)}
    ordered = sorted(raft.groups, key=lambda one: (bool(one.leader), one.group not in troubled, one.group))
    nodes = sorted(
        raft.nodes, key=lambda one: (one.state == "up", not (one.clock_off or one.disk_slow), natural(one.name))
    )
    return {
        "raft": raft,
        "names": _names(raft),
        "troubled": len(troubled),
        "shown": paginate(view, ordered),
        "nodes": nodes[:ROWS],
        "leads": Counter(one.leader for one in raft.groups),
    }


async def _members(view: View) -> Values:
    number = view.arguments.number("group")
    raft = await view.look("Consensus/RaftStatus", groups=[number])
    if not raft.groups:
        raise NotFound(
            "raft.no_group", f"group {number} not found on any reachable node", hint="see `dwctl raft status`"
        )
    group, names = raft.groups[0], _names(raft)
    members = sorted(group.members, key=lambda one: (one.role == "learner", natural(names.get(one.node, one.node))))
    return {"group": group, "names": names, "shown": paginate(view, members)}


PAGES = (
    Page(
        path="/ui/consensus",
        title="Consensus",
        template="consensus.html",
        section=Section.CLUSTER,
        query=("skip",),
        parts=(Part(name="groups", load=_groups),),
        files=("pages.css",),
    ),
    Page(
        path="/ui/consensus/{group}",
        title="Group {group}",
        template="group.html",
        query=("skip",),
        parts=(Part(name="members", load=_members, seconds=3),),
        files=("pages.css",),
    ),
)

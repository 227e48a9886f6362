"""dwctl topology: the failure domains, the survival goals of buckets, and autopilot."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, Annotated

import typer

from dwctl.output import Output
from dwctl.session import Client, as_document
from dwctl.tables import ID_CHARS, Column, table, when
from dwd.base.units import counted, format_bytes, format_duration

if TYPE_CHECKING:
    from dwd.pb.admin.v1 import topology_pb2

app = typer.Typer(no_args_is_help=True)


@app.command(epilog="Example: dwctl topology tree; dwctl topology tree --down-to zone")
def tree(
    client: Client,
    sink: Output,
    down_to: Annotated[str, typer.Option(help="The lowest level to show: zone, rack, node or device.")] = "device",
) -> None:
    """Show the failure domains with their health and usage. Also shows the impact of losing each domain now."""
    found = client.ask(client.topology.ShowTree, client.topology_pb.ShowTreeRequest(down_to=down_to))
    columns = (
        "domain",
        Column(name="health", is_state=True),
        Column(name="fill", rank=1, is_number=True),
        Column(name="size", rank=2, is_number=True),
        Column(name="data if lost", is_state=True),
        Column(name="quorum if lost", is_state=True),
        Column(name="notes", rank=3),
    )
    labels = _drawn(found.domains) if sink.on_terminal else _paths(found.domains)
    rows = (
        (
            label,
            one.health,
            f"{one.used_bytes / one.total_bytes:.0%}" if one.total_bytes else "-",
            format_bytes(one.total_bytes) if one.total_bytes else "-",
            _data(one.if_lost),
            "-" if one.level == "device" else _quorum(one.if_lost),
            ", ".join(one.notes) or "-",
        )
        for label, one in zip(labels, found.domains, strict=True)
    )
    sink.table(table("domains", columns, rows), as_document(found))
    if sink.on_terminal:  # a narrow one leaves out the column
        for line in _notes(found.domains):
            sink.note(line)
    if found.now.unreadable:
        sink.note(f"blocks of {', '.join(found.now.unreadable)} may already be unreadable; see `dwctl heal status`")
    if found.now.groups_stopped:
        sink.note(f"already without quorum: {_stopped(found.now)}; see `dwctl raft status`")
    for caveat in found.doubts:
        sink.note(f"the impact may be greater than shown: {caveat}")


@app.command(epilog="Example: dwctl topology goals; dwctl topology goals photos")
def goals(client: Client, sink: Output, bucket: Annotated[str, typer.Argument(help="Only this bucket.")] = "") -> None:
    """Show whether each bucket's survival goal is met, and why."""
    found: list[topology_pb2.GoalInfo] = []
    more = True
    while more:
        request = client.topology_pb.ListGoalsRequest(bucket=bucket, after=found[-1].bucket if found else "")
        page = client.ask(client.topology.ListGoals, request)
        found += page.goals
        more = page.more and bool(page.goals)
    rows = ((one.bucket, one.goal, one.state, "; ".join(filter(None, (one.reason, one.remedy)))) for one in found)
    columns = ("bucket", "goal", Column(name="state", is_state=True), "reason")
    sink.table(table("survival goals", columns, rows), {"goals": [as_document(one) for one in found]})
    if not found:
        sink.note("to set a goal, run: dwctl bucket survive BUCKET zone")


@app.command(epilog="Example: dwctl topology autopilot")
def autopilot(client: Client, sink: Output) -> None:
    """Show down nodes and when autopilot will remove them. If a removal is blocked, shows the reason."""
    found = client.ask(client.topology.ShowAutopilot, client.topology_pb.ShowAutopilotRequest())
    state = f"autopilot removes nodes that stay down for {format_duration(found.grace_seconds)}"
    off = "autopilot is off; turn it on with: dwctl settings set autopilot.enabled on"
    rows = (
        (one.name, when(one.down_since_unix_ms), one.waits_for or "nothing (next to be removed)") for one in found.nodes
    )
    made = table("nodes are down", ("node", Column(name="down since", rank=1), "held back by"), rows)
    sink.page([state if found.enabled else off], [made], as_document(found))


def _drawn(domains: Sequence[topology_pb2.FailureDomain]) -> list[str]:
    """Goes from the last row to the first, for a line is drawn down to each sibling that follows."""
    labels: list[str] = []
    follows: set[int] = set()
    for one in reversed(domains):
        stem = "".join("│ " if depth in follows else "  " for depth in range(1, one.depth))
        twig = "" if not one.depth else "├ " if one.depth in follows else "└ "
        name = one.name[:ID_CHARS] if one.level == "device" else one.name or "(none)"
        labels.append(f"{stem}{twig}{'' if one.level in {'node', 'device'} else one.level + ' '}{name}")
        follows = {depth for depth in follows if depth < one.depth} | {one.depth}
    return labels[::-1]


def _paths(domains: Sequence[topology_pb2.FailureDomain]) -> Iterator[str]:
    """Yields "eu/z1/n1", so that each line of a pipe stands by itself."""
    path: list[str] = []
    for one in domains:
        path[one.depth :] = [one.name or "-"]
        yield "/".join(path)


def _notes(domains: Sequence[topology_pb2.FailureDomain]) -> Iterator[str]:
    nodes = [one for one in domains if one.level == "node"]
    for note in dict.fromkeys(note for one in nodes for note in one.notes):
        yield f"{note}: {', '.join(one.name for one in nodes if note in one.notes)}"


def _data(cost: topology_pb2.LossCost) -> str:
    if not cost.HasField("fragments_spare"):
        return "-"
    return "unreadable" if cost.unreadable else f"safe, {cost.fragments_spare} spare"


def _quorum(cost: topology_pb2.LossCost) -> str:
    if not cost.HasField("votes_spare"):
        return "-"
    return f"lost: {_stopped(cost)}" if cost.groups_stopped else f"safe, {cost.votes_spare} spare"


def _stopped(cost: topology_pb2.LossCost) -> str:
    if cost.control_stopped:
        return "control"
    return counted(cost.groups_stopped, "group")

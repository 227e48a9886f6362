"""dwctl topology: shows the failure domains, and whether each bucket survives the failures that it should.

It also shows the state of autopilot, which automatically removes nodes that stay down.
"""

from collections.abc import Iterator, Sequence
from typing import Annotated

import typer

from dwctl.output import Output
from dwctl.session import Client, as_document
from dwctl.tables import ID_CHARS, Column, format_utc, table
from dwd.base.loss_outcomes import describe_outcome
from dwd.base.units import counted, format_bytes, format_duration
lazy from dwd.pb.admin.v1 import topology_pb2

app = typer.Typer(no_args_is_help=True)


@app.command(epilog="Example: dwctl topology tree; dwctl topology tree --down-to zone")
def tree(
    client: Client,
    sink: Output,
    down_to: Annotated[str, typer.Option(help="The lowest level to show: zone, rack, node or device.")] = "device",
) -> None:
    """Show the failure domains with their health and usage. Also shows the impact of losing each domain now."""
    reply = client.ask(client.topology.ShowTree, client.topology_pb.ShowTreeRequest(down_to=down_to))
    columns = (
        "domain",
        Column(name="health", is_state=True),
        Column(name="fill", rank=1, is_number=True),
        Column(name="size", rank=2, is_number=True),
        Column(name="data if lost", rank=1, is_state=True),
        Column(name="quorum if lost", rank=1, is_state=True),
        Column(name="notes", rank=3),
        Column(name="outcome if lost", is_state=True),
    )
    labels = _render_tree_labels(reply.domains) if sink.on_terminal else _list_paths(reply.domains)
    rows = (
        (
            label,
            domain.health,
            f"{domain.used_bytes / domain.total_bytes:.0%}" if domain.total_bytes else "-",
            format_bytes(domain.total_bytes) if domain.total_bytes else "-",
            _format_data_impact(domain),
            "-" if domain.level == "device" else _format_quorum_impact(domain),
            ", ".join(domain.notes) or "-",
            describe_outcome(domain.verdict) if domain.HasField("verdict") else "-",
        )
        for label, domain in zip(labels, reply.domains, strict=True)
    )
    sink.table(table("domains", columns, rows), as_document(reply))
    if sink.on_terminal:  # a narrow one leaves out the column
        for line in _format_node_notes(reply.domains):
            sink.note(line)
    if reply.now.unreadable:
        sink.note(f"blocks of {', '.join(reply.now.unreadable)} may already be unreadable; see `dwctl heal damaged`")
    if reply.now.groups_stopped:
        sink.note(f"already without quorum: {_format_stopped_groups(reply.now)}; see `dwctl raft status`")
    for caveat in reply.doubts:
        sink.note(f"the impact may be greater than shown: {caveat}")


@app.command(epilog="Example: dwctl topology goals; dwctl topology goals photos")
def goals(client: Client, sink: Output, bucket: Annotated[str, typer.Argument(help="Only this bucket.")] = "") -> None:
    """Show whether each bucket's survival goal is met, and why."""
    statuses: list[topology_pb2.GoalInfo] = []
    more = True
    while more:
        request = client.topology_pb.ListGoalsRequest(bucket=bucket, after=statuses[-1].bucket if statuses else "")
        page = client.ask(client.topology.ListGoals, request)
        statuses += page.goals
        more = page.more and bool(page.goals)
    rows = (
        (status.bucket, status.goal, status.state, "; ".join(filter(None, (status.reason, status.remedy))))
        for status in statuses
    )
    columns = ("bucket", "goal", Column(name="state", is_state=True), "reason")
    sink.table(table("survival goals", columns, rows), {"goals": [as_document(status) for status in statuses]})
    if not statuses:
        sink.note("to set a goal, run: dwctl bucket survive BUCKET zone")


@app.command(epilog="Example: dwctl topology autopilot")
def autopilot(client: Client, sink: Output) -> None:
    """Show down nodes and when autopilot will remove them. If a removal is blocked, shows the reason."""
    reply = client.ask(client.topology.ShowAutopilot, client.topology_pb.ShowAutopilotRequest())
    state = f"autopilot removes nodes that stay down for {format_duration(reply.grace_seconds)}"
    off = "autopilot is off; turn it on with: dwctl settings set autopilot.enabled on"
    rows = (
        (node.name, format_utc(node.down_since_unix_ms), node.waits_for or "nothing (next to be removed)")
        for node in reply.nodes
    )
    down_nodes = table("nodes are down", ("node", Column(name="down since", rank=1), "held back by"), rows)
    sink.page([state if reply.enabled else off], [down_nodes], as_document(reply))


def _render_tree_labels(domains: Sequence[topology_pb2.FailureDomain]) -> list[str]:
    """Returns each domain's label, prefixed with the lines that draw the tree.

    It works from the last row up, because a row's lines depend on whether siblings follow.
    """
    labels: list[str] = []
    follows: set[int] = set()
    for domain in reversed(domains):
        stem = "".join("│ " if depth in follows else "  " for depth in range(1, domain.depth))
        twig = "" if not domain.depth else "├ " if domain.depth in follows else "└ "
        name = domain.name[:ID_CHARS] if domain.level == "device" else domain.name or "(none)"
        labels.append(f"{stem}{twig}{'' if domain.level in {'node', 'device'} else domain.level + ' '}{name}")
        follows = {depth for depth in follows if depth < domain.depth} | {domain.depth}
    return labels[::-1]


def _list_paths(domains: Sequence[topology_pb2.FailureDomain]) -> Iterator[str]:
    """Yields full paths like "eu/z1/n1", so that each line of piped output is self-contained."""
    path: list[str] = []
    for domain in domains:
        path[domain.depth :] = [domain.name or "-"]
        yield "/".join(path)


def _format_node_notes(domains: Sequence[topology_pb2.FailureDomain]) -> Iterator[str]:
    nodes = [domain for domain in domains if domain.level == "node"]
    for note in dict.fromkeys(note for domain in nodes for note in domain.notes):
        yield f"{note}: {', '.join(domain.name for domain in nodes if note in domain.notes)}"


def _format_data_impact(domain: topology_pb2.FailureDomain) -> str:
    """Describes the spare fragments. The verdict decides, because it also knows shared disks and repaired blocks."""
    cost, outcomes = domain.if_lost, _list_outcomes(domain, "fragments")
    if outcomes:
        return "unreadable" if "lost" in outcomes else "unknown"
    if not cost.HasField("fragments_spare"):
        return "-"
    is_unreadable = cost.unreadable and not domain.HasField("verdict")
    return "unreadable" if is_unreadable else f"safe, {max(0, cost.fragments_spare)} spare"


def _format_quorum_impact(domain: topology_pb2.FailureDomain) -> str:
    cost = domain.if_lost
    if not cost.HasField("votes_spare"):
        return "-"
    if cost.groups_stopped:
        return f"lost: {_format_stopped_groups(cost)}"
    return "unknown" if _list_outcomes(domain, "metadata") else f"safe, {cost.votes_spare} spare"


def _list_outcomes(domain: topology_pb2.FailureDomain, need: str) -> set[str]:
    return {finding.outcome for finding in domain.verdict.findings if finding.need == need}


def _format_stopped_groups(cost: topology_pb2.LossCost) -> str:
    if cost.control_stopped:
        return "control"
    return counted(cost.groups_stopped, "group")

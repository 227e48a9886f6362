"""dwctl raft: inspects and operates the Raft groups."""

from typing import Annotated

import typer

from dwctl.commands.raft import raft_member
from dwctl.commands.raft.raft_status import fetch_raft_status, show_status
from dwctl.output import Output
from dwctl.session import GROUP_MAX, Client, ContextOption, GroupArgument, admin, as_document
from dwctl.tables import Column, table
from dwctl.views.raft_page import node_names_by_id
from dwd.base.errors import DwError
from dwd.base.units import format_bytes

app = typer.Typer(no_args_is_help=True)
app.add_typer(raft_member.app)
GroupsArgument = Annotated[
    list[int] | None,
    typer.Argument(
        min=0, max=GROUP_MAX, metavar="[GROUP]...", help="Show only these groups, in detail. 0 is the control group."
    ),
]


@app.command(epilog="Example: dwctl raft status 1 --watch")
def status(
    sink: Output,
    groups: GroupsArgument = None,
    watch: Annotated[bool, typer.Option("--watch", "-w", help="Refresh until interrupted.")] = False,
    context: ContextOption = None,
) -> None:
    """Show Raft groups with their leaders, members, progress and problems. Also shows logs and snapshot transfers."""
    show_status(sink, context, groups or [], watch=watch)


@app.command(epilog="Example: dwctl raft transfer 1 --to n3")
def transfer(
    client: Client,
    sink: Output,
    group: GroupArgument,
    to: Annotated[
        str, typer.Option(help="Name or ID of the voter to become leader; default: the best candidate.")
    ] = "",
) -> None:
    """Transfer a group's leadership to another voter. Returns once the new leader has taken over."""
    request = client.raft_pb.TransferLeadershipRequest(group=group, node=to)
    reply = client.change(client.raft.TransferLeadership, request)
    names = node_names_by_id(fetch_raft_status(client, [group]))
    leader = names.get(reply.leader, reply.leader)
    if reply.leader == reply.previous:
        text = f"{leader} is already the leader of group {group}"
    else:
        previous = names.get(reply.previous, reply.previous)
        text = f"transferred leadership of group {group} from {previous} to {leader} in {reply.seconds * 1000:.0f} ms"
    sink.print_result(as_document(reply), text)


@app.command(epilog="Example: dwctl raft compact 0 --node n2")
def compact(
    sink: Output,
    group: GroupArgument,
    node: Annotated[str, typer.Option(help="Only on this node (name or ID).")] = "",
    context: ContextOption = None,
) -> None:
    """Compact a group's log now. Removes the entries that are in durable state and that its followers have received."""
    with admin(context) as client:
        replicas = client.change(
            client.raft.CompactGroup, client.raft_pb.CompactGroupRequest(group=group, node=node)
        ).nodes
        names = node_names_by_id(fetch_raft_status(client, [group]))
    columns = (
        "node",
        Column(name="entries cut", is_number=True),
        Column(name="bytes cut", is_number=True),
        Column(name="log begins at", rank=1, is_number=True),
        Column(name="applied", rank=1, is_number=True),
        "error",
    )
    rows = (
        (
            names.get(n.node, n.node),
            f"{n.entries_removed:,}",
            format_bytes(n.bytes_removed),
            str(n.first_index),
            str(n.applied_index),
            n.error or "-",
        )
        for n in replicas
    )
    sink.table(table("replicas", columns, rows), {"nodes": [as_document(n) for n in replicas]})
    failed = [n for n in replicas if n.error]
    if failed:
        raise DwError(
            "raft.compact_failed",
            f"compaction failed on {', '.join(sorted(names.get(n.node, n.node) for n in failed))}: {failed[0].error}",
            hint=f"check `dwctl raft status {group}`, then retry",
        )

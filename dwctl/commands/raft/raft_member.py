"""dwctl raft member: manages the voters and learners of a Raft group."""

import time
from typing import Annotated

import typer

from dwctl.commands.raft.raft_status import fetch_raft_status
from dwctl.invocation import current_invocation
from dwctl.output import Output, confirm
from dwctl.session import Client, GroupArgument, YesFlag, as_document
from dwctl.tables import table
from dwctl.views import raft_page
from dwd.base.errors import Conflict, DeadlineExceeded, OutcomeUnknown, Unavailable
from dwd.base.frozen import frozen
lazy from dwd.pb.admin.v1 import consensus_pb2

app = typer.Typer(
    name="member",
    help=(
        "Manage the voters and learners of a Raft group. A manual change pins the group's membership until you "
        "run `dwctl raft member auto GROUP`."
    ),
    no_args_is_help=True,
)
WAIT_SECONDS = 300.0
POLL_SECONDS = 0.3
NodeArgument = Annotated[str, typer.Argument(help="Node name or ID.")]
WaitFlag = Annotated[
    bool, typer.Option("--wait/--no-wait", help="Wait until the membership change is complete, or return immediately.")
]
DryRunFlag = Annotated[bool, typer.Option("--dry-run", help="Show what would be done, without changing anything.")]
ForceFlag = Annotated[
    bool, typer.Option("--force", help="Proceed even if the group would tolerate fewer node failures.")
]


@frozen
class ChangeFlags:
    """The options shared by commands that change membership."""

    dry_run: DryRunFlag = False
    force: ForceFlag = False
    yes: YesFlag = False
    wait: WaitFlag = True


@app.command("list", epilog="Example: dwctl raft member list 0")
def list_(client: Client, sink: Output, group: GroupArgument) -> None:
    """List a group's members and their roles."""
    status = fetch_raft_status(client, [group])
    (shown,) = status.groups
    sink.table(raft_page.members_table(status), as_document(shown))
    if shown.doing and not sink.as_json:
        sink.note(f"in progress: {shown.doing}")


@app.command(epilog="Example: dwctl raft member add 1 n4 --role voter")
def add(
    client: Client,
    sink: Output,
    flags: ChangeFlags,
    group: GroupArgument,
    node: NodeArgument,
    role: Annotated[str, typer.Option(help="learner, voter or witness.")] = "learner",
) -> None:
    """Add a replica of the group on a node. It joins as a learner. A voter is promoted once it has caught up."""
    _change_members(client, sink, flags, "ADD", group, node, role)


@app.command(epilog="Example: dwctl raft member promote 1 n4")
def promote(client: Client, sink: Output, flags: ChangeFlags, group: GroupArgument, node: NodeArgument) -> None:
    """Promote a learner to voter once it has caught up."""
    _change_members(client, sink, flags, "PROMOTE", group, node)


@app.command(epilog="Example: dwctl raft member demote 1 n2")
def demote(client: Client, sink: Output, flags: ChangeFlags, group: GroupArgument, node: NodeArgument) -> None:
    """Demote a voter to learner.

    It keeps its replica but no longer counts toward quorum. A leader transfers leadership first.
    """
    _change_members(client, sink, flags, "DEMOTE", group, node)


@app.command(epilog="Example: dwctl raft member remove 1 n2 --dry-run")
def remove(client: Client, sink: Output, flags: ChangeFlags, group: GroupArgument, node: NodeArgument) -> None:
    """Remove a node's replica from the group. A leader transfers leadership first."""
    _change_members(client, sink, flags, "REMOVE", group, node)


@app.command(epilog="Example: dwctl raft member auto 1 --voters 3+2")
def auto(
    client: Client,
    sink: Output,
    flags: Annotated[ChangeFlags, "dry_run", "yes", "wait"],
    group: GroupArgument,
    voters: Annotated[
        str,
        typer.Option(
            help="5: all voters of a shard store its data. 3+2: two of them store only the log. Default: unchanged."
        ),
    ] = "",
) -> None:
    """Return a group to automatic membership, spread across zones."""
    _change_members(client, sink, flags, "AUTO", group, voters=voters)


def _change_members(
    client: Client,
    sink: Output,
    flags: ChangeFlags,
    verb: str,
    group: int,
    node: str = "",
    role: str = "",
    voters: str = "",
) -> None:
    pb = client.raft_pb
    kind = pb.ChangeMembersRequest.Verb.Value(verb)
    request = pb.ChangeMembersRequest(
        group=group, verb=kind, node=node, role=role, voters=voters, force=flags.force, dry_run=True
    )
    shows_plan = flags.dry_run or not flags.yes
    if shows_plan:
        plan = client.ask(client.raft.ChangeMembers, request)
        _show_plan(client, plan, sink, dry_run=flags.dry_run)
        if flags.dry_run:
            return
        confirm(f"Change the members of group {group}?", yes=flags.yes)
    request.dry_run = False
    change = client.change(client.raft.ChangeMembers, request)
    if flags.wait and change.wanted:  # a group without a leader reports no target members
        _follow_change(client, change, sink)
    summary = f"group {group}: membership is {'pinned' if change.membership == 'pinned' else 'automatic'}"
    sink.print_result(as_document(change), summary + ("" if flags.wait else "; see `dwctl raft status`"))
    for remark in () if shows_plan else change.remarks:
        sink.note(remark)


def _show_plan(client: Client, plan: consensus_pb2.ChangeMembersReply, sink: Output, *, dry_run: bool) -> None:
    """Shows the planned members, as a table for a dry run or as a note before confirmation."""
    names = raft_page.node_names_by_id(fetch_raft_status(client, [plan.group]))
    rows = [(names.get(member.node, member.node), member.role, member.node) for member in plan.wanted]
    if dry_run:
        sink.table(table("members", ("node", "role", "id"), rows), as_document(plan))
    else:
        text = ", ".join(f"{name} ({role})" for name, role, _ in rows)
        sink.note(f"group {plan.group} would be {plan.membership}: {text}")
    for remark in plan.remarks:
        sink.note(remark)


def _follow_change(client: Client, change: consensus_pb2.ChangeMembersReply, sink: Output) -> None:
    """Waits until a membership change that the cluster has accepted is complete.

    If the user interrupts or the connection is lost, tells the user that the change continues in the background.
    """
    see = f"see `dwctl raft status {change.group} --watch`"
    try:
        _wait_for_members(client, change, sink)
    except KeyboardInterrupt:
        sink.report_interrupt("the membership change continues in the background", see)
        raise
    except (Unavailable, DeadlineExceeded) as error:
        raise OutcomeUnknown(
            "raft.members_pending",
            f"the membership change continues, but its progress is unknown: {error.message}",
            hint=see,
        ) from error


def _wait_for_members(client: Client, change: consensus_pb2.ChangeMembersReply, sink: Output) -> None:
    """Polls until the group has the requested members.

    Raises OutcomeUnknown on timeout, and Conflict if another request changes the membership.
    """
    wanted = {member.node: member.role for member in change.wanted}
    deadline = current_invocation().deadline(WAIT_SECONDS)
    accepted = False
    with sink.report_steps() as step:
        while True:
            (group,) = fetch_raft_status(client, [change.group]).groups
            actual = {member.node: member.role for member in group.members}
            accepted = accepted or group.membership == change.membership
            if accepted and group.membership not in {"", change.membership}:
                raise Conflict(
                    "raft.members_changed",
                    f"another request changed the membership of group {change.group} in the meantime",
                    hint=f"see `dwctl raft member list {change.group}`",
                )
            witnesses_match = ("witness" in actual.values()) == ("witness" in wanted.values())
            converged = (
                (change.membership == "auto" and witnesses_match)
                or (change.group == 0 and not group.doing)
                or actual == wanted
            )
            if accepted and group.leader and not group.joint and not group.doing and converged:
                return
            if time.monotonic() > deadline:
                raise OutcomeUnknown(
                    "raft.members_pending",
                    f"the membership change is not complete yet: {group.doing or 'the group has no leader'}",
                    hint="the change continues in the background; see `dwctl raft status --watch`",
                )
            step(group.doing or "waiting for the leader")
            time.sleep(POLL_SECONDS)

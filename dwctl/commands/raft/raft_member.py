"""dwctl raft member: who votes and who listens in a group."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING, Annotated

import typer

from dwctl.commands.raft.raft_status import ask_status
from dwctl.invocation import current
from dwctl.output import Output, confirm
from dwctl.session import Client, GroupArgument, YesFlag, as_document
from dwctl.tables import table
from dwctl.views import raft_page
from dwd.base.errors import Conflict, DeadlineExceeded, OutcomeUnknown, Unavailable
from dwd.base.frozen import frozen

if TYPE_CHECKING:
    from dwd.pb.admin.v1 import consensus_pb2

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
    """How a change of members is made and followed."""

    dry_run: DryRunFlag = False
    force: ForceFlag = False
    yes: YesFlag = False
    wait: WaitFlag = True


@app.command("list", epilog="Example: dwctl raft member list 0")
def list_(client: Client, sink: Output, group: GroupArgument) -> None:
    """List a group's members and their roles."""
    found = ask_status(client, [group])
    (shown,) = found.groups
    sink.table(raft_page.members(found), as_document(shown))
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
    _change(client, sink, flags, "ADD", group, node, role)


@app.command(epilog="Example: dwctl raft member promote 1 n4")
def promote(client: Client, sink: Output, flags: ChangeFlags, group: GroupArgument, node: NodeArgument) -> None:
    """Promote a learner to voter once it has caught up."""
    _change(client, sink, flags, "PROMOTE", group, node)


@app.command(epilog="Example: dwctl raft member demote 1 n2")
def demote(client: Client, sink: Output, flags: ChangeFlags, group: GroupArgument, node: NodeArgument) -> None:
    """Demote a voter to learner.

    It keeps its replica but no longer counts toward quorum. A leader transfers leadership first.
    """
    _change(client, sink, flags, "DEMOTE", group, node)


@app.command(epilog="Example: dwctl raft member remove 1 n2 --dry-run")
def remove(client: Client, sink: Output, flags: ChangeFlags, group: GroupArgument, node: NodeArgument) -> None:
    """Remove a node's replica from the group. A leader transfers leadership first."""
    _change(client, sink, flags, "REMOVE", group, node)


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
    _change(client, sink, flags, "AUTO", group, voters=voters)


def _change(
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
        _show(client, plan, sink, dry_run=flags.dry_run)
        if flags.dry_run:
            return
        confirm(f"Change the members of group {group}?", yes=flags.yes)
    request.dry_run = False
    done = client.change(client.raft.ChangeMembers, request)
    if flags.wait and done.wanted:  # a group without a leader names none
        _follow(client, done, sink)
    summary = f"group {group}: membership is {'pinned' if done.membership == 'pinned' else 'automatic'}"
    sink.value(as_document(done), summary + ("" if flags.wait else "; see `dwctl raft status`"))
    for remark in () if shows_plan else done.remarks:
        sink.note(remark)


def _show(client: Client, plan: consensus_pb2.ChangeMembersReply, sink: Output, *, dry_run: bool) -> None:
    """The members there would be: as the answer of a dry run, else for whoever has to confirm."""
    names = raft_page.names_of(ask_status(client, [plan.group]))
    rows = [(names.get(member.node, member.node), member.role, member.node) for member in plan.wanted]
    if dry_run:
        sink.table(table("members", ("node", "role", "id"), rows), as_document(plan))
    else:
        text = ", ".join(f"{name} ({role})" for name, role, _ in rows)
        sink.note(f"group {plan.group} would be {plan.membership}: {text}")
    for remark in plan.remarks:
        sink.note(remark)


def _follow(client: Client, done: consensus_pb2.ChangeMembersReply, sink: Output) -> None:
    """The change is made by now, so neither an interrupt nor a lost node may read as if nothing had happened."""
    see = f"see `dwctl raft status {done.group} --watch`"
    try:
        _wait(client, done, sink)
    except KeyboardInterrupt:
        sink.interrupted("the membership change continues in the background", see)
        raise
    except (Unavailable, DeadlineExceeded) as error:
        raise OutcomeUnknown(
            "raft.members_pending",
            f"the membership change continues, but its progress is unknown: {error.message}",
            hint=see,
        ) from error


def _wait(client: Client, done: consensus_pb2.ChangeMembersReply, sink: Output) -> None:
    """Until the group's leader has brought the members there. Raises OutcomeUnknown; Conflict when somebody changed
    them again.
    """
    wanted = {member.node: member.role for member in done.wanted}
    deadline = current().deadline(WAIT_SECONDS)
    taken_up = False
    with sink.steps() as step:
        while True:
            (found,) = ask_status(client, [done.group]).groups
            there = {member.node: member.role for member in found.members}
            taken_up = taken_up or found.membership == done.membership
            if taken_up and found.membership not in {"", done.membership}:
                raise Conflict(
                    "raft.members_changed",
                    f"another request changed the membership of group {done.group} in the meantime",
                    hint=f"see `dwctl raft member list {done.group}`",
                )
            alike = ("witness" in there.values()) == ("witness" in wanted.values())
            arrived = (done.membership == "auto" and alike) or (done.group == 0 and not found.doing) or there == wanted
            if taken_up and found.leader and not found.joint and not found.doing and arrived:
                return
            if time.monotonic() > deadline:
                raise OutcomeUnknown(
                    "raft.members_pending",
                    f"the membership change is not complete yet: {found.doing or 'the group has no leader'}",
                    hint="the change continues in the background; see `dwctl raft status --watch`",
                )
            step(found.doing or "waiting for the leader")
            time.sleep(POLL_SECONDS)

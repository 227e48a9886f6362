"""dwctl group: manages groups of users who share policies."""

from typing import Annotated

import typer

from dwctl.output import Output, confirm
from dwctl.session import Client, YesFlag, as_document
from dwctl.tables import table
lazy from dwd.pb.admin.v1 import iam_pb2

app = typer.Typer(no_args_is_help=True)
NameArgument = Annotated[str, typer.Argument(help="The group's name.")]
UsersArgument = Annotated[list[str], typer.Argument(help="The users.")]


@app.command(epilog="Example: dwctl group create analysts --policy readonly --user ann")
def create(
    client: Client,
    sink: Output,
    name: NameArgument,
    policy: Annotated[list[str] | None, typer.Option(help="A policy to attach; repeatable.")] = None,
    user: Annotated[list[str] | None, typer.Option(help="A member; repeatable.")] = None,
) -> None:
    """Create a group."""
    _print_group(
        sink, client.change(client.iam.CreateIamGroup, client.iam_pb.IamGroup(name=name, policies=policy, users=user))
    )


@app.command("list", epilog="Example: dwctl group list")
def list_(client: Client, sink: Output) -> None:
    """List groups with their policies and members."""
    reply = client.ask(client.iam.ListIamGroups, client.iam_pb.ListIamRequest())
    rows = (
        (_format_name(group), ", ".join(_list_policies(group)) or "-", ", ".join(group.users) or "-")
        for group in reply.groups
    )
    sink.table(table("groups", ("name", "policies", "members"), rows), as_document(reply))


@app.command(epilog="Example: dwctl group add analysts bob")
def add(client: Client, sink: Output, name: NameArgument, users: UsersArgument) -> None:
    """Add users to a group."""
    _print_group(
        sink, client.change(client.iam.SetIamGroup, client.iam_pb.SetIamGroupRequest(name=name, add_users=users))
    )


@app.command(epilog="Example: dwctl group remove analysts bob")
def remove(client: Client, sink: Output, name: NameArgument, users: UsersArgument) -> None:
    """Remove users from a group."""
    _print_group(
        sink, client.change(client.iam.SetIamGroup, client.iam_pb.SetIamGroupRequest(name=name, remove_users=users))
    )


@app.command(epilog="Example: dwctl group delete analysts --yes")
def delete(client: Client, sink: Output, name: NameArgument, yes: YesFlag = False) -> None:
    """Delete a group. It must have no members."""
    confirm(f"Delete group {name}?", yes=yes, name=name)
    client.change(client.iam.DeleteIamGroup, client.iam_pb.IamName(name=name))
    sink.print_result({"deleted": name}, f"deleted group {name}")


def _format_name(group: iam_pb2.IamGroup) -> str:
    return f"{group.name} (disabled)" if group.disabled else group.name


def _list_policies(group: iam_pb2.IamGroup) -> list[str]:
    return [*group.policies, *(f"{name} (inline)" for name in group.inline_policies)]


def _print_group(sink: Output, group: iam_pb2.IamGroup) -> None:
    policies, users = (", ".join(names) or "none" for names in (_list_policies(group), group.users))
    notes = "".join(f"\nit replaces _own-buckets for {user}" for user in group.lost_own_buckets)
    sink.print_result(
        as_document(group), f"group {_format_name(group)}\n  policies  {policies}\n  members   {users}{notes}"
    )

"""dwctl role: manages the roles that users and workloads assume through STS."""

from typing import Annotated

import typer

from dwctl.iam_details import list_details
from dwctl.output import Output, confirm
from dwctl.session import Client, YesFlag, as_document
from dwctl.tables import Column, table
from dwd.base.quantities import parse_duration
from dwd.base.units import format_duration
lazy from dwd.pb.admin.v1 import iam_pb2

app = typer.Typer(no_args_is_help=True)
NameArgument = Annotated[str, typer.Argument(help="The role's name.")]
ClaimOption = Annotated[
    list[str] | None,
    typer.Option(
        metavar="CLAIM=PATTERN",
        help="A condition on tokens; repeatable. Each claim must match one of its patterns, which can have * and ?.",
    ),
]
DurationOption = Annotated[str, typer.Option(metavar="DURATION", help="The longest session, from 15m to 12h.")]


@app.command(
    epilog="Example: dwctl role create etl --policy readwrite --provider k8s --claim 'sub=system:serviceaccount:etl:*'"
)
def create(
    client: Client,
    sink: Output,
    name: NameArgument,
    policy: Annotated[list[str] | None, typer.Option(help="A policy to attach; repeatable.")] = None,
    user: Annotated[list[str] | None, typer.Option(help="A user who may assume the role; repeatable.")] = None,
    provider: Annotated[str, typer.Option(help="The OIDC provider whose tokens may assume it. Requires --claim.")] = "",
    claim: ClaimOption = None,
    max_duration: DurationOption = "1h",
) -> None:
    """Create a role."""
    request = client.iam_pb.CreateIamRoleRequest(
        name=name,
        policies=policy,
        users=user,
        provider=provider,
        claims=claim,
        seconds_max=_parse_seconds(max_duration),
    )
    _print_role(sink, client.change(client.iam.CreateIamRole, request))


@app.command("list", epilog="Example: dwctl role list")
def list_(client: Client, sink: Output) -> None:
    """List roles with their policies, and who may assume them."""
    reply = client.ask(client.iam.ListIamRoles, client.iam_pb.ListIamRequest())
    rows = (
        (
            role.name,
            "yes" if role.enabled else "no",
            format_duration(role.seconds_max),
            ", ".join([*role.policies, *(f"{name} (inline)" for name in sorted(role.details.inline_policies))]) or "-",
            _describe_principals(role),
        )
        for role in reply.roles
    )
    columns = ("name", "enabled", Column(name="longest", rank=1), "policies", "assumed by")
    sink.table(table("roles", columns, rows), as_document(reply))


@app.command(epilog="Example: dwctl role show etl")
def show(client: Client, sink: Output, name: NameArgument) -> None:
    """Show a role with its policies, and who may assume it."""
    _print_role(sink, client.ask(client.iam.GetIamRole, client.iam_pb.IamName(name=name)))


@app.command("set", epilog="Example: dwctl role set etl --add-user ann --max-duration 4h")
def set_(
    client: Client,
    sink: Output,
    name: NameArgument,
    add_user: Annotated[list[str] | None, typer.Option(help="Let this user assume the role; repeatable.")] = None,
    remove_user: Annotated[list[str] | None, typer.Option(help="No longer let this user do so; repeatable.")] = None,
    claim: ClaimOption = None,
    max_duration: DurationOption = "",
) -> None:
    """Change who may assume a role, and for how long. --claim replaces all conditions and revokes all sessions."""
    request = client.iam_pb.SetIamRoleRequest(
        name=name, add_users=add_user, remove_users=remove_user, claims=claim, seconds_max=_parse_seconds(max_duration)
    )
    if claim:
        request.seen_sha256 = client.ask(client.iam.GetIamRole, client.iam_pb.IamName(name=name)).claims_sha256
    _print_role(sink, client.change(client.iam.SetIamRole, request))


@app.command(epilog="Example: dwctl role enable etl")
def enable(client: Client, sink: Output, name: NameArgument) -> None:
    """Enable a disabled role."""
    _print_role(sink, client.change(client.iam.SetIamRole, client.iam_pb.SetIamRoleRequest(name=name, enabled=True)))


@app.command(epilog="Example: dwctl role disable etl --yes")
def disable(client: Client, sink: Output, name: NameArgument, yes: YesFlag = False) -> None:
    """Disable a role, and revoke its sessions."""
    confirm(f"Disable role {name}?", yes=yes)
    _print_role(sink, client.change(client.iam.SetIamRole, client.iam_pb.SetIamRoleRequest(name=name, enabled=False)))


@app.command("revoke-sessions", epilog="Example: dwctl role revoke-sessions etl --yes")
def revoke_sessions(client: Client, sink: Output, name: NameArgument, yes: YesFlag = False) -> None:
    """Revoke all sessions of a role. Whoever may assume it can get a new one."""
    confirm(f"Revoke all sessions of role {name}?", yes=yes)
    role = client.change(client.iam.SetIamRole, client.iam_pb.SetIamRoleRequest(name=name, revoke_sessions=True))
    sink.print_result(as_document(role), f"revoked all sessions of role {name}")


@app.command(epilog="Example: dwctl role delete etl --yes")
def delete(client: Client, sink: Output, name: NameArgument, yes: YesFlag = False) -> None:
    """Delete a role, which ends its sessions."""
    confirm(f"Delete role {name}?", yes=yes, name=name)
    client.change(client.iam.DeleteIamRole, client.iam_pb.IamName(name=name))
    sink.print_result({"deleted": name}, f"deleted role {name}")


def _parse_seconds(duration: str) -> int:
    """Parses a duration into seconds, clamped to fit the request's integer field. Returns 0 for empty text.

    The node, not dwctl, checks the range of the duration, so that the error can state the valid range.
    """
    return min(max(parse_duration(duration), 1), 2**31) if duration else 0


def _describe_principals(role: iam_pb2.IamRole) -> str:
    tokens = [f"tokens of {role.provider} with {' '.join(role.claims)}"] if role.provider else []
    users = ["every user"] if role.details.any_user else [f"user {name}" for name in role.users]
    return ", ".join([*users, *tokens]) or "nobody"


def _print_role(sink: Output, role: iam_pb2.IamRole) -> None:
    lines = (
        f"role {role.name}, {'enabled' if role.enabled else 'disabled'}",
        f"  ARN         {role.arn}",
        f"  policies    {', '.join(role.policies) or 'none'}",
        f"  assumed by  {_describe_principals(role)}",
        f"  sessions    up to {format_duration(role.seconds_max)}",
        *(f"  {label:<12}{text}" for label, text in list_details(role.details)),
    )
    sink.print_result(as_document(role), "\n".join(lines))

"""dwctl user: manages S3 users and their quotas."""

from typing import Annotated

import typer

from dwctl.buckets import iter_buckets
from dwctl.commands.objects.key import describe_key_state
from dwctl.iam_details import list_details
from dwctl.output import Output, confirm
from dwctl.quotas import add_quota_command
from dwctl.session import Client, YesFlag, as_document
from dwctl.tables import Column, format_utc, table
from dwctl.users import iter_users
from dwd.base.errors import NotFound

app = typer.Typer(no_args_is_help=True)
NameArgument = Annotated[str, typer.Argument(help="The user's name, or their login in the directory.")]
_CREATE_BUCKETS = "Whether the user has the policy _own-buckets, to create buckets and use them."


@app.command(epilog="Example: dwctl user create ann")
def create(
    client: Client,
    sink: Output,
    name: Annotated[str, typer.Argument(help="The user's name.")],
    administrator: Annotated[bool, typer.Option("--admin", help="Give the user access to every bucket.")] = False,
    create_buckets: Annotated[bool, typer.Option(help=_CREATE_BUCKETS)] = True,
) -> None:
    """Create a user. Add access keys with `dwctl key create`."""
    request = client.pb.CreateUserRequest(name=name, admin=administrator, no_new_buckets=not create_buckets)
    user = client.change(client.stub.CreateUser, request)
    sink.print_result(as_document(user), f"created user {user.name}\nnext: dwctl key create {user.name}")


@app.command("list", epilog="Example: dwctl user list")
def list_(client: Client, sink: Output) -> None:
    """List users and their access keys. Secrets are not shown."""
    users = list(iter_users(client))
    rows = (
        (
            f"{u.name} ({u.ldap_login})" if u.ldap_login else u.name,
            "yes" if u.admin else "no",
            ("suspended" if u.ldap_suspended else "yes") if u.enabled else "no",
            format_utc(u.created_unix_ms),
            ", ".join(k.id + f" ({describe_key_state(k)})".removesuffix(" (enabled)") for k in u.keys) or "-",
        )
        for u in users
    )
    columns = ("name", Column(name="admin", rank=1), "enabled", Column(name="created", rank=2), "keys")
    sink.table(table("users", columns, rows), {"users": [as_document(u) for u in users]})


add_quota_command(
    app,
    "user",
    about="Show or set the combined quota for a user's buckets.",
    example="dwctl user quota ann --bytes 2TiB",
)


@app.command(epilog="Example: dwctl user show ann")
def show(client: Client, sink: Output, name: NameArgument) -> None:
    """Show a user with their access keys and buckets. Secrets are not shown."""
    users = client.ask(client.stub.ListUsers, client.pb.ListUsersRequest(name=name)).users
    login = name.removeprefix("ldap:").casefold() or None
    user = next((each for each in users if each.name == name or each.ldap_login.casefold() == login), None)
    if user is None:
        raise NotFound("user.not_found", f"user {name} not found", hint="see `dwctl user list`")
    owned = list(iter_buckets(client, without_usage=True, owner=user.name))
    title = "administrator" if user.admin else "user"
    state = "enabled" if user.enabled else "disabled"
    lines = [f"{title} {user.name}, {state}, created {format_utc(user.created_unix_ms)}"]
    lines += [
        f"key       {key.id}  {describe_key_state(key)}  created {format_utc(key.created_unix_ms)}" for key in user.keys
    ]
    from_directory = {"login": user.ldap_login, "suspended": user.ldap_suspended}
    lines += [f"{label:<10}{text}" for label, text in from_directory.items() if text]
    if user.ldap_login_withheld:
        lines.append("has no ${ldap:username}, because somebody else had this login; see `dwctl user set --help`")
    linked = {"policies": user.policies, "groups": user.groups, "roles": user.roles}
    lines += [f"{kind:<10}{', '.join(names)}" for kind, names in linked.items() if names]
    lines += [f"{label:<10}{text}" for label, text in list_details(user.details)]
    lines += ["may call the IAM API"] if user.iam_api else []
    lines += ["may assume a placeholder role, as in MinIO"] * user.minio_compatible
    granted = [bucket.name for bucket in owned if not bucket.without_grant]
    lines.append(f"buckets   {', '.join(bucket.name for bucket in owned) or 'none'}")
    lines += [f"granted   {', '.join(granted) or 'none'}"] if owned else []
    sink.print_result({**as_document(user), "buckets": [bucket.name for bucket in owned]}, "\n".join(lines))


@app.command("set", epilog="Example: dwctl user set ann --no-create-buckets")
def set_(
    client: Client,
    sink: Output,
    name: NameArgument,
    create_buckets: Annotated[
        bool | None, typer.Option("--create-buckets/--no-create-buckets", help=_CREATE_BUCKETS)
    ] = None,
    minio_compatible: Annotated[
        bool | None,
        typer.Option("--minio-compatible/--no-minio-compatible", help="Whether AssumeRole accepts a placeholder role."),
    ] = None,
    iam_api: Annotated[
        bool | None,
        typer.Option(
            "--iam-api/--no-iam-api", help="Whether the user may manage users and policies, and so reach every bucket."
        ),
    ] = None,
    inherit_login: Annotated[
        bool, typer.Option("--inherit-login", help="Give a person the home folders of those who had their login.")
    ] = False,
) -> None:
    """Set whether a user may create buckets, call the IAM API, or assume a placeholder role."""
    if create_buckets is None and minio_compatible is None and iam_api is None and not inherit_login:
        raise typer.BadParameter(
            "pass --create-buckets, --minio-compatible, --iam-api, one of their --no- forms, or --inherit-login"
        )
    no_new_buckets = None if create_buckets is None else not create_buckets
    request = client.pb.SetUserRequest(
        name=name,
        no_new_buckets=no_new_buckets,
        minio_compatible=minio_compatible,
        iam_api=iam_api,
        inherit_login=inherit_login,
    )
    user = client.change(client.stub.SetUser, request)
    role = ", and may assume a placeholder role" * user.minio_compatible
    where = "only where a policy allows it" if user.no_new_buckets else "unless a policy denies it"
    lines = [] if create_buckets is None and minio_compatible is None else [f"may create buckets {where}{role}"]
    lines += [] if iam_api is None else [f"{'may' if user.iam_api else 'may not'} call the IAM API"]
    lines += [f"has the home folders of the login {user.ldap_login}"] if inherit_login else []
    sink.print_result(as_document(user), "\n".join(f"user {name} {line}" for line in lines))


def _set_enabled(client: Client, sink: Output, name: str, *, enabled: bool) -> None:
    user = client.change(client.stub.SetUser, client.pb.SetUserRequest(name=name, enabled=enabled))
    sink.print_result(as_document(user), f"user {name} is {'enabled' if enabled else 'disabled'}")


@app.command(epilog="Example: dwctl user enable ann")
def enable(client: Client, sink: Output, name: NameArgument) -> None:
    """Enable a disabled user."""
    _set_enabled(client, sink, name, enabled=True)


@app.command(epilog="Example: dwctl user disable ann --yes")
def disable(client: Client, sink: Output, name: NameArgument, yes: YesFlag = False) -> None:
    """Disable a user. All of the user's access keys are rejected."""
    confirm(f"Disable all access for user {name}?", yes=yes, scripts_pass=True)
    _set_enabled(client, sink, name, enabled=False)


@app.command(epilog="Example: dwctl user delete ann --yes")
def delete(client: Client, sink: Output, name: NameArgument, yes: YesFlag = False) -> None:
    """Delete a user and their access keys. The user must not own any buckets."""
    confirm(f"Delete user {name} and all their access keys?", yes=yes, name=name)
    client.change(client.stub.DeleteUser, client.pb.DeleteUserRequest(name=name))
    sink.print_result({"deleted": name}, f"deleted user {name}")

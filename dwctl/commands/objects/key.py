"""dwctl key: manages the S3 access keys of users."""

from typing import Annotated

import typer

from dwctl.commands.objects.policy import indent_json, read_policy, warn_of_other_meaning
from dwctl.credentials import now_unix_ms
from dwctl.files import convert_file_errors
from dwctl.output import Output, confirm
from dwctl.session import Client, YesFlag, as_document
from dwctl.tables import Column, format_utc, table
from dwctl.users import iter_users
from dwd.base.errors import InvalidArgument
from dwd.base.instants import parse_time
from dwd.base.user_files import read_secret
lazy from dwd.pb.admin.v1 import admin_pb2

app = typer.Typer(no_args_is_help=True)
IdArgument = Annotated[str, typer.Argument(help="The access key ID.")]


@app.command(epilog="Example: dwctl key create ann --expires 90d")
def create(
    client: Client,
    sink: Output,
    user: Annotated[str, typer.Argument(help="The user to create the key for.")],
    given_id: Annotated[str, typer.Option("--id", help="The ID of a key that applications already have.")] = "",
    secret_file: Annotated[
        str | None, typer.Option(help="With --id: file whose first line is the secret; - reads standard input.")
    ] = None,
    expires: Annotated[
        str | None, typer.Option(metavar="WHEN", help="A time, or a duration from now such as 90d.")
    ] = None,
    policy_file: Annotated[
        str | None, typer.Option(help="An IAM policy that limits the key to a part of the user's rights.")
    ] = None,
) -> None:
    """Create an access key. The secret is shown only once."""
    if bool(given_id) != (secret_file is not None):
        raise InvalidArgument(
            "dwctl.usage", "--id and --secret-file are required together", hint="pass both or neither"
        )
    request = client.pb.CreateAccessKeyRequest(user=user, id=given_id)
    if secret_file is not None:
        with convert_file_errors(secret_file):
            request.secret = read_secret(secret_file, key_id=given_id)
    if expires is not None:
        request.expires_unix_ms = parse_time(expires, now_unix_ms(), ahead=True)
    if policy_file is not None:
        request.policy = read_policy(policy_file)
    key = client.change(client.stub.CreateAccessKey, request)
    lines = [f"access key {key.id}"]
    lines += [f"expires    {format_utc(key.expires_unix_ms)}"] if key.expires_unix_ms else []
    lines += [f"secret     {key.secret}", "Save the secret now: it is not shown again."] if key.secret else []
    sink.print_result(as_document(key), "\n".join(lines))
    warn_of_other_meaning(client, sink, request.policy)


@app.command("list", epilog="Example: dwctl key list")
def list_(client: Client, sink: Output) -> None:
    """List access keys, with their limits and their last use in this region."""
    keys = [key for user in iter_users(client, with_keys=True) for key in user.keys]
    rows = (
        (
            access_key.id,
            access_key.user,
            describe_key_state(access_key),
            "yes" if access_key.has_policy else "no",
            _format_time(access_key.expires_unix_ms),
            _format_time(access_key.last_used_unix_ms),
        )
        for access_key in keys
    )
    columns = ("id", "user", "state", Column(name="policy", rank=1), "expires", "last used")
    sink.table(table("keys", columns, rows), {"keys": [as_document(access_key) for access_key in keys]})


@app.command(epilog="Example: dwctl key show DWAKEXAMPLE")
def show(client: Client, sink: Output, key: IdArgument) -> None:
    """Show an access key with its policy. The secret is not shown."""
    info = client.ask(client.iam.GetAccessKey, client.iam_pb.GetAccessKeyRequest(id=key))
    lines = [
        f"key {info.id} of user {info.user}, {describe_key_state(info)}",
        *(f"  {label:<9}  {text}" for label, text in (("name", info.name), ("about", info.description)) if text),
        f"  created    {format_utc(info.created_unix_ms)}",
        f"  expires    {_format_time(info.expires_unix_ms)}",
        f"  last used  {_format_time(info.last_used_unix_ms)}",
        *(["policy:", indent_json(info.policy)] if info.policy else []),
    ]
    sink.print_result(as_document(info), "\n".join(lines))


def describe_key_state(key: admin_pb2.AccessKey) -> str:
    if not key.enabled:
        return "disabled"
    if 0 < key.expires_unix_ms <= now_unix_ms():
        return "expired"
    return f"enabled while {key.parent} is" if key.parent else "enabled"


def _format_time(unix_ms: int) -> str:
    return format_utc(unix_ms) if unix_ms else "-"


def _set_enabled(client: Client, sink: Output, key: str, *, enabled: bool) -> None:
    updated = client.change(client.stub.SetAccessKey, client.pb.SetAccessKeyRequest(id=key, enabled=enabled))
    sink.print_result(as_document(updated), f"key {key} is {'enabled' if enabled else 'disabled'}")


@app.command(epilog="Example: dwctl key enable DWAKEXAMPLE")
def enable(client: Client, sink: Output, key: IdArgument) -> None:
    """Enable a disabled access key."""
    _set_enabled(client, sink, key, enabled=True)


@app.command(epilog="Example: dwctl key disable DWAKEXAMPLE --yes")
def disable(client: Client, sink: Output, key: IdArgument, yes: YesFlag = False) -> None:
    """Disable an access key on every node."""
    confirm(f"Disable access key {key}?", yes=yes, scripts_pass=True)
    _set_enabled(client, sink, key, enabled=False)


@app.command(epilog="Example: dwctl key delete DWAKEXAMPLE --yes")
def delete(client: Client, sink: Output, key: IdArgument, yes: YesFlag = False) -> None:
    """Permanently delete an access key."""
    confirm(f"Permanently delete access key {key}?", yes=yes, name=key)
    client.change(client.stub.DeleteAccessKey, client.pb.DeleteAccessKeyRequest(id=key))
    sink.print_result({"deleted": key}, f"deleted key {key}")

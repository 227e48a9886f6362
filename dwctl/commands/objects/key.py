"""dwctl key: access keys of users."""

from __future__ import annotations

from typing import Annotated

import typer

from dwctl.output import Output, confirm
from dwctl.session import Client, YesFlag, as_document

app = typer.Typer(no_args_is_help=True)
IdArgument = Annotated[str, typer.Argument(help="The access key ID.")]


@app.command(epilog="Example: dwctl key create ann")
def create(
    client: Client, sink: Output, user: Annotated[str, typer.Argument(help="The user to create the key for.")]
) -> None:
    """Create an access key. The secret is shown only once."""
    made = client.change(client.stub.CreateAccessKey, client.pb.CreateAccessKeyRequest(user=user))
    sink.value(
        as_document(made),
        f"access key {made.id}\nsecret     {made.secret}\nSave the secret now: it is not shown again.",
    )


def _set(client: Client, sink: Output, key: str, *, enabled: bool) -> None:
    made = client.change(client.stub.SetAccessKey, client.pb.SetAccessKeyRequest(id=key, enabled=enabled))
    sink.value(as_document(made), f"key {key} is {'enabled' if enabled else 'disabled'}")


@app.command(epilog="Example: dwctl key enable DWAKEXAMPLE")
def enable(client: Client, sink: Output, key: IdArgument) -> None:
    """Enable a disabled access key."""
    _set(client, sink, key, enabled=True)


@app.command(epilog="Example: dwctl key disable DWAKEXAMPLE --yes")
def disable(client: Client, sink: Output, key: IdArgument, yes: YesFlag = False) -> None:
    """Disable an access key on every node."""
    confirm(f"Disable access key {key}?", yes=yes, scripts_pass=True)
    _set(client, sink, key, enabled=False)


@app.command(epilog="Example: dwctl key delete DWAKEXAMPLE --yes")
def delete(client: Client, sink: Output, key: IdArgument, yes: YesFlag = False) -> None:
    """Permanently delete an access key."""
    confirm(f"Permanently delete access key {key}?", yes=yes, name=key)
    client.change(client.stub.DeleteAccessKey, client.pb.DeleteAccessKeyRequest(id=key))
    sink.value({"deleted": key}, f"deleted key {key}")

"""dwctl key: access keys of users."""

from __future__ import annotations

from typing import Annotated

import typer

from dwctl.output import confirm
from dwctl.session import ContextOption, JsonFlag, YesFlag, admin, as_document, output

app = typer.Typer(no_args_is_help=True)
IdArgument = Annotated[str, typer.Argument(help="The access key id.")]


@app.command(epilog="Example: dwctl key create ann")
def create(
    user: Annotated[str, typer.Argument(help="Whose key.")], context: ContextOption = None, as_json: JsonFlag = False
) -> None:
    """Create an access key. The secret is shown now and never again."""
    with admin(context) as client:
        made = client.change(client.stub.CreateAccessKey, client.pb.CreateAccessKeyRequest(user=user))
    output(as_json).value(
        as_document(made), f"access key {made.id}\nsecret     {made.secret}\nKeep the secret: it is not shown again."
    )


def _set(key: str, *, enabled: bool, context: str | None, as_json: bool) -> None:
    with admin(context) as client:
        made = client.change(client.stub.SetAccessKey, client.pb.SetAccessKeyRequest(id=key, enabled=enabled))
    output(as_json).value(as_document(made), f"key {key} is {'enabled' if enabled else 'disabled'}")


@app.command(epilog="Example: dwctl key enable DWAKEXAMPLE")
def enable(key: IdArgument, context: ContextOption = None, as_json: JsonFlag = False) -> None:
    """Accept the key again."""
    _set(key, enabled=True, context=context, as_json=as_json)


@app.command(epilog="Example: dwctl key disable DWAKEXAMPLE --yes")
def disable(key: IdArgument, yes: YesFlag = False, context: ContextOption = None, as_json: JsonFlag = False) -> None:
    """Refuse the key on every node."""
    confirm(f"Refuse access key {key} from now on?", yes=yes, scripts_pass=True)
    _set(key, enabled=False, context=context, as_json=as_json)


@app.command(epilog="Example: dwctl key delete DWAKEXAMPLE --yes")
def delete(key: IdArgument, context: ContextOption = None, yes: YesFlag = False, as_json: JsonFlag = False) -> None:
    """Delete the key for good."""
    confirm(f"Delete access key {key} for good?", yes=yes, name=key)
    with admin(context) as client:
        client.change(client.stub.DeleteAccessKey, client.pb.DeleteAccessKeyRequest(id=key))
    output(as_json).value({"deleted": key}, f"deleted key {key}")

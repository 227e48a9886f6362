"""dwctl oidc: the OpenID Connect providers whose tokens can assume roles."""

from __future__ import annotations

from typing import Annotated

import typer

from dwctl.files import blaming
from dwctl.output import Output, confirm
from dwctl.session import Client, YesFlag, as_document
from dwctl.tables import table
from dwd.base.user_files import read_keys

app = typer.Typer(no_args_is_help=True)
NameArgument = Annotated[str, typer.Argument(help="Your name for the provider.")]


@app.command("set", epilog="Example: dwctl oidc set k8s --issuer https://oidc.example.com --audience dwd")
def set_(
    client: Client,
    sink: Output,
    name: NameArgument,
    issuer: Annotated[str, typer.Option(metavar="URL", help="The claim iss of its tokens.")],
    audience: Annotated[list[str], typer.Option(help="An accepted value of the claim aud; repeatable.")],
    ca_file: Annotated[str | None, typer.Option(help="The CA of the provider's certificate, in PEM.")] = None,
    jwks_file: Annotated[
        str | None, typer.Option(help="The provider's public keys, if nodes cannot fetch them. They are not updated.")
    ] = None,
) -> None:
    """Add a provider, or replace its settings. The cluster checks that it can get the provider's keys."""
    request = client.iam_pb.OidcProvider(
        name=name, issuer=issuer, audiences=audience, authority=_read(ca_file), key_set=_read(jwks_file)
    )
    made = client.change(client.iam.PutOidcProvider, request)
    sink.value(
        as_document(made), f"saved provider {name}\nnext: dwctl role create NAME --provider {name} --claim sub=…"
    )


@app.command("list", epilog="Example: dwctl oidc list")
def list_(client: Client, sink: Output) -> None:
    """List providers."""
    found = client.ask(client.iam.ListOidcProviders, client.iam_pb.ListIamRequest())
    rows = ((one.name, one.issuer, ", ".join(one.audiences)) for one in found.providers)
    sink.table(table("providers", ("name", "issuer", "audiences"), rows), as_document(found))


@app.command(epilog="Example: dwctl oidc delete k8s --yes")
def delete(client: Client, sink: Output, name: NameArgument, yes: YesFlag = False) -> None:
    """Delete a provider. No role may trust it."""
    confirm(f"Delete provider {name}?", yes=yes, name=name)
    client.change(client.iam.DeleteOidcProvider, client.iam_pb.IamName(name=name))
    sink.value({"deleted": name}, f"deleted provider {name}")


def _read(file: str | None) -> str:
    if file is None:
        return ""
    with blaming(file):
        return read_keys(file, required=True).decode()

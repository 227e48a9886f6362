"""dwctl oidc: manages OpenID Connect providers, whose tokens are used to assume roles and to sign in operators."""

from __future__ import annotations

from typing import Annotated

import typer

from dwctl.files import convert_file_errors
from dwctl.output import Output, confirm
from dwctl.session import Client, YesFlag, as_document
from dwctl.tables import table
from dwd.base.errors import Conflict, InvalidArgument
from dwd.base.user_files import read_keys, read_secret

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
        name=name,
        issuer=issuer,
        audiences=audience,
        authority=read_public_keys(ca_file),
        key_set=read_public_keys(jwks_file),
    )
    provider = client.change(client.iam.PutOidcProvider, request)
    sink.print_result(
        as_document(provider), f"saved provider {name}\nnext: dwctl role create NAME --provider {name} --claim sub=…"
    )


@app.command("sign-on", epilog="Example: dwctl oidc sign-on corp --client-id dwd --role admin:groups=storage")
def sign_on(
    client: Client,
    sink: Output,
    name: NameArgument,
    client_id: Annotated[str, typer.Option(help="The ID of the client at the provider.")] = "",
    role: Annotated[
        list[str] | None, typer.Option(metavar="ROLE:CLAIM=PATTERN", help="Who gets an operator role; repeatable.")
    ] = None,
    scope: Annotated[list[str] | None, typer.Option(help="A further scope to request, such as groups.")] = None,
    off: Annotated[bool, typer.Option("--off", help="Disable single sign-on through this provider.")] = False,
    secret_file: Annotated[
        str | None, typer.Option(help="File with the client secret, if the provider needs one; - reads standard input.")
    ] = None,
    second_factor: Annotated[
        list[str] | None,
        typer.Option(metavar="CLAIM=VALUE", help="Require amr=mfa, acr=gold or the like; repeat for alternatives."),
    ] = None,
) -> None:
    """Let operators sign in through a provider. A change signs out everybody who came through it."""
    if off == bool(client_id or role or scope or secret_file or second_factor) or not (off or (client_id and role)):
        raise InvalidArgument("dwctl.usage", "either --client-id with --role, or --off is required", hint="see --help")
    request = client.iam_pb.SignOn(
        name=name, client_id=client_id, rules=role, scopes=scope, second_factors=second_factor
    )
    if secret_file is not None:
        with convert_file_errors(secret_file):
            request.client_secret = read_secret(secret_file)
    reply = client.change(client.iam.SetSignOn, request)
    if second_factor and not reply.sign_on.second_factors:
        client.change(client.iam.SetSignOn, client.iam_pb.SignOn(name=name))
        message = f"this node is too old to require a second factor, so single sign-on through {name} is now off"
        raise Conflict("meta.version_needed", message, hint="upgrade the cluster, or omit --second-factor")
    enabled = f"operators can sign in through {name}\nregister this redirect URI: CONSOLE/ui/sign-in/oidc/{name}"
    sink.print_result(as_document(reply), f"operators cannot sign in through {name}" if off else enabled)


@app.command("list", epilog="Example: dwctl oidc list")
def list_(client: Client, sink: Output) -> None:
    """List providers."""
    reply = client.ask(client.iam.ListOidcProviders, client.iam_pb.ListIamRequest())
    rows = (
        (provider.name, provider.issuer, ", ".join(provider.audiences), ", ".join(provider.sign_on.rules) or "-")
        for provider in reply.providers
    )
    sink.table(table("providers", ("name", "issuer", "audiences", "operators"), rows), as_document(reply))


@app.command(epilog="Example: dwctl oidc delete k8s --yes")
def delete(client: Client, sink: Output, name: NameArgument, yes: YesFlag = False) -> None:
    """Delete a provider. No role may trust it."""
    confirm(f"Delete provider {name}?", yes=yes, name=name)
    client.change(client.iam.DeleteOidcProvider, client.iam_pb.IamName(name=name))
    sink.print_result({"deleted": name}, f"deleted provider {name}")


def read_public_keys(file: str | None) -> str:
    """Returns the certificates or public keys in a file, or an empty string if `file` is None."""
    if file is None:
        return ""
    with convert_file_errors(file):
        return read_keys(file, required=True).decode()

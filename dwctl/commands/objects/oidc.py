"""dwctl oidc: manages OpenID Connect providers, whose tokens are used to assume roles and to sign in operators."""

from typing import Annotated

import typer

from dwctl.files import convert_file_errors
from dwctl.output import Output, confirm
from dwctl.session import Client, YesFlag, as_document
from dwctl.tables import table
from dwd.base.errors import InvalidArgument
from dwd.base.seen import ANYTHING
from dwd.base.user_files import read_keys, read_secret
from dwd.base.validation.second_factors import list_factor_warnings
lazy from dwd.pb.admin.v1 import iam_pb2

app = typer.Typer(no_args_is_help=True)
NameArgument = Annotated[str, typer.Argument(help="Your name for the provider.")]


@app.command("set", epilog="Example: dwctl oidc set k8s --issuer https://oidc.example.com --audience dwd")
def set_(
    client: Client,
    sink: Output,
    name: NameArgument,
    issuer: Annotated[str, typer.Option(metavar="URL", help="The claim iss of its tokens.")] = "",
    audience: Annotated[list[str] | None, typer.Option(help="An accepted value of the claim aud; repeatable.")] = None,
    ca_file: Annotated[str | None, typer.Option(help="The CA of the provider's certificate, in PEM.")] = None,
    jwks_file: Annotated[
        str | None, typer.Option(help="The provider's public keys, if nodes cannot fetch them. They are not updated.")
    ] = None,
) -> None:
    """Add a provider, or change the given settings. An empty file name or a new issuer removes the CA or the keys."""
    seen = ANYTHING
    if not (issuer and audience):
        old = _fetch_provider(client, name)
        if not old.issuer:
            raise typer.BadParameter("a new provider needs --issuer and --audience")
        issuer, audience, seen = issuer or old.issuer, audience or list(old.audiences), old.sha256
    request = client.iam_pb.OidcProvider(
        name=name,
        issuer=issuer,
        audiences=audience,
        authority=read_public_keys(ca_file or None),
        key_set=read_public_keys(jwks_file or None),
        keep_authority=ca_file is None,
        keep_key_set=jwks_file is None,
        seen_sha256=seen,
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
    """Let operators sign in through a provider. A change signs out everybody who came through it.

    Omitted options keep their values. An empty --scope, --secret-file or --second-factor removes that setting.
    """
    has_settings = bool(client_id or role or scope or second_factor) or secret_file is not None
    request = client.iam_pb.SignOn(name=name)
    if has_settings and not off:
        old = _fetch_provider(client, name).sign_on
        request.client_id, request.keep_client = client_id or old.client_id, secret_file is None
        request.seen_sha256 = old.sha256
        request.rules.extend(role or old.rules)
        request.scopes.extend(filter(None, scope or old.scopes))
        request.second_factors.extend(filter(None, second_factor or old.second_factors))
    if off == has_settings or not (off or (request.client_id and request.rules)):
        raise InvalidArgument("dwctl.usage", "either --client-id with --role, or --off is required", hint="see --help")
    if secret_file:
        with convert_file_errors(secret_file):
            request.client_secret = read_secret(secret_file)
    reply = client.change(client.iam.SetSignOn, request)
    enabled = f"operators can sign in through {name}\nregister this redirect URI: CONSOLE/ui/sign-in/oidc/{name}"
    sink.print_result(as_document(reply), f"operators cannot sign in through {name}" if off else enabled)
    for warning in list_factor_warnings(second_factor or ()):
        sink.note(f"warning: {warning}")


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


def _fetch_provider(client: Client, name: str) -> iam_pb2.OidcProvider:
    """Returns the provider's settings, which are empty if it does not exist."""
    providers = client.ask(client.iam.ListOidcProviders, client.iam_pb.ListIamRequest()).providers
    return next((provider for provider in providers if provider.name == name), client.iam_pb.OidcProvider())


def read_public_keys(file: str | None) -> str:
    """Returns the certificates or public keys in a file, or an empty string if `file` is None."""
    if file is None:
        return ""
    with convert_file_errors(file):
        return read_keys(file, required=True).decode()

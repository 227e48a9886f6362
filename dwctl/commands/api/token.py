"""dwctl token: creates, lists, shows and revokes API tokens."""

from enum import StrEnum
from typing import Annotated

import typer

from dwctl.output import Output, confirm
from dwctl.session import Client, YesFlag, as_document
from dwctl.tables import Column, add_revocation_warning, format_utc, table
from dwd.base.units import format_time_left
lazy from dwd.pb.admin.v1 import tokens_pb2

app = typer.Typer(no_args_is_help=True)
IdArgument = Annotated[str, typer.Argument(metavar="ID", help="Token ID from `dwctl token list`.")]
ACCESSES = ("read", "write")


class Role(StrEnum):
    """What the bearer of a token may do."""

    WRITER = "writer"
    READER = "reader"
    ADMIN = "admin"
    OPERATOR = "operator"
    AUDITOR = "auditor"
    BACKUP = "backup"


@app.command(epilog="Example: dwctl token create camera --role writer --scope photos/incoming/ --days 30")
def create(
    client: Client,
    sink: Output,
    name: Annotated[str, typer.Argument(help="A name that describes the token's purpose.")],
    role: Annotated[
        Role,
        typer.Option(
            help=(
                "writer and reader are for applications and only give access to objects. The other roles are the same "
                "as for operators."
            )
        ),
    ],
    scope: Annotated[
        list[str] | None,
        typer.Option(
            metavar="BUCKET[/PREFIX][:read|:write]",
            help="Restrict a writer or reader to these keys; repeatable. Default: everything its user can access.",
        ),
    ] = None,
    user: Annotated[
        str,
        typer.Option(
            help="The user that a writer or reader acts as. With --scope, the default is the first administrator."
        ),
    ] = "",
    days: Annotated[int, typer.Option(min=1, help="Days until the token expires.")] = 90,
) -> None:
    """Create a token. The secret is shown only once."""
    request = client.tokens_pb.CreateTokenRequest(
        name=name, role=role.value, user=user, scopes=[_parse_scope(client, text) for text in scope or ()], days=days
    )
    token = client.change(client.tokens.CreateToken, request)
    sink.print_result(
        as_document(token),
        (
            f"token  {token.id}\nsecret {token.secret}\nSave the secret now: it is not shown again. It expires at "
            f"{format_utc(token.expires_unix_ms)}. Clients send it as: Authorization: Bearer SECRET"
        ),
    )


@app.command("list", epilog="Example: dwctl token list --json")
def list_(client: Client, sink: Output) -> None:
    """List tokens with their names, roles and expiry."""
    reply = client.ask(client.tokens.ListTokens, client.tokens_pb.ListTokensRequest())
    columns = (
        "id",
        "name",
        "role",
        Column(name="state", is_state=True),
        Column(name="left", is_number=True),
        Column(name="user", rank=2),
        Column(name="scopes", rank=1),
    )
    rows = (
        (t.id, t.name, t.role, t.state, _format_time_left(t, reply.now_unix_ms), t.user or "-", _format_scopes(t))
        for t in reply.tokens
    )
    sink.table(table("tokens", columns, rows), as_document(reply))


@app.command(epilog="Example: dwctl token show dwt_abcdefghijklmnop")
def show(client: Client, sink: Output, token: IdArgument) -> None:
    """Show a token's role, scopes, expiry and creator."""
    info = client.ask(client.tokens.GetToken, client.tokens_pb.GetTokenRequest(id=token))
    sink.print_result(
        as_document(info),
        f"token {info.id}\n  name     {info.name}\n  role     {info.role}\n  state    {info.state}\n"
        f"  until    {format_utc(info.expires_unix_ms)}\n"
        + (f"  user     {info.user}\n  scopes   {_format_scopes(info)}\n" if info.user else "")
        + f"  created  {format_utc(info.created_unix_ms)} by {info.created_by}"
        + (f"\n  revoked  {format_utc(info.changed_unix_ms)}" if info.state == "revoked" else ""),
    )


@app.command(epilog="Example: dwctl token revoke dwt_abcdefghijklmnop --yes")
def revoke(client: Client, sink: Output, token: IdArgument, yes: YesFlag = False) -> None:
    """Revoke a token. This takes effect on every node within five seconds."""
    confirm(f"Revoke token {token}?", yes=yes, name=token)
    info = client.change(client.tokens.RevokeToken, client.tokens_pb.RevokeTokenRequest(id=token))
    sink.print_result(as_document(info), add_revocation_warning(f"revoked token {token}"))


def _parse_scope(client: Client, text: str) -> tokens_pb2.Scope:
    path, _, access = text.rpartition(":")
    if access not in ACCESSES or not path:
        path, access = text, ""
    bucket, _, prefix = path.partition("/")
    scope: tokens_pb2.Scope = client.tokens_pb.Scope(bucket=bucket, prefix=prefix, access=access)
    return scope


def _format_scopes(token: tokens_pb2.Token) -> str:
    texts = (f"{s.bucket}/{s.prefix}" + (f":{s.access}" if s.access else "") for s in token.scopes)
    return " ".join(texts) or ("same as its user" if token.user else "-")


def _format_time_left(token: tokens_pb2.Token, now_ms: int) -> str:
    return format_time_left((token.expires_unix_ms - now_ms) / 1000)

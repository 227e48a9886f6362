"""dwctl access: shows and explains permissions on buckets and objects."""

from collections.abc import Callable, Sequence
from typing import Annotated, Any

import typer

from dwctl.commands.cluster.settings.shortcuts import fetch_setting, set_settings
from dwctl.commands.objects.policy import indent_json, warn_of_absent_keys
from dwctl.output import Output
from dwctl.session import Client, ContextOption, admin, as_document
from dwctl.tables import table
from dwd.base.errors import InvalidArgument, Unavailable
from dwd.base.escaping import escape_invisible
from dwd.base.exits import Exit
lazy from dwd.pb.admin.v1.access_pb2 import EffectiveGrant

app = typer.Typer(no_args_is_help=True)
UNSIGNED = "-"
_GRANT_COLUMNS = ("access", "keys", "reason")


@app.command(epilog="Example: dwctl access explain bob s3:GetObject photos/cat.jpg --with aws:SourceIp=10.0.0.7")
def explain(
    sink: Output,
    user: Annotated[str, typer.Argument(help="A user, role/NAME, or - for anonymous requests.")],
    action: Annotated[str, typer.Argument(help="A policy action, such as s3:GetObject or s3:ListBucket.")],
    where: Annotated[str, typer.Argument(metavar="BUCKET[/KEY]", help="The bucket, or an object in it.")],
    having: Annotated[
        list[str] | None,
        typer.Option("--with", metavar="KEY=VALUE", help="A condition key and its value in the request; repeatable."),
    ] = None,
    access_key: Annotated[str, typer.Option("--key", help="One of the user's access keys, to apply its limits.")] = "",
    context: ContextOption = None,
) -> None:
    """Explain whether a user is allowed an action, and why. Exits 1 if it is denied."""
    bucket, _, key = where.partition("/")
    with admin(context) as client:
        request = client.access_pb.ExplainAccessRequest(
            user="" if user == UNSIGNED else user,
            access_key=access_key,
            action=action,
            bucket=bucket,
            key=key,
            conditions=dict(map(_parse_condition, having or ())),
        )
        decision = client.ask(client.access.ExplainAccess, request)
    statement = f" ({decision.statement})" if decision.statement else ""
    text = f"{'allowed' if decision.allowed else 'denied'}: {decision.reason}{statement}"
    sink.print_result(as_document(decision), text)
    warn_of_absent_keys(sink, decision.absent_keys)
    if not decision.allowed:
        raise typer.Exit(Exit.FAILED)


@app.command(epilog="Example: dwctl access show photos")
def show(client: Client, sink: Output, bucket: Annotated[str, typer.Argument(help="The bucket's name.")]) -> None:
    """Show a bucket's ownership, public access settings, ACL and policy."""
    access = client.ask(client.access.ShowAccess, client.access_pb.ShowAccessRequest(bucket=bucket))
    lines = [
        f"{access.bucket}, owned by {access.owner}: {'PUBLIC' if access.public else 'not public'}",
        f"  ownership  {access.ownership or 'the writer owns each object'}",
        f"  blocked    {', '.join(access.blocked) or 'nothing'}",
        *(f"  granted    {grant.permission} to {grant.grantee}" for grant in access.granted),
    ]
    if access.policy:
        lines += [f"  sha256     {access.sha256['policy']}", "policy:", indent_json(access.policy)]
    sink.print_result(as_document(access), "\n".join(lines))


@app.command(epilog="Example: dwctl access who photos")
def who(client: Client, sink: Output, bucket: Annotated[str, typer.Argument(help="The bucket's name.")]) -> None:
    """List everybody who can list, read, write, delete or administer a bucket, and why."""
    reply = _read_pages(client, client.access.ListBucketGrants, client.access_pb.ListBucketGrantsRequest(bucket=bucket))
    rows = (
        (f"{grant.principal} ({grant.login})" if grant.login else grant.principal, *_describe_grant(grant))
        for grant in reply.grants
    )
    sink.table(table("grants", ("who", *_GRANT_COLUMNS), rows), as_document(reply))
    _require_complete(reply.notes)


@app.command(epilog="Example: dwctl access of ann")
def of(
    client: Client, sink: Output, user: Annotated[str, typer.Argument(help="A user, or a directory login.")]
) -> None:
    """List a user's keys, tokens and buckets, and what the user can do in each bucket."""
    reply = _read_pages(client, client.access.ListUserGrants, client.access_pb.ListUserGrantsRequest(user=user))
    login = f" ({escape_invisible(reply.login)})" if reply.login else ""
    sink.note(f"user {reply.user}{login}: {reply.inactive or 'active'}")
    for label, names in (("keys", reply.access_keys), ("tokens", reply.tokens), ("owns", reply.owned_buckets)):
        sink.note(f"  {label:<8}{', '.join(names) or 'none'}")
    rows = ((grant.bucket, *_describe_grant(grant)) for grant in reply.grants)
    sink.table(table("grants", ("bucket", *_GRANT_COLUMNS), rows), as_document(reply))
    _require_complete(reply.notes)


@app.command("new-buckets", epilog="Example: dwctl access new-buckets classic")
def new_buckets(
    client: Client,
    sink: Output,
    kind: Annotated[str, typer.Argument(help="private or classic; default: show the current setting.")] = "",
) -> None:
    """Show or set the default access settings for new buckets.

    private: the bucket owner owns all objects, and public access is blocked. classic: the S3 defaults from before April
    2023, for applications that set ACLs.

    Same as `dwctl settings set objects.new_buckets`.
    """
    if kind not in {"", "private", "classic"}:
        raise InvalidArgument("access.new_buckets", f"expected private or classic, got {kind[:32]!r}")
    if kind:
        set_settings(client, sink, {"objects.new_buckets": None if kind == "private" else kind})
    name = kind or fetch_setting(client, "objects.new_buckets")
    sink.print_result({"new_buckets": name}, f"new buckets are {name}")


def _read_pages(client: Client, method: Callable[..., Any], request: Any) -> Any:
    """Returns the first reply, with the grants and notes of all pages."""
    reply = page = client.ask(method, request)
    while page.next_after > request.after:
        request.after = page.next_after
        page = client.ask(method, request)
        reply.grants.extend(page.grants)
        reply.notes.extend([note for note in page.notes if note not in reply.notes])
    reply.next_after = ""
    return reply


def _require_complete(notes: Sequence[str]) -> None:
    if notes:
        hint = "ask a node of release 2.0 or later in a region that stores these buckets"
        raise Unavailable("access.incomplete", "\n".join(("the list is incomplete:", *notes)), hint=hint)


def _describe_grant(grant: EffectiveGrant) -> tuple[str, str, str]:
    mark = " (inactive)" if grant.inactive else " (conditional)" if grant.conditions else ""
    keys = f"{grant.key_pattern} except {', '.join(grant.except_keys)}" if grant.except_keys else grant.key_pattern
    reason = f"public: {grant.reason}" if grant.source == "public" else grant.reason
    return ", ".join(grant.access) + mark, keys, "; ".join(filter(None, (reason, *grant.conditions, grant.inactive)))


def _parse_condition(text: str) -> tuple[str, str]:
    key, equals, value = text.partition("=")
    if not equals:
        raise InvalidArgument("access.condition", f"invalid condition: {text[:64]!r}", hint="use the form KEY=VALUE")
    return key, value

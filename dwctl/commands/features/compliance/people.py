"""dwctl compliance key, grant and break-glass: control who may access protected data, and for what purpose."""

from typing import Annotated

import typer

from dwctl.output import Output
from dwctl.session import Client, as_document
from dwctl.tables import Column, format_utc, table
from dwd.base.errors import InvalidArgument
from dwd.base.quantities import parse_duration
lazy from dwd.pb.admin.v1 import compliance_pb2 as pb

keys = typer.Typer(no_args_is_help=True, help="Assign access keys and tokens to people: assign, list.")
grants = typer.Typer(no_args_is_help=True, help="Manage HIPAA access grants by role and purpose: add, list, revoke.")
glass = typer.Typer(no_args_is_help=True, help="Manage emergency access of up to 4 hours: open, close, review, list.")

SECONDS_MAX = (1 << 32) - 1
PURPOSES = "treatment, payment, operations, research, public-health, legal or patient"
BucketOption = Annotated[str, typer.Option(help="The bucket.")]
AnyBucket = Annotated[str, typer.Option("--bucket", help="Only entries for this bucket.")]
PrefixOption = Annotated[str, typer.Option(help="Only keys with this prefix.")]
IdArgument = Annotated[str, typer.Argument(metavar="ID", help="The ID shown by `list`.")]


@keys.command(epilog="Example: dwctl compliance key assign DW7Q3EXAMPLE jane --purpose treatment")
def assign(
    client: Client,
    sink: Output,
    key: Annotated[str, typer.Argument(help="ID of an access key or token.")],
    person: Annotated[str, typer.Argument(help="The only person who knows the secret.")],
    purpose: Annotated[
        str | None, typer.Option(help=f"Purpose of requests that do not specify one: {PURPOSES}.")
    ] = None,
) -> None:
    """Assign an access key or token to a person. Unassigned keys count as shared. Keys cannot be reassigned."""
    request = client.compliance_pb.AssignKeyRequest(id=key, person=person, purpose=purpose)
    holder = client.change(client.compliance.AssignKey, request)
    sink.print_result(as_document(holder), f"assigned {holder.id} to {holder.person}")


@keys.command("list", epilog="Example: dwctl compliance key list")
def list_keys(client: Client, sink: Output) -> None:
    """List the keys and tokens that are assigned to people."""
    reply = client.ask(client.compliance.ListKeyHolders, client.compliance_pb.ListKeyHoldersRequest())
    columns = ("key", "person", "purpose", Column(name="assigned", rank=1), Column(name="by", rank=2))
    rows = (
        (key.id, key.person, key.purpose or "-", format_utc(key.assigned_unix_ms), key.assigned_by)
        for key in reply.keys
    )
    sink.table(table("keys", columns, rows), as_document(reply))


@grants.command(epilog="Example: dwctl compliance grant add jane --bucket phi --role editor --purpose treatment")
def add(
    client: Client,
    sink: Output,
    person: Annotated[str, typer.Argument(help="A person with an assigned key, or an operator name.")],
    *,
    bucket: BucketOption,
    purpose: Annotated[str, typer.Option(help=f"One of {PURPOSES}.")],
    role: Annotated[
        str, typer.Option(help="reader, writer, editor (read and write), or custodian (can also delete).")
    ] = "reader",
    prefix: PrefixOption = "",
    lasting: Annotated[str, typer.Option("--for", help="Duration, such as 90d; default: until revoked.")] = "",
) -> None:
    """Grant a person access to objects for a purpose. The bucket's owner or policy must also allow their key."""
    seconds = _parse_seconds(lasting) if lasting else 0
    request = client.compliance_pb.GrantRequest(
        bucket=bucket, person=person, role=role, purpose=purpose, prefix=prefix, seconds=seconds
    )
    grant = client.change(client.compliance.AddGrant, request)
    sink.print_result(as_document(grant), f"grant {grant.id}: {_describe_grant(grant)}")


@grants.command("list", epilog="Example: dwctl compliance grant list --bucket phi")
def list_grants(client: Client, sink: Output, bucket: AnyBucket = "") -> None:
    """List access grants."""
    reply = client.ask(client.compliance.ListGrants, client.compliance_pb.ListGrantsRequest(bucket=bucket))
    columns = ("grant", "person", "objects", "role", "purpose", Column(name="until", rank=1), Column(name="by", rank=2))
    rows = (
        (
            grant.id,
            _name_person(grant),
            _format_scope(grant),
            grant.role,
            grant.purpose,
            format_utc(grant.until_unix_ms),
            grant.given_by,
        )
        for grant in reply.grants
    )
    sink.table(table("grants", columns, rows), as_document(reply))


@grants.command(epilog="Example: dwctl compliance grant revoke 3f9a1c07b2")
def revoke(client: Client, sink: Output, grant: IdArgument) -> None:
    """Revoke a grant. This takes effect on every node within seconds."""
    revoked = client.change(client.compliance.RevokeGrant, client.compliance_pb.GrantId(id=grant))
    sink.print_result(as_document(revoked), f"revoked grant {revoked.id} of {_name_person(revoked)}")


@glass.command("open", epilog='Example: dwctl compliance break-glass open --bucket phi --reason "patient in surgery"')
def open_(
    client: Client,
    sink: Output,
    *,
    bucket: BucketOption,
    reason: Annotated[str, typer.Option(help="Why access is needed, in one sentence for the reviewer.")],
    person: Annotated[str, typer.Option(help="The person who needs access; default: you.")] = "",
    role: Annotated[str, typer.Option(help="reader, writer or editor.")] = "reader",
    prefix: PrefixOption = "",
    lasting: Annotated[str, typer.Option("--for", help="Duration, at most 4h.")] = "1h",
) -> None:
    """Open emergency access without a grant. An alert fires until another person reviews the access."""
    seconds = _parse_seconds(lasting)
    request = client.compliance_pb.GrantRequest(
        bucket=bucket, person=person, role=role, prefix=prefix, seconds=seconds, reason=reason
    )
    grant = client.change(client.compliance.OpenBreakGlass, request)
    review = f"another person must review this access: dwctl compliance break-glass review {grant.id}"
    sink.print_result(as_document(grant), f"break-glass {grant.id}: {_describe_grant(grant)}\n{review}")


@glass.command(epilog="Example: dwctl compliance break-glass close 3f9a1c07b2")
def close(client: Client, sink: Output, use: IdArgument) -> None:
    """Close emergency access before it expires."""
    grant = client.change(client.compliance.CloseBreakGlass, client.compliance_pb.GrantId(id=use))
    sink.print_result(as_document(grant), f"break-glass {grant.id} is closed; its state is {grant.state}")


@glass.command(epilog='Example: dwctl compliance break-glass review 3f9a1c07b2 --justified --note "ward confirmed"')
def review(
    client: Client,
    sink: Output,
    use: IdArgument,
    *,
    justified: Annotated[bool, typer.Option("--justified/--unjustified", help="Whether the access was justified.")],
    note: Annotated[str, typer.Option(help="Your findings.")] = "",
) -> None:
    """Review and close another person's emergency access. The audit log shows how the access was used."""
    request = client.compliance_pb.ReviewBreakGlassRequest(id=use, justified=justified, note=note)
    grant = client.change(client.compliance.ReviewBreakGlass, request)
    sink.print_result(as_document(grant), f"break-glass {grant.id} of {_name_person(grant)} is {grant.state}")


@glass.command("list", epilog="Example: dwctl compliance break-glass list")
def list_uses(client: Client, sink: Output, bucket: AnyBucket = "") -> None:
    """List uses of emergency access and their reviews."""
    reply = client.ask(client.compliance.ListBreakGlass, client.compliance_pb.ListGrantsRequest(bucket=bucket))
    columns = ("id", "person", "objects", Column(name="state", is_state=True), Column(name="until", rank=1), "reason")
    rows = (
        (
            grant.id,
            _name_person(grant),
            _format_scope(grant),
            grant.state,
            format_utc(grant.until_unix_ms),
            grant.reason,
        )
        for grant in reply.grants
    )
    sink.table(table("uses of emergency access", columns, rows), as_document(reply))


def _parse_seconds(text: str) -> int:
    if not 0 < (seconds := parse_duration(text)) <= SECONDS_MAX:
        raise InvalidArgument(
            "compliance.bad_time",
            f"duration {text[:32]!r} is out of range",
            hint="specify a duration such as 1h or 90d",
        )
    return seconds


def _name_person(grant: pb.AccessGrant) -> str:
    return f"ldap:{grant.login}" if grant.login else grant.person


def _format_scope(grant: pb.AccessGrant) -> str:
    return f"{grant.bucket}/{grant.prefix}*"


def _describe_grant(grant: pb.AccessGrant) -> str:
    until = f", until {format_utc(grant.until_unix_ms)}" if grant.until_unix_ms else ""
    return f"{_name_person(grant)} is {grant.role} of {_format_scope(grant)} for {grant.purpose}{until}"

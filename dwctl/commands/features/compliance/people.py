"""dwctl compliance key, grant and break-glass: who may use guarded data, and what for."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated

import typer

from dwctl.output import Output
from dwctl.session import Client, as_document
from dwctl.tables import Column, table, when
from dwd.base.errors import InvalidArgument
from dwd.base.quantities import parse_duration

if TYPE_CHECKING:
    from dwd.pb.admin.v1 import compliance_pb2 as pb

keys = typer.Typer(no_args_is_help=True, help="Which person holds which key or token: assign, list.")
grants = typer.Typer(no_args_is_help=True, help="Access by role and purpose under HIPAA: add, list, revoke.")
glass = typer.Typer(no_args_is_help=True, help="Emergency access for up to 4 hours: open, close, review, list.")

SECONDS_MAX = (1 << 32) - 1
PURPOSES = "treatment, payment, operations, research, public-health, legal or patient"
BucketOption = Annotated[str, typer.Option(help="The bucket.")]
AnyBucket = Annotated[str, typer.Option("--bucket", help="Only those of this bucket.")]
PrefixOption = Annotated[str, typer.Option(help="Only the keys that begin so.")]
IdArgument = Annotated[str, typer.Argument(metavar="ID", help="Its id, as `list` shows it.")]


@keys.command(epilog="Example: dwctl compliance key assign DW7Q3EXAMPLE jane --purpose treatment")
def assign(
    client: Client,
    sink: Output,
    key: Annotated[str, typer.Argument(help="The id of an access key or a token.")],
    person: Annotated[str, typer.Argument(help="The one person who knows its secret.")],
    purpose: Annotated[str, typer.Option(help=f"Of its requests, unless they state one: {PURPOSES}.")] = "",
) -> None:
    """Say whose a key is. One that is nobody's counts as shared, and none passes to another person."""
    request = client.compliance_pb.AssignKeyRequest(id=key, person=person, purpose=purpose)
    done = client.change(client.compliance.AssignKey, request)
    sink.value(as_document(done), f"{done.id} is the key of {done.person}")


@keys.command("list", epilog="Example: dwctl compliance key list")
def list_keys(client: Client, sink: Output) -> None:
    """List the keys and tokens that are assigned to a person."""
    found = client.ask(client.compliance.ListKeyHolders, client.compliance_pb.ListKeyHoldersRequest())
    columns = ("key", "person", "purpose", Column(name="assigned", rank=1), Column(name="by", rank=2))
    rows = ((one.id, one.person, one.purpose or "-", when(one.assigned_unix_ms), one.assigned_by) for one in found.keys)
    sink.table(table("keys", columns, rows), as_document(found))


@grants.command(epilog="Example: dwctl compliance grant add jane --bucket phi --role editor --purpose treatment")
def add(
    client: Client,
    sink: Output,
    person: Annotated[str, typer.Argument(help="The holder of a key, or the name of an operator.")],
    *,
    bucket: BucketOption,
    purpose: Annotated[str, typer.Option(help=f"One of {PURPOSES}.")],
    role: Annotated[str, typer.Option(help="reader, writer, editor (both), or custodian (also deletes).")] = "reader",
    prefix: PrefixOption = "",
    lasting: Annotated[str, typer.Option("--for", help="How long, like 90d; default: until it is revoked.")] = "",
) -> None:
    """Let a person use objects for a purpose. The bucket's owner or policy must let their key in too."""
    seconds = _seconds(lasting) if lasting else 0
    request = client.compliance_pb.GrantRequest(
        bucket=bucket, person=person, role=role, purpose=purpose, prefix=prefix, seconds=seconds
    )
    done = client.change(client.compliance.AddGrant, request)
    sink.value(as_document(done), f"grant {done.id}: {_description(done)}")


@grants.command("list", epilog="Example: dwctl compliance grant list --bucket phi")
def list_grants(client: Client, sink: Output, bucket: AnyBucket = "") -> None:
    """List the grants."""
    found = client.ask(client.compliance.ListGrants, client.compliance_pb.ListGrantsRequest(bucket=bucket))
    columns = ("grant", "person", "objects", "role", "purpose", Column(name="until", rank=1), Column(name="by", rank=2))
    rows = (
        (one.id, one.person, _objects(one), one.role, one.purpose, when(one.until_unix_ms), one.given_by)
        for one in found.grants
    )
    sink.table(table("grants", columns, rows), as_document(found))


@grants.command(epilog="Example: dwctl compliance grant revoke 3f9a1c07b2")
def revoke(client: Client, sink: Output, grant: IdArgument) -> None:
    """End a grant, on every node within seconds."""
    done = client.change(client.compliance.RevokeGrant, client.compliance_pb.GrantId(id=grant))
    sink.value(as_document(done), f"grant {done.id} of {done.person} is revoked")


@glass.command("open", epilog='Example: dwctl compliance break-glass open --bucket phi --reason "patient in surgery"')
def open_(
    client: Client,
    sink: Output,
    *,
    bucket: BucketOption,
    reason: Annotated[str, typer.Option(help="Why, in a sentence; the reviewer reads it.")],
    person: Annotated[str, typer.Option(help="Who needs it; default: you.")] = "",
    role: Annotated[str, typer.Option(help="reader, writer or editor.")] = "reader",
    prefix: PrefixOption = "",
    lasting: Annotated[str, typer.Option("--for", help="How long; 4h at most.")] = "1h",
) -> None:
    """Give access without a grant. It raises an alert until somebody else has reviewed it."""
    seconds = _seconds(lasting)
    request = client.compliance_pb.GrantRequest(
        bucket=bucket, person=person, role=role, prefix=prefix, seconds=seconds, reason=reason
    )
    done = client.change(client.compliance.OpenBreakGlass, request)
    review = f"somebody else must review it: dwctl compliance break-glass review {done.id}"
    sink.value(as_document(done), f"break-glass {done.id}: {_description(done)}\n{review}")


@glass.command(epilog="Example: dwctl compliance break-glass close 3f9a1c07b2")
def close(client: Client, sink: Output, use: IdArgument) -> None:
    """End emergency access before its time."""
    done = client.change(client.compliance.CloseBreakGlass, client.compliance_pb.GrantId(id=use))
    sink.value(as_document(done), f"break-glass {done.id} has ended; it is {done.state}")


@glass.command(epilog='Example: dwctl compliance break-glass review 3f9a1c07b2 --justified --note "ward confirmed"')
def review(
    client: Client,
    sink: Output,
    use: IdArgument,
    *,
    justified: Annotated[bool, typer.Option("--justified/--unjustified", help="Your verdict.")],
    note: Annotated[str, typer.Option(help="What you found.")] = "",
) -> None:
    """Judge another person's emergency access, and end it. The audit trail shows what was done with it."""
    request = client.compliance_pb.ReviewBreakGlassRequest(id=use, justified=justified, note=note)
    done = client.change(client.compliance.ReviewBreakGlass, request)
    sink.value(as_document(done), f"break-glass {done.id} of {done.person} is {done.state}")


@glass.command("list", epilog="Example: dwctl compliance break-glass list")
def list_uses(client: Client, sink: Output, bucket: AnyBucket = "") -> None:
    """List the uses of emergency access, with their reviews."""
    found = client.ask(client.compliance.ListBreakGlass, client.compliance_pb.ListGrantsRequest(bucket=bucket))
    columns = ("id", "person", "objects", Column(name="state", is_state=True), Column(name="until", rank=1), "reason")
    rows = ((one.id, one.person, _objects(one), one.state, when(one.until_unix_ms), one.reason) for one in found.grants)
    sink.table(table("uses of emergency access", columns, rows), as_document(found))


def _seconds(text: str) -> int:
    if not 0 < (seconds := parse_duration(text)) <= SECONDS_MAX:
        raise InvalidArgument("compliance.bad_time", f"nothing can last {text[:32]!r}", hint="write it like 1h or 90d")
    return seconds


def _objects(one: pb.AccessGrant) -> str:
    return f"{one.bucket}/{one.prefix}*"


def _description(one: pb.AccessGrant) -> str:
    until = f", until {when(one.until_unix_ms)}" if one.until_unix_ms else ""
    return f"{one.person} is {one.role} of {_objects(one)} for {one.purpose}{until}"

"""Commands that manage the audit log's signing key, archive, legal hold and anchors.

An anchor is a place outside the cluster that stores copies of the log's Merkle roots.
"""

from collections.abc import Iterator
from pathlib import Path
from typing import Annotated

import typer

from dwctl.commands.features.audit.records import STALE
from dwctl.files import convert_file_errors
from dwctl.gaps import incomplete_error
from dwctl.output import Output, confirm
from dwctl.session import Client, ContextOption, YesFlag, admin, as_document
from dwctl.tables import Column, format_utc, table
from dwd.base.errors import InvalidArgument
from dwd.base.user_files import read_keys
lazy from dwd.pb.admin.v1 import audit_pb2

ANCHOR_SECONDS = 60.0
RESTART_SECONDS = 60.0
NameArgument = Annotated[str, typer.Argument(help="The anchor's name.")]
_ANCHOR_COLUMNS = (
    "anchor",
    Column(name="kind", rank=2),
    Column(name="place", rank=3),
    Column(name="root", is_number=True),
    Column(name="anchored", rank=1),
    "trouble",
)


def status(client: Client, sink: Output) -> None:
    """Show how much of the audit log is signed, archived and anchored."""
    reply = client.ask(client.audit.GetAuditStatus, client.audit_pb.GetAuditStatusRequest())
    rows = (
        (a.name, a.kind, a.place, str(a.root), format_utc(a.anchored_unix_ms), a.error or "-") for a in reply.anchors
    )
    sink.page(_describe_status(reply), [table("anchors", _ANCHOR_COLUMNS, rows)], as_document(reply))
    if reply.stale:
        raise incomplete_error(STALE)


def key(client: Client, sink: Output) -> None:
    """Print the public key of the audit log. Give it to auditors once, separately from any export."""
    reply = client.ask(client.audit.GetAuditStatus, client.audit_pb.GetAuditStatusRequest())
    sink.print_result({"public_key": reply.public_key}, reply.public_key)


def rotate_key(client: Client, sink: Output, yes: YesFlag = False) -> None:
    """Rotate the signing key of the audit log. After a security breach, run `dwctl keyring rotate` first."""
    confirm("Rotate the audit log signing key? Auditors will need the new key for all later exports.", yes=yes)
    reply = client.change(client.audit.RotateAuditKey, client.audit_pb.RotateAuditKeyRequest())
    sink.print_result(as_document(reply), f"the new key is {reply.public_key}; give it to your auditors")


def restart(
    client: Client,
    sink: Output,
    reason: Annotated[
        str, typer.Option(help="What happened. This is recorded in the new audit log's entry about the gap.")
    ],
    yes: YesFlag = False,
) -> None:
    """Start a new audit log after all replicas of the old one were lost. Archived segments stay in their bucket."""
    confirm("Discard the records that were not archived, and start a new audit log?", yes=yes)
    request = client.audit_pb.RestartAuditRequest(reason=reason)
    reply = client.change(client.audit.RestartAudit, request, seconds=RESTART_SECONDS)
    sink.print_result(as_document(reply), "started a new audit log; its audit:TrailRestarted record documents the gap")


def seal(sink: Output, context: ContextOption = None) -> None:
    """Sign and archive all audit records now.

    Signs a Merkle root and copies the records to the locked bucket without waiting for audit.seal_after.
    """
    with admin(context) as client, sink.progress(unit="records") as progress:
        task = progress.add_task("archiving", total=None)
        reply = client.change(client.audit.SealAudit, client.audit_pb.SealAuditRequest())
        while reply.sealed < reply.through:
            progress.update(task, completed=reply.sealed, total=reply.through)
            reply = client.change(client.audit.SealAudit, client.audit_pb.SealAuditRequest(through=reply.through))
    text = f"all records up to {reply.sealed} are archived in bucket {reply.bucket}"
    sink.print_result(as_document(reply), text if reply.sealed else "there are no audit records to archive")


def hold(
    client: Client,
    sink: Output,
    reason: Annotated[str, typer.Option(help="Reason for the legal hold, such as a case number.")] = "",
    release: Annotated[
        bool, typer.Option("--release", help="Release the legal hold. The retention period still applies.")
    ] = False,
    yes: YesFlag = False,
) -> None:
    """Place a legal hold on the archived audit log.

    Existing and future segments are then kept beyond their retention period.
    """
    if bool(reason) == release:
        raise InvalidArgument("dwctl.usage", "pass either --reason or --release", hint="see `dwctl audit status`")
    if release:
        confirm("Release the legal hold? Segments past their retention period can then be deleted.", yes=yes)
    reply = client.change(client.audit.HoldAudit, client.audit_pb.HoldAuditRequest(reason=reason))
    text = "the audit log is under legal hold" if reason else "the legal hold is released"
    following = "; run `dwctl audit status` to see when all segments are updated" if reply.relocking else ""
    sink.print_result(as_document(reply), text + following)


def add_anchor(
    client: Client,
    sink: Output,
    name: NameArgument,
    region: Annotated[str, typer.Option(help="Another region of the federation.")] = "",
    remote: Annotated[str, typer.Option(help="REMOTE/BUCKET[/PREFIX] of a bucket with object lock.")] = "",
    timestamp: Annotated[str, typer.Option(help="The URL of a time-stamping authority (RFC 3161).")] = "",
    ca: Annotated[
        Path | None, typer.Option(help="With --timestamp: the time-stamping authority's root certificate (PEM).")
    ] = None,
) -> None:
    """Add an anchor that stores the audit log's roots outside the cluster. The anchor is tested immediately."""
    places = [given for given in (("region", region), ("remote", remote), ("timestamp", timestamp)) if given[1]]
    if len(places) != 1 or bool(timestamp) != (ca is not None):
        hint = "pass --region, --remote, or --timestamp with --ca"
        raise InvalidArgument("dwctl.usage", "an anchor needs exactly one destination", hint=hint)
    ((kind, place),), authority = places, b""
    if ca is not None:
        with convert_file_errors(ca):
            authority = read_keys(ca)
    request = client.audit_pb.AddAnchorRequest(name=name, kind=kind, place=place, authority=authority)
    anchor = client.change(client.audit.AddAnchor, request, seconds=ANCHOR_SECONDS)
    sink.print_result(as_document(anchor), f"anchor {name} stores root {anchor.root}")


def remove_anchor(client: Client, sink: Output, name: NameArgument, yes: YesFlag = False) -> None:
    """Stop using an anchor. Its stored roots are not deleted, but `dwctl audit verify` no longer checks them."""
    confirm(f"Stop anchoring the audit log at {name}?", yes=yes)
    client.change(client.audit.RemoveAnchor, client.audit_pb.RemoveAnchorRequest(name=name))
    sink.print_result({"name": name}, f"removed anchor {name}")


def _describe_status(reply: audit_pb2.AuditStatus) -> Iterator[str]:
    yield f"records:   {reply.newest}" + (
        f", in hot storage from record {reply.oldest_hot}" if reply.oldest_hot > 1 else ""
    )
    yield "signed:    " + (f"up to record {reply.rooted}, by root {reply.roots}" if reply.roots else "no root yet")
    yield "archived:  " + (f"up to record {reply.sealed}, in {reply.bucket}" if reply.sealed else "nothing yet")
    yield f"retention: {reply.retention_years} years, under compliance lock"
    if reply.hold:
        yield f"hold:      {reply.hold}"
    if reply.relocking:
        yield "locks:     being updated, one segment at a time"
    yield from (f"space:     {shortage}" for shortage in reply.shortages)
    yield f"key:       {reply.public_key}"
    yield from (
        f"old key:   {former.public_key}, until {format_utc(former.retired_unix_ms)}" for former in reply.former_keys
    )

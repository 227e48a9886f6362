"""The commands for the retention of the audit log: its key, archive, legal hold and anchors."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from dwctl.commands.features.audit.records import STALE
from dwctl.files import blaming
from dwctl.output import Output, confirm
from dwctl.session import Client, ContextOption, YesFlag, admin, as_document
from dwctl.tables import Column, table, when
from dwd.base.errors import InvalidArgument
from dwd.base.user_files import read_keys

if TYPE_CHECKING:
    from dwd.pb.admin.v1 import audit_pb2

ANCHOR_SECONDS = 60.0
RESTART_SECONDS = 60.0
NameArgument = Annotated[str, typer.Argument(help="What to call the anchor.")]
_ANCHOR_COLUMNS = (
    "anchor",
    Column(name="kind", rank=2),
    Column(name="place", rank=3),
    Column(name="root", is_number=True),
    Column(name="anchored", rank=1),
    "trouble",
)


def status(client: Client, sink: Output) -> None:
    """Show how far the trail is signed, sealed and anchored."""
    found = client.ask(client.audit.GetAuditStatus, client.audit_pb.GetAuditStatusRequest())
    rows = ((a.name, a.kind, a.place, str(a.root), when(a.anchored_unix_ms), a.error or "-") for a in found.anchors)
    sink.page(_sentences(found), [table("anchors", _ANCHOR_COLUMNS, rows)], as_document(found))
    if found.stale:
        sink.note(STALE)


def key(client: Client, sink: Output) -> None:
    """Print the public key that signs the trail. Give it to auditors once, and apart from any export."""
    found = client.ask(client.audit.GetAuditStatus, client.audit_pb.GetAuditStatusRequest())
    sink.value({"public_key": found.public_key}, found.public_key)


def rotate_key(client: Client, sink: Output, yes: YesFlag = False) -> None:
    """Replace the key that signs the trail. After a break-in, run `dwctl keyring rotate` first."""
    confirm("Replace the key of the audit trail? Auditors need the new one for all later exports.", yes=yes)
    found = client.change(client.audit.RotateAuditKey, client.audit_pb.RotateAuditKeyRequest())
    sink.value(as_document(found), f"the new key is {found.public_key}; give it to your auditors")


def restart(
    client: Client,
    sink: Output,
    reason: Annotated[str, typer.Option(help="What happened. It stands in the new trail's note of the gap.")],
    yes: YesFlag = False,
) -> None:
    """Begin a new trail after all replicas of the old one were lost. Sealed segments stay in their bucket."""
    confirm("Give up the records that were not sealed, and begin a new audit trail?", yes=yes)
    request = client.audit_pb.RestartAuditRequest(reason=reason)
    found = client.change(client.audit.RestartAudit, request, seconds=RESTART_SECONDS)
    sink.value(as_document(found), "a new trail has begun; its record audit:TrailRestarted tells of the gap")


def seal(sink: Output, context: ContextOption = None) -> None:
    """Sign a root now, and copy all records into the locked bucket without waiting for audit.seal_after."""
    with admin(context) as client, sink.progress(unit="records") as progress:
        task = progress.add_task("sealing", total=None)
        found = client.change(client.audit.SealAudit, client.audit_pb.SealAuditRequest())
        while found.sealed < found.through:
            progress.update(task, completed=found.sealed, total=found.through)
            found = client.change(client.audit.SealAudit, client.audit_pb.SealAuditRequest(through=found.through))
    text = f"all records up to {found.sealed} are sealed in the bucket {found.bucket}"
    sink.value(as_document(found), text if found.sealed else "the trail has no record to seal")


def hold(
    client: Client,
    sink: Output,
    reason: Annotated[str, typer.Option(help="Why the trail must be kept, like the number of a case.")] = "",
    release: Annotated[bool, typer.Option("--release", help="End the hold. The retention stays.")] = False,
    yes: YesFlag = False,
) -> None:
    """Place a legal hold on all sealed segments, present and future, so that they outlast their retention."""
    if bool(reason) == release:
        raise InvalidArgument("dwctl.usage", "give --reason, or say --release", hint="see `dwctl audit status`")
    if release:
        confirm("Release the hold? Segments that are past their retention can then be deleted.", yes=yes)
    found = client.change(client.audit.HoldAudit, client.audit_pb.HoldAuditRequest(reason=reason))
    text = "the trail is under legal hold" if reason else "the legal hold is released"
    following = "; `dwctl audit status` tells when every segment has followed" if found.relocking else ""
    sink.value(as_document(found), text + following)


def add_anchor(
    client: Client,
    sink: Output,
    name: NameArgument,
    region: Annotated[str, typer.Option(help="Another region of the federation.")] = "",
    remote: Annotated[str, typer.Option(help="REMOTE/BUCKET[/PREFIX] of a bucket with object lock.")] = "",
    timestamp: Annotated[str, typer.Option(help="The URL of a time-stamping authority (RFC 3161).")] = "",
    ca: Annotated[Path | None, typer.Option(help="With --timestamp: its root certificate, in PEM.")] = None,
) -> None:
    """Have the trail's roots kept outside the cluster from now on. The anchor is tried at once."""
    places = [given for given in (("region", region), ("remote", remote), ("timestamp", timestamp)) if given[1]]
    if len(places) != 1 or bool(timestamp) != (ca is not None):
        hint = "give --region, or --remote, or --timestamp with --ca"
        raise InvalidArgument("dwctl.usage", "an anchor has one place", hint=hint)
    ((kind, place),), authority = places, b""
    if ca is not None:
        with blaming(ca):
            authority = read_keys(ca)
    request = client.audit_pb.AddAnchorRequest(name=name, kind=kind, place=place, authority=authority)
    found = client.change(client.audit.AddAnchor, request, seconds=ANCHOR_SECONDS)
    sink.value(as_document(found), f"the anchor {name} holds root {found.root}")


def remove_anchor(client: Client, sink: Output, name: NameArgument, yes: YesFlag = False) -> None:
    """Stop using an anchor. What it holds stays there, but `dwctl audit verify` no longer asks it."""
    confirm(f"Stop anchoring the trail at {name}?", yes=yes)
    client.change(client.audit.RemoveAnchor, client.audit_pb.RemoveAnchorRequest(name=name))
    sink.value({"name": name}, f"removed the anchor {name}")


def _sentences(found: audit_pb2.AuditStatus) -> Iterator[str]:
    yield f"records:   {found.newest}" + (f", hot from {found.oldest_hot} on" if found.oldest_hot > 1 else "")
    yield "signed:    " + (f"up to record {found.rooted}, by root {found.roots}" if found.roots else "no root yet")
    yield "sealed:    " + (f"up to record {found.sealed}, in {found.bucket}" if found.sealed else "nothing yet")
    yield f"retention: {found.retention_years} years, under compliance lock"
    if found.hold:
        yield f"hold:      {found.hold}"
    if found.relocking:
        yield "locks:     being changed, segment by segment"
    yield from (f"space:     {shortage}" for shortage in found.shortages)
    yield f"key:       {found.public_key}"
    yield from (f"former:    {one.public_key}, until {when(one.retired_unix_ms)}" for one in found.former_keys)

"""dwctl object versions, restore, share and unshare: list and restore object versions, and manage presigned links."""

from __future__ import annotations

from typing import Annotated

import typer

from dwctl.gaps import ROWS_MAX, cut_list_error
from dwctl.output import Output, confirm
from dwctl.session import Client, YesFlag, as_document
from dwctl.tables import Column, format_utc, table
from dwd.base.escaping import escape_invisible
from dwd.base.limits import LIST_PAGE_MAX
from dwd.base.quantities import parse_duration
from dwd.base.units import format_bytes
lazy from dwd.pb.admin.v1 import browsing_pb2 as pb

app = typer.Typer()
BucketArgument = Annotated[str, typer.Argument(help="The bucket.")]
KeyArgument = Annotated[str, typer.Argument(help="The object's key.")]
NOT_COPIED = (
    "The restored copy uses the standard storage class and does not keep the version's ACL, retention or legal hold."
)
RESTORE_SECONDS = 3_600.0


@app.command(epilog="Example: dwctl object versions photos cat.jpg")
def versions(
    client: Client,
    sink: Output,
    bucket: BucketArgument,
    key: KeyArgument,
    after: Annotated[str, typer.Option(help="Only versions older than this one.")] = "",
) -> None:
    """List the versions of an object, newest first."""
    request = client.browsing_pb.ListObjectVersionsRequest(
        bucket=bucket, prefix=key, exact=True, after_key=after and key, after_version=after, limit=LIST_PAGE_MAX
    )
    page = client.ask(client.browsing.ListObjectVersions, request)
    while page.next_key and page.next_version != request.after_version and len(page.versions) < ROWS_MAX:
        request.after_key, request.after_version = page.next_key, page.next_version
        older = client.ask(client.browsing.ListObjectVersions, request)
        page.versions.extend(list(older.versions))
        page.next_key, page.next_version = older.next_key, older.next_version
    columns = ("version", "modified", Column(name="size", is_number=True), Column(name="etag", rank=1), "writer")
    sink.table(table("versions", columns, map(_format_version_row, page.versions)), as_document(page))
    if page.next_key:
        raise cut_list_error("versions", f"pass --after {page.next_version}")


@app.command(epilog="Example: dwctl object restore photos cat.jpg 019b7a3c52f10000")
def restore(
    client: Client,
    sink: Output,
    bucket: BucketArgument,
    key: KeyArgument,
    version: Annotated[str, typer.Argument(help="Version ID from `dwctl object versions`.")],
    yes: YesFlag = False,
) -> None:
    """Restore an earlier version by copying it as the latest version. This also restores a deleted object."""
    confirm(
        f"{NOT_COPIED} Restore version {version} of {bucket}/{escape_invisible(key)} as the latest version?", yes=yes
    )
    request = client.browsing_pb.RestoreObjectVersionRequest(bucket=bucket, key=key, version=version)
    restored = client.change(client.browsing.RestoreObjectVersion, request, seconds=RESTORE_SECONDS)
    sink.print_result(
        as_document(restored), f"restored {bucket}/{escape_invisible(key)} as version {restored.version or 'null'}"
    )
    if yes:
        sink.note(NOT_COPIED)


@app.command(epilog="Example: dwctl object share photos cat.jpg --for 1d")
def share(
    client: Client,
    sink: Output,
    bucket: BucketArgument,
    key: KeyArgument,
    lasts: Annotated[str, typer.Option("--for", help="How long the link is valid, at most 7d.")] = "1h",
    version_id: Annotated[str, typer.Option(help="Link to this version instead of the latest.")] = "",
    endpoint: Annotated[
        str, typer.Option(help="The S3 endpoint that the recipient will use, such as a load balancer.")
    ] = "",
) -> None:
    """Print a presigned link that lets anyone read an object. It is signed with an access key of the bucket's owner."""
    seconds = min(parse_duration(lasts), 2**31)  # the node refuses what is too long, but it has to fit the request
    request = client.browsing_pb.ShareObjectRequest(
        bucket=bucket, key=key, version=version_id, seconds=seconds, endpoint=endpoint
    )
    link = client.change(client.browsing.ShareObject, request)
    sink.print_result(as_document(link), link.url)
    sink.note(f"the link is valid until {format_utc(link.expires_unix_ms)}, or until key {link.access_key} is disabled")
    if link.link_id:
        sink.note(f"to revoke it, run: dwctl object unshare {link.link_id}")


@app.command(epilog="Example: dwctl object unshare 5f0c9a7d3e1b2c4d6e8f0a1b")
def unshare(
    client: Client,
    sink: Output,
    link_id: Annotated[
        str, typer.Argument(help="The link ID, from the output of `dwctl object share` or from its event.")
    ],
) -> None:
    """Revoke a shared link. The access key that signed it keeps working."""
    reply = client.change(client.browsing.UnshareObject, client.browsing_pb.UnshareObjectRequest(link_id=link_id))
    others = f"; replication takes that to {', '.join(reply.other_regions)}" if reply.other_regions else ""
    sink.print_result(as_document(reply), f"this cluster now rejects any link with that ID{others}")


def _format_version_row(entry: pb.ObjectVersion) -> tuple[str, ...]:
    return (
        entry.version,
        format_utc(entry.modified_unix_ms),
        "deleted" if entry.marker else format_bytes(entry.size),
        entry.etag or "-",
        escape_invisible(f"{entry.writer_user} {entry.writer_key}".strip()) or "-",
    )

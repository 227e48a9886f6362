"""dwctl object: uploads, downloads, lists, inspects and deletes objects through the admin API, without an S3 client."""

import hashlib
import os
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Annotated

import typer

from dwctl.commands.objects import object_copy
from dwctl.gaps import ROWS_MAX, cut_list_error
from dwctl.jobs import PaceOption, WaitFirstJobFlags, run_job
from dwctl.output import Output, confirm, print_bytes
from dwctl.session import Client, ContextOption, YesFlag, admin, as_document
from dwctl.tables import Column, format_utc, table
from dwd.base.errors import Corrupt, InvalidArgument, NotFound
from dwd.base.escaping import escape_invisible
from dwd.base.limits import CHUNK_BYTES, LIST_PAGE_MAX
from dwd.base.quantities import parse_duration
from dwd.base.units import counted, format_bytes
lazy from dwd.pb.admin.v1 import admin_pb2, placement_pb2
lazy from dwd.pb.admin.v1 import browsing_pb2 as pb

TERMINAL_ENTRIES = 1_000
app = typer.Typer(no_args_is_help=True)
BucketArgument = Annotated[str, typer.Argument(help="The bucket.")]
KeyArgument = Annotated[str, typer.Argument(help="The object's key.")]
NOT_COPIED = (
    "The restored copy uses the standard storage class and does not keep the version's ACL, retention or legal hold."
)
RESTORE_SECONDS = 3_600.0


@app.command(epilog="Example: dwctl object put photos cat.jpg ./cat.jpg")
def put(
    sink: Output,
    bucket: BucketArgument,
    key: KeyArgument,
    file: Annotated[str, typer.Argument(help="The file to upload; - reads standard input.")],
    content_type: Annotated[str, typer.Option(help="MIME type.")] = "application/octet-stream",
    if_absent: Annotated[
        bool, typer.Option("--if-absent", help="Fail with exit code 8 if the key already exists.")
    ] = False,
    context: ContextOption = None,
) -> None:
    """Upload a file as an object."""
    if file != "-" and not Path(file).is_file():
        raise NotFound(
            "dwctl.no_such_file", f"file {file} not found", hint="specify a regular file, or - for standard input"
        )
    size = None if file == "-" else Path(file).stat().st_size
    with admin(context) as client, sink.progress() as progress:
        task = progress.add_task(f"put {escape_invisible(key)}", total=size)

        def stream_requests() -> Iterator[admin_pb2.PutObjectRequest]:
            head = client.pb.PutObjectRequest.Head(
                bucket=bucket, key=key, size=size, content_type=content_type, only_if_absent=if_absent
            )
            yield client.pb.PutObjectRequest(head=head)
            with sys.stdin.buffer if file == "-" else Path(file).open("rb") as source:
                while chunk := source.read(CHUNK_BYTES):
                    yield client.pb.PutObjectRequest(chunk=chunk)
                    progress.advance(task, len(chunk))

        stored = client.change(client.stub.PutObject, stream_requests(), seconds=None)
    sink.print_result(
        as_document(stored),
        f"stored {stored.bucket}/{escape_invisible(stored.key)}: {format_bytes(stored.size)}, etag {stored.etag}",
    )


@app.command(epilog="Example: dwctl object get photos cat.jpg ./copy.jpg")
def get(
    client: Client,
    sink: Output,
    bucket: BucketArgument,
    key: KeyArgument,
    file: Annotated[str, typer.Argument(help="Output file; - writes to standard output.")] = "-",
) -> None:
    """Download an object. An existing file is replaced only after the download is complete and verified."""
    parts = client.stream(client.stub.GetObject, client.pb.GetObjectRequest(bucket=bucket, key=key), seconds=None)
    download(parts, bucket, key, file, sink)


def download(parts: Iterator[admin_pb2.GetObjectReply], bucket: str, key: str, file: str, sink: Output) -> None:
    """Streams an object to a file, or to standard output if `file` is "-". Raises Corrupt."""
    if file == "-":
        print_bytes(_receive_chunks(parts, bucket, key, None))
        return
    if (target := Path(file)).is_dir():
        raise InvalidArgument("dwctl.file", f"{target} is a directory", hint="specify a file name")
    partial = target.parent / f".{target.name}.{os.getpid()}.part"
    try:
        with partial.open("wb") as stream, sink.progress() as progress:
            task = progress.add_task(f"get {escape_invisible(key)}", total=None)
            for chunk in _receive_chunks(parts, bucket, key, lambda size: progress.update(task, total=size)):
                stream.write(chunk)
                progress.advance(task, len(chunk))
        size = partial.stat().st_size
        partial.replace(target)
    finally:
        partial.unlink(missing_ok=True)
    sink.print_result({"bucket": bucket, "key": key, "file": file, "size": size}, f"wrote {file}: {format_bytes(size)}")


def _receive_chunks(
    parts: Iterator[admin_pb2.GetObjectReply], bucket: str, key: str, on_size: object
) -> Iterator[bytes]:
    """Yields the object's chunks, and verifies them against the metadata that the node sent first.

    Raises Corrupt if the size differs, or if the MD5 of a single-part object differs from its ETag.
    """
    expected: admin_pb2.Object | None = None
    received, digest = 0, hashlib.md5(usedforsecurity=False)
    for part in parts:
        if part.HasField("head"):
            expected = part.head
            if callable(on_size):
                on_size(part.head.size)
        else:
            received += len(part.chunk)
            digest.update(part.chunk)
            yield part.chunk
    single_part = expected is not None and "-" not in expected.etag
    if expected is None or received != expected.size or (single_part and digest.hexdigest() != expected.etag):
        raise Corrupt(
            "dwctl.transfer_damaged",
            f"the download of {bucket}/{escape_invisible(key)} is incomplete or corrupt",
            hint="retry; if it fails again, run `dwctl cluster status`",
        )


@app.command("list", epilog="Example: dwctl object list photos --prefix 2026/")
def list_(
    client: Client,
    sink: Output,
    bucket: BucketArgument,
    prefix: Annotated[str, typer.Option(help="Only keys with this prefix.")] = "",
    delimiter: Annotated[str, typer.Option(help="Group keys by this delimiter, like folders.")] = "",
    limit: Annotated[
        int | None, typer.Option(min=1, help="List only this many entries; default: all, or 1,000 on a terminal.")
    ] = None,
) -> None:
    """List objects in key order. Without --limit, it exits 1 after 100,000 entries."""
    wants_all = limit is None and not sink.on_terminal
    limit = limit or (ROWS_MAX if wants_all else TERMINAL_ENTRIES)
    objects: list[admin_pb2.Object] = []
    prefixes: list[str] = []
    after, truncated = "", True
    while truncated and len(objects) + len(prefixes) < limit:
        request = client.pb.ListObjectsRequest(
            bucket=bucket,
            prefix=prefix,
            delimiter=delimiter,
            after=after,
            limit=min(1_000, limit - len(objects) - len(prefixes)),
        )
        page = client.ask(client.stub.ListObjects, request)
        objects.extend(page.objects)
        prefixes.extend(page.prefixes)
        truncated, after = page.truncated, page.next_after
    rows = [(format_bytes(o.size), format_utc(o.modified_unix_ms), o.etag, o.key) for o in objects]
    rows.extend(("-", "-", "-", p) for p in prefixes)
    columns = (Column(name="size", is_number=True), Column(name="modified", rank=1), Column(name="etag", rank=2), "key")
    sink.table(
        table(f"objects in {bucket}", columns, sorted(rows, key=lambda row: row[-1].encode())),
        {
            "objects": [as_document(o) for o in objects],
            "prefixes": prefixes,
            "truncated": truncated,
            "next_after": after,
        },
    )
    if truncated and wants_all:
        raise cut_list_error("objects", "raise --limit, or filter with --prefix")
    if truncated:
        sink.note(f"showing the first {counted(limit, 'entry', 'entries')}; raise --limit to see more")


@app.command(epilog="Example: dwctl object stat photos cat.jpg")
def stat(client: Client, sink: Output, bucket: BucketArgument, key: KeyArgument) -> None:
    """Show an object's metadata."""
    info = client.ask(client.stub.StatObject, client.pb.StatObjectRequest(bucket=bucket, key=key))
    rows = [
        ("bucket", info.bucket),
        ("key", info.key),
        ("size", f"{format_bytes(info.size)} ({info.size})"),
        ("etag", info.etag),
        ("modified", format_utc(info.modified_unix_ms)),
        ("content type", info.content_type),
        ("checksum", info.checksum or "-"),
        *((f"meta {name}", value) for name, value in sorted(info.metadata.items())),
    ]
    sink.table(table("object", ("fact", "value"), rows), as_document(info))


@app.command(epilog="Example: dwctl object locate photos cat.jpg")
def locate(
    client: Client,
    sink: Output,
    bucket: BucketArgument,
    key: KeyArgument,
    version_id: Annotated[str, typer.Option(help="Use this version instead of the latest.")] = "",
    offset: Annotated[
        int, typer.Option(min=0, max=2**62, help="Start at the block that contains this byte offset.")
    ] = 0,
) -> None:
    """Show which nodes store an object's fragments, block by block."""
    request = client.placement_pb.LocateObjectRequest(bucket=bucket, key=key, version=version_id, offset=offset)
    location = client.ask(client.placement.LocateObject, request)
    if location.inline:
        sink.print_result(
            as_document(location),
            f"{bucket}/{escape_invisible(key)} has no blocks: its data is stored inline in shard {location.shard}",
        )
        return
    columns = (
        Column(name="offset", is_number=True),
        Column(name="block", is_id=True, rank=2),
        Column(name="profile", rank=1),
        Column(name="state", is_state=True),
        "fragments",
    )
    rows = [
        (str(block.offset), block.block, block.profile, block.state, " ".join(map(_format_fragment, block.fragments)))
        for block in location.blocks
    ]
    sink.table(table("blocks", columns, rows), as_document(location))
    if location.next_offset:
        sink.note(f"to see more blocks, pass --offset {location.next_offset}")


def _format_fragment(fragment: placement_pb2.FragmentPlacement) -> str:
    return (fragment.node or "-") + ("" if fragment.state == "up" else f"({fragment.state})")


@app.command(epilog="Example: dwctl object neighbours photos cat.jpg")
def neighbours(
    client: Client,
    sink: Output,
    bucket: BucketArgument,
    key: KeyArgument,
    block: Annotated[str, typer.Option(help="A block that `dwctl heal list` shows for this key.")] = "",
) -> None:
    """Show which small objects share a block with this one."""
    request = client.pb.ListNeighboursRequest(bucket=bucket, key=key, block=block)
    reply = client.ask(client.stub.ListNeighbours, request)
    if not reply.block:
        sink.print_result(
            as_document(reply),
            f"{block} is not a shared block" if block else f"{bucket}/{escape_invisible(key)} does not share a block",
        )
        return
    columns = (Column(name="start", is_number=True), Column(name="stored", is_number=True), "key")
    rows = [(str(member.start), format_bytes(member.length), member.key) for member in reply.neighbours]
    sink.table(table("neighbours", columns, rows), as_document(reply))
    usage = f"{format_bytes(reply.live_bytes)} of {format_bytes(reply.length)} in use"
    sink.note(f"block {reply.block}, {reply.profile}: {usage}")


@app.command(epilog="Example: dwctl object delete photos cat.jpg; dwctl object delete photos --prefix 2019/ --dry-run")
def delete(
    sink: Output,
    flags: WaitFirstJobFlags,
    bucket: BucketArgument,
    key: Annotated[str, typer.Argument(help="The object's key, unless --prefix is given.")] = "",
    prefix: Annotated[str | None, typer.Option(help="Delete every object with this key prefix. Runs as a job.")] = None,
    all_versions: Annotated[
        bool,
        typer.Option(
            "--all-versions", help="With --prefix: also delete older versions, delete markers and incomplete uploads."
        ),
    ] = False,
    pace: PaceOption = 1,
    context: ContextOption = None,
) -> None:
    """Delete an object, or all objects under a prefix.

    Exits 3 if the object does not exist. Versioned buckets keep earlier versions.
    """
    if bool(key) == (prefix is not None) or (key and all_versions):
        raise InvalidArgument(
            "dwctl.key_or_prefix",
            "specify either a key or --prefix; --all-versions requires --prefix",
            hint=f"to delete everything, run `dwctl bucket empty {bucket}`",
        )
    if prefix is not None:
        arguments = {"bucket": bucket, "prefix": prefix, "pace": str(pace)}
        arguments["versions"] = "all" if all_versions else "current"
        with admin(context) as client:
            run_job(client, sink, "object.delete", arguments, flags, destroys=bucket)
        return
    if flags.dry_run:
        with admin(context) as client:
            info = client.ask(client.stub.StatObject, client.pb.StatObjectRequest(bucket=bucket, key=key))
        sink.print_result(
            as_document(info), f"would delete {bucket}/{escape_invisible(key)}: {format_bytes(info.size)}"
        )
        return
    confirm(f"Delete {bucket}/{escape_invisible(key)}?", yes=flags.yes, name=key, scripts_pass=True)
    with admin(context) as client:
        reply = client.change(client.stub.DeleteObject, client.pb.DeleteObjectRequest(bucket=bucket, key=key))
    if not reply.existed:
        raise NotFound(
            "objects.no_such_key",
            f"object {key!r} not found in bucket {bucket!r}",
            hint=f"run `dwctl object list {bucket}` to list the keys",
        )
    sink.print_result({"deleted": {"bucket": bucket, "key": key}}, f"deleted {bucket}/{escape_invisible(key)}")


app.command(epilog=object_copy.EXAMPLE)(object_copy.cp)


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

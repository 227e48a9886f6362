"""dwctl trash: lists, restores and purges deleted and overwritten objects."""

from typing import Annotated, Any

import typer

from dwctl.jobs import ForcibleJobFlags, JobFlags, prepare_job_arguments, run_job
from dwctl.output import Output
from dwctl.session import Client, as_document
from dwctl.tables import Column, format_utc, table
from dwd.base.errors import InvalidArgument
from dwd.base.escaping import escape_invisible
from dwd.base.units import counted, format_bytes

app = typer.Typer(no_args_is_help=True)

Bucket = Annotated[str, typer.Argument(help="The bucket, which may have been deleted.")]
Key = Annotated[str | None, typer.Argument(help="Only this key.")]
Prefix = Annotated[str | None, typer.Option(help="Only keys with this prefix.")]
Since = Annotated[str | None, typer.Option(help="Only what was removed from this time on, such as 2h.")]
BucketId = Annotated[str | None, typer.Option(help="One of several buckets that have had this name.")]
Entry = Annotated[str | None, typer.Option(help="Only this entry of the key, from `dwctl trash list BUCKET KEY`.")]


@app.command("list", epilog="Example: dwctl trash list photos --prefix 2026/ --since 2h")
def list_(
    client: Client,
    sink: Output,
    bucket: Annotated[str | None, typer.Argument(help="The bucket; default: show the totals of each.")] = None,
    key: Key = None,
    *,
    prefix: Prefix = None,
    since: Since = None,
    bucket_id: BucketId = None,
) -> None:
    """List the buckets that have something in the trash, or the entries of one."""
    arguments = _build_arguments(key, bucket=bucket, prefix=prefix, since=since, bucket_id=bucket_id)
    if bucket:
        _print_entries(client, sink, prepare_job_arguments("trash.restore", arguments, sink))
    elif arguments:
        raise InvalidArgument("trash.arguments", "a filter needs a bucket", hint="run `dwctl trash list BUCKET`")
    else:
        _print_buckets(client, sink)


@app.command(epilog="Example: dwctl trash restore photos --prefix 2026/ --since 2h")
def restore(
    client: Client,
    sink: Output,
    bucket: Bucket,
    key: Key = None,
    *,
    prefix: Prefix = None,
    since: Since = None,
    entry: Entry = None,
    bucket_id: BucketId = None,
    replace: Annotated[bool, typer.Option("--replace", help="Also restore keys that have an object now.")] = False,
    flags: ForcibleJobFlags,
) -> None:
    """Restore a key, a prefix or a whole bucket from the trash."""
    arguments = _build_arguments(key, bucket=bucket, prefix=prefix, since=since, entry=entry, bucket_id=bucket_id)
    run_job(client, sink, "trash.restore", arguments | ({"replace": "true"} if replace else {}), flags)


@app.command(epilog="Example: dwctl trash purge photos passport.jpg")
def purge(
    client: Client,
    sink: Output,
    bucket: Bucket,
    key: Key = None,
    *,
    prefix: Prefix = None,
    entry: Entry = None,
    bucket_id: BucketId = None,
    flags: JobFlags,
) -> None:
    """Permanently delete a key, a prefix or a whole bucket from this region's trash."""
    arguments = _build_arguments(key, bucket=bucket, prefix=prefix, entry=entry, bucket_id=bucket_id)
    run_job(client, sink, "trash.purge", arguments, flags, destroys=bucket)


def _build_arguments(key: str | None, **options: str | None) -> dict[str, str]:
    """Refuses an empty value, because a script's unset variable must not select the whole bucket."""
    if empty := [name for name, text in {"key": key, **options}.items() if text == ""]:
        raise InvalidArgument("trash.arguments", f"the {empty[0]} is empty", hint="give it a value, or omit it")
    if key and options["prefix"]:
        raise InvalidArgument("trash.arguments", "both a key and --prefix were given", hint="omit one of them")
    return {name: text for name, text in options.items() if text} | ({"prefix": key, "exact": "true"} if key else {})


def _print_buckets(client: Client, sink: Output) -> None:
    request, reply = client.trash_pb.ListTrashBucketsRequest(), client.trash_pb.ListTrashBucketsReply()
    while True:
        page = client.ask(client.trash.ListTrashBuckets, request)
        reply.buckets.extend(page.buckets)
        if page.next_after <= request.after:
            break
        request.after = page.next_after
    reply.period_seconds = page.period_seconds
    columns = ("bucket", "entries", "size", Column(name="oldest", rank=1), "deleted", "bucket id")
    rows = (
        (
            each.bucket,
            str(each.entries),
            format_bytes(each.size),
            format_utc(each.oldest_unix_ms),
            format_utc(each.deleted_unix_ms) if each.deleted_unix_ms else "",
            each.bucket_id,
        )
        for each in reply.buckets
    )
    sink.table(table("buckets with entries in the trash", columns, rows), as_document(reply))
    if not reply.period_seconds:
        sink.note("the trash is off, except where a bucket sets trash.period")


def _print_entries(client: Client, sink: Output, arguments: dict[str, str]) -> None:
    """Prints each entry as its page arrives, as a line or document of its own."""
    exact, count, size = bool(arguments.pop("exact", "")), 0, 0
    request = client.trash_pb.ListTrashEntriesRequest(exact=exact, **arguments)
    while True:
        page = client.ask(client.trash.ListTrashEntries, request)
        for entry in page.entries:
            sink.print_result(as_document(entry), _format_entry(entry, entry.id if exact else entry.key))
            count, size = count + 1, size + entry.size
        if page.next_after in {"", request.after}:
            break
        request.after, request.bucket_id = page.next_after, page.bucket_id
    total = f"{counted(count, 'entry', 'entries', commas=True)}, {format_bytes(size)}"
    sink.note(total if count else f"nothing in the trash of bucket {request.bucket} matches")
    if page.note:
        sink.note(page.note)


def _format_entry(entry: Any, name: str) -> str:
    size, state = "marker" if entry.marker else format_bytes(entry.size), "restored" if entry.restored else entry.cause
    return escape_invisible(
        f"{format_utc(entry.removed_unix_ms)}  {state:<9} {size:>9}  {entry.user or '-':<8}  {name}"
    )

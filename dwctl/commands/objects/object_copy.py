"""dwctl object cp: uploads files, downloads objects, or copies objects between buckets."""

import time
from contextlib import closing
from pathlib import Path
from typing import Annotated

import typer

from dwctl.jobs import WaitFirstJobFlags, run_job
from dwctl.output import Output
from dwctl.session import Client, ContextOption, admin
from dwd.base.errors import InvalidArgument, NotFound
from dwd.base.frozen import frozen
from dwd.base.units import counted, format_bytes, format_duration
lazy from dwctl.copying.bucket import Bucket
lazy from dwctl.copying.download import Download
lazy from dwctl.copying.nodes import Nodes
lazy from dwctl.copying.progress import CopyProgress
lazy from dwctl.copying.run import Direction, Item, run
lazy from dwctl.copying.tree import Entry, Tree
lazy from dwctl.copying.upload import Upload

SCHEME = "dwd://"
EXAMPLE = (
    "Example: dwctl object cp -r ./photos dwd://photos/2026; dwctl object cp -r dwd://photos/2026 ./restored; "
    "dwctl object cp -r dwd://photos dwd://archive/photos"
)


@frozen
class CopySpec:
    """Describes a copy between this machine and a bucket.

    `upward` is true for an upload and false for a download. If `recursive` is set, `key` is a prefix.
    """

    local: Path
    bucket: str
    key: str
    upward: bool
    recursive: bool
    dry_run: bool
    into_directory: bool
    """Whether a single downloaded object is saved under its own name inside the directory `local`."""


def cp(
    sink: Output,
    flags: WaitFirstJobFlags,
    source: Annotated[str, typer.Argument(help="A file, a directory, or dwd://BUCKET/PREFIX.")],
    target: Annotated[str, typer.Argument(help="The destination, in the same format as the source.")],
    recursive: Annotated[bool, typer.Option("--recursive", "-r", help="Copy everything under the source.")] = False,
    parallel: Annotated[
        int, typer.Option(min=1, max=64, help="Number of batches or large files to transfer in parallel.")
    ] = 4,
    rate: Annotated[str, typer.Option(help="Maximum bytes per second for a copy between buckets.")] = "",
    context: ContextOption = None,
) -> None:
    """Copy files and objects. Files with the same checksum are skipped, so rerunning a copy resumes it.

    Files that differ are replaced, and nothing is deleted. Symbolic links are skipped. A copy between two buckets runs
    as a job.
    """
    source_location, target_location = (
        _parse_location(source, recursive=recursive),
        _parse_location(target, recursive=recursive),
    )
    if source_location is not None and target_location is not None:
        if not recursive:
            raise InvalidArgument("dwctl.cp_recursive", "a copy between buckets must be recursive", hint="pass -r")
        arguments = {"from": "/".join(source_location), "to": "/".join(target_location)} | (
            {"rate": rate} if rate else {}
        )
        with admin(context) as client:
            run_job(client, sink, "bucket.copy", arguments, flags)
        return
    location = source_location or target_location
    if location is None:
        raise InvalidArgument(
            "dwctl.cp_no_bucket",
            "neither the source nor the target is a bucket",
            hint=f"specify one of them as {SCHEME}BUCKET",
        )
    if rate or not flags.wait:
        raise InvalidArgument(
            "dwctl.cp_no_job",
            "--rate and --no-wait only apply to copies between buckets, which run in the cluster",
            hint="omit the option; to reduce load, pass --parallel 1",
        )
    upward = source_location is None
    local = Path(source if upward else target)
    spec = CopySpec(
        local=local,
        bucket=location[0],
        key=location[1],
        upward=upward,
        recursive=recursive,
        dry_run=flags.dry_run,
        into_directory=target.endswith("/") or local.is_dir(),
    )
    with admin(context) as client:
        _copy(client, spec, parallel, sink)


def _parse_location(text: str, *, recursive: bool) -> tuple[str, str] | None:
    """Splits a dwd:// URL into bucket and key, or returns None for a local path.

    With `recursive`, a non-empty key is a prefix and gets a trailing slash.
    """
    if text.startswith("s3://"):
        raise InvalidArgument(
            "dwctl.cp_scheme",
            "s3:// refers to a bucket on another server",
            hint=f"use {SCHEME}BUCKET for this cluster, or see `dwctl bucket import`",
        )
    if not text.startswith(SCHEME):
        return None
    bucket, _, key = text.removeprefix(SCHEME).partition("/")
    if not bucket or text.encode(errors="replace").decode() != text:
        raise InvalidArgument(
            "bucket.url", f"invalid bucket URL: {text[:80]!r}", hint=f"use the form {SCHEME}BUCKET/PREFIX"
        )
    return bucket, key + "/" if recursive and key and not key.endswith("/") else key


def _copy(client: Client, spec: CopySpec, parallel: int, sink: Output) -> None:
    began = time.monotonic()
    client.ask(client.stub.ListObjects, client.pb.ListObjectsRequest(bucket=spec.bucket, limit=1))
    try:
        with closing(Nodes(client)) as nodes, sink.progress() as progress:
            task = progress.add_task("0 files", total=None)
            tally = CopyProgress(
                lambda size, files: progress.update(task, advance=size, description=counted(files, "file", commas=True))
            )
            direction = _prepare_upload(spec, nodes, tally) if spec.upward else _prepare_download(spec, nodes, tally)
            set_total = None if progress.disable else lambda total: progress.update(task, total=total)
            run(direction, nodes, tally, parallel=parallel, counted=set_total)
    except KeyboardInterrupt:
        sink.report_interrupt(
            "the copy was interrupted, and files already copied are kept", "rerun the command to resume"
        )
        raise
    _print_summary(tally, spec, time.monotonic() - began, sink)
    if tally.failed:
        raise tally.make_incomplete_error()


def _prepare_upload(spec: CopySpec, nodes: Nodes, tally: CopyProgress) -> Direction:
    if not (spec.local.is_dir() if spec.recursive else spec.local.is_file()):
        kind = "directory" if spec.recursive else "file"
        text = f"{spec.local} is not a {kind}" if spec.local.exists() else f"{kind} {spec.local} not found"
        raise NotFound("dwctl.no_such_file", text, hint="pass -r for a directory, and omit it for a file")
    root, key, only = spec.local, spec.key, None
    if not spec.recursive:
        file = spec.local.resolve()
        root, only = file.parent, Entry(path=file.name, size=file.stat().st_size)
        key += spec.local.name if key[-1:] in {"", "/"} else ""
    return Upload(tree=Tree(root), bucket=Bucket(nodes, spec.bucket, key), tally=tally, dry_run=spec.dry_run, only=only)


def _prepare_download(spec: CopySpec, nodes: Nodes, tally: CopyProgress) -> Direction:
    bucket, root, only = Bucket(nodes, spec.bucket, spec.key), spec.local, None
    if not spec.recursive:
        listed = bucket.find(spec.key)
        if listed is None:
            raise NotFound(
                "objects.no_such_key",
                f"object {spec.key!r} not found in bucket {spec.bucket}",
                hint="pass -r to copy a prefix",
            )
        root, name = (root, spec.key.rpartition("/")[2]) if spec.into_directory else (root.parent, root.name)
        only = Item(path=name, key=spec.key, size=listed.size, listed=listed)
    elif spec.key and next(bucket.list_objects(), None) is None:
        raise NotFound(
            "objects.no_such_key",
            f"bucket {spec.bucket} has no keys with prefix {spec.key!r}",
            hint=f"see `dwctl object list {spec.bucket} --delimiter /`",
        )
    try:
        if not spec.dry_run:
            root.mkdir(parents=True, exist_ok=True)
    except OSError as error:
        raise InvalidArgument(
            "dwctl.no_directory", f"cannot create directory {root}: {error.strerror}", hint="choose another directory"
        ) from error
    return Download(tree=Tree(root), bucket=bucket, tally=tally, dry_run=spec.dry_run, only=only)


def _print_summary(tally: CopyProgress, spec: CopySpec, seconds: float, sink: Output) -> None:
    amount = f"{counted(tally.copied, 'file', commas=True)}, {format_bytes(tally.copied_bytes)}"
    parts = [f"would copy {amount}" if spec.dry_run else f"copied {amount} in {format_duration(seconds)}"]
    parts += [f"{tally.same:,} unchanged"] if tally.same else []
    parts += [f"skipped {tally.skipped:,} (symbolic links, special files)"] if tally.skipped else []
    document = {
        "dry_run": spec.dry_run,
        "copied": tally.copied,
        "copied_bytes": tally.copied_bytes,
        "unchanged": tally.same,
        "skipped": tally.skipped,
        "failed": tally.failed,
        "troubles": [{"path": path, "why": why} for path, why in tally.troubles],
        "seconds": round(seconds, 3),
    }
    sink.print_result(document, "; ".join(parts))

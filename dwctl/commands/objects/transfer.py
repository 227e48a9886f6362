"""dwctl bucket import, mirror, mirrors, compare and resolve: copy objects to and from other S3 servers."""

from collections.abc import Iterable
from enum import StrEnum
from typing import TYPE_CHECKING, Annotated

import typer

from dwctl.gaps import reserve_exit_for_findings
from dwctl.jobs import DryRunFlag, JobOptions, WaitFirstJobFlags, drop_empty, follow_job, run_job
from dwctl.key_lists import print_key_list
from dwctl.output import Output, confirm
from dwctl.session import Client, YesFlag, as_document
from dwctl.tables import Column, format_utc, table
from dwd.base.errors import InvalidArgument
from dwd.base.escaping import escape_invisible
from dwd.base.exits import Exit
from dwd.base.quantities import parse_duration
from dwd.base.transfer_locations import get_local_location
from dwd.base.units import counted, format_bytes, format_duration

if TYPE_CHECKING:
    from dwd.pb.admin.v1 import remotes_pb2

SCHEME = "s3://"
PAGE_SECONDS = 300.0
"""How long the comparison of one page may take. The other server is asked several times for a damaged object."""
RemoteOption = Annotated[str, typer.Option(help="The remote's name, as set with `dwctl remote add`.")]
VersionsFlag = Annotated[
    bool, typer.Option("--versions", help="Copy every version and delete marker, with its ID, time, tags and lock.")
]
RateOption = Annotated[str, typer.Option(help="Maximum bytes per second, such as 50MiB.")]


def import_(
    client: Client,
    sink: Output,
    flags: WaitFirstJobFlags,
    source: Annotated[str, typer.Argument(help="What to copy: s3://BUCKET, or s3://BUCKET/PREFIX.")],
    bucket: Annotated[str, typer.Argument(help="The destination bucket in this cluster. It must already exist.")],
    remote: RemoteOption,
    replace_all: Annotated[
        bool, typer.Option("--replace-all", help="Also replace local objects that are newer than the source.")
    ] = False,
    rate: RateOption = "",
    versions: VersionsFlag = False,
    delete: Annotated[
        bool, typer.Option("--delete", help="With --versions, delete imported versions that the source no longer has.")
    ] = False,
    current_only: Annotated[
        bool, typer.Option("--current-only", help="Leave out the old versions and locks of a versioned source.")
    ] = False,
    foreign_writes: Annotated[
        bool, typer.Option("--foreign-writes", help="Copy only what others wrote to the target of a mirror.")
    ] = False,
) -> None:
    """Import a bucket from another S3 server, and verify the copy.

    Keys, content types, metadata and tags are preserved. Rerun the command to copy later changes.
    """
    if versions and current_only:
        raise InvalidArgument("transfer.arguments", "`--current-only` excludes `--versions`")
    remote_bucket, prefix = parse_url(source)
    arguments = {"remote": remote, "there": remote_bucket, "prefix": prefix, "here": bucket, "rate": rate}
    arguments |= {"replace": "all"} if replace_all else {}
    arguments |= {"versions": "yes" if versions else "no" if current_only else "", "delete": "yes" if delete else ""}
    arguments |= {"foreign_writes": "yes" if foreign_writes else ""}
    run_job(client, sink, "bucket.import", drop_empty(**arguments), flags)


def mirror(
    client: Client,
    sink: Output,
    source: Annotated[
        str, typer.Argument(help="The source: s3://BUCKET, s3://BUCKET/PREFIX, or a bucket in this cluster.")
    ],
    target: Annotated[
        str,
        typer.Argument(help="The destination: a local bucket for a remote source, or s3://BUCKET for a local source."),
    ],
    remote: RemoteOption,
    every: Annotated[
        str, typer.Option(help="How often to compare both sides; default: 10m, or 7d for a source in this cluster.")
    ] = "",
    delete: Annotated[
        bool, typer.Option("--delete", help="Delete objects from the mirror when they are deleted from the source.")
    ] = False,
    rate: RateOption = "",
    dry_run: DryRunFlag = False,
    yes: YesFlag = False,
    versions: VersionsFlag = False,
    no_tags: Annotated[bool, typer.Option("--no-tags", help="Leave out tags, for a server that keeps none.")] = False,
    no_encryption: Annotated[
        bool, typer.Option("--no-encryption", help="Copy encrypted objects even to a server that cannot encrypt them.")
    ] = False,
) -> None:
    """Continuously mirror a bucket to or from another S3 server.

    Changes to a bucket in this cluster are copied at once. The mirror runs until its job is cancelled. Check its lag
    with `dwctl bucket mirrors`, and control it with `dwctl job pause`, `resume` and `cancel`.
    """
    outward = not source.startswith(SCHEME)
    if outward != target.startswith(SCHEME):
        raise InvalidArgument("bucket.mirror", "one side must be a bucket in this cluster and the other s3://BUCKET")
    remote_bucket, prefix = parse_url(target if outward else source)
    arguments = {"remote": remote, "there": remote_bucket, "prefix": prefix, "here": source if outward else target}
    arguments |= {"rate": rate, "every": str(parse_duration(every or ("7d" if outward else "10m")))}
    arguments |= {"outward": "yes" if outward else "", "delete": "yes" if delete else ""}
    arguments |= {"versions": "yes" if versions else "", "no_tags": "yes" if no_tags else ""}
    arguments |= {"no_encryption": "yes" if no_encryption else ""}
    run_job(client, sink, "bucket.mirror", drop_empty(**arguments), JobOptions(dry_run=dry_run, yes=yes, wait=False))


def mirrors(client: Client, sink: Output) -> None:
    """List mirrors with their lag, and what they found when they last compared their target."""
    entries = client.ask(client.remotes.ListMirrors, client.remotes_pb.ListMirrorsRequest()).mirrors
    columns = (
        "job",
        Column(name="state", is_state=True),
        "source",
        "target",
        Column(name="lag", is_number=True),
        Column(name="objects", is_number=True, rank=1),
        Column(name="size", is_number=True, rank=1),
        Column(name="troubles", is_number=True),
        Column(name="looks again", rank=2),
        Column(name="health", is_state=True),
        Column(name="checked", rank=2),
    )
    rows = (
        (
            m.job,
            m.state,
            m.source,
            m.target,
            format_mirror_lag(m),
            f"{m.objects:,}",
            format_bytes(m.bytes),
            f"{m.troubles:,}",
            format_utc(m.next_unix_ms) if m.next_unix_ms else "now",
            m.health or "-",
            format_utc(m.checked_unix_ms) if m.checked_unix_ms else "-",
        )
        for m in entries
    )
    sink.table(table("mirrors", columns, rows), {"mirrors": [as_document(m) for m in entries]})
    for entry in entries:
        if entry.waits_for and entry.health != "in sync":
            sink.note(f"{entry.job or 'a mirror'} waits for {escape_invisible(entry.waits_for)}")


class Side(StrEnum):
    SOURCE = "source"
    TARGET = "target"


def resolve(
    client: Client,
    sink: Output,
    job: Annotated[str, typer.Argument(help="A mirror from `dwctl bucket mirrors`, such as j142.")],
    keep: Annotated[Side, typer.Option(help="Whose objects win where others wrote to the mirror's target.")],
    yes: YesFlag = False,
) -> None:
    """Decide about what others wrote to a mirror's target.

    With --keep target, those objects are imported, and replace the source's. With --keep source, the mirror is replaced
    by a new one, which overwrites them. List them first with `dwctl bucket compare`.
    """
    info = client.ask(client.jobs.GetJob, client.jobs_pb.GetJobRequest(job=job))
    arguments = dict(info.arguments)
    if info.kind != "bucket.mirror" or info.over:
        raise InvalidArgument("transfer.arguments", f"job {job} is no active mirror", hint="see `dwctl bucket mirrors`")
    if keep is Side.SOURCE:
        is_emptied = "the source is empty" in info.blocker
        arguments = drop_empty(**arguments | {"empties": "yes" if is_emptied else ""})
        action = "Delete all objects in" if is_emptied else "Overwrite what others wrote, and carry out deletions, in"
        _ = client.ask(client.jobs.PlanJob, client.jobs_pb.PlanJobRequest(kind=info.kind, arguments=arguments))
        confirm(f"{action} the target of {job}?", yes=yes, name=job)
        _ = client.change(client.jobs.SetJob, client.jobs_pb.SetJobRequest(job=job, action="JOB_ACTION_CANCEL"))
        _ = follow_job(client, Output(as_json=True), job)
        run_job(client, sink, info.kind, arguments, JobOptions(yes=True, wait=False))
    elif arguments.get("outward") == "yes":
        pair = {name: arguments.get(name, "") for name in ("remote", "there", "prefix", "here", "rate")}
        options = JobOptions(yes=yes, wait=True)
        run_job(client, sink, "bucket.import", drop_empty(**pair, foreign_writes="yes", replace="all"), options)
    else:
        hint = f"they stay as they are; to switch to this cluster, run `dwctl job cancel {job}`"
        raise InvalidArgument("transfer.arguments", "a mirror into this cluster never writes to its source", hint=hint)


def compare(
    client: Client,
    sink: Output,
    job: Annotated[str, typer.Argument(help="An import, copy or mirror from `dwctl job list --all`, such as j142.")],
) -> None:
    """List what an import, copy or mirror has not copied.

    It compares the job's source and target as they are now, and prints each object or version that differs. Exits 1 if
    there are any. A higher exit code means that the list is incomplete.
    """
    with reserve_exit_for_findings(sink):
        count = _print_differences(client, sink, job)
    sink.note(counted(count, "difference", commas=True) if count else "source and target were compared, and agree")
    if count:
        raise typer.Exit(Exit.FAILED)


def _print_differences(client: Client, sink: Output, job: str) -> int:
    info = client.ask(client.jobs.GetJob, client.jobs_pb.GetJobRequest(job=job))
    bucket, prefix = get_local_location(info.arguments)
    if not bucket:
        message = f"job {job} is a {info.kind}, not an import, copy or mirror"
        raise InvalidArgument("transfer.arguments", message, hint="see `dwctl job list --all`")

    def read_page(after: str) -> tuple[Iterable[remotes_pb2.TransferDifference], str]:
        request = client.remotes_pb.ListTransferDifferencesRequest(job=job, bucket=bucket, prefix=prefix, after=after)
        page = client.ask(client.remotes.ListTransferDifferences, request, seconds=PAGE_SECONDS)
        return page.differences, page.next_after

    return print_key_list(sink, read_page, _describe_difference)


def _describe_difference(entry: remotes_pb2.TransferDifference) -> str:
    details = (f"version {entry.version}" if entry.version else "", entry.reason)
    return "  ".join((f"{entry.state:<17} {entry.bucket}/{entry.key}", *filter(None, details)))


def parse_url(text: str) -> tuple[str, str]:
    """Splits s3://BUCKET/PREFIX into bucket and prefix. Raises InvalidArgument."""
    bucket, _, prefix = text.removeprefix(SCHEME).partition("/")
    if not text.startswith(SCHEME) or not bucket:
        raise InvalidArgument(
            "bucket.url", f"invalid bucket URL: {text[:80]!r}", hint="use the form s3://BUCKET/PREFIX"
        )
    return bucket, prefix


def format_mirror_lag(mirror: remotes_pb2.MirrorInfo) -> str:
    return format_duration(mirror.lag_seconds) if mirror.HasField("lag_seconds") else "not synced yet"


def register_commands(app: typer.Typer) -> None:
    """Registers `import`, `mirror`, `mirrors`, `compare` and `resolve` under `dwctl bucket`."""
    app.command("import", epilog="Example: dwctl bucket import s3://photos photos --remote minio --dry-run")(import_)
    app.command(epilog="Example: dwctl bucket mirror s3://photos photos --remote minio --every 10m")(mirror)
    app.command(epilog="Example: dwctl bucket mirrors --json")(mirrors)
    app.command(epilog="Example: dwctl bucket compare j142 --json")(compare)
    app.command(epilog="Example: dwctl bucket resolve j142 --keep target")(resolve)

"""dwctl bucket import, mirror, mirrors: objects between this cluster and other S3 servers."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated

import typer

from dwctl.jobs import DryRunFlag, JobOptions, WaitFirstJobFlags, given, run_job
from dwctl.output import Output
from dwctl.session import Client, YesFlag, as_document
from dwctl.tables import Column, table, when
from dwd.base.errors import InvalidArgument
from dwd.base.quantities import parse_duration
from dwd.base.units import format_bytes, format_duration

if TYPE_CHECKING:
    from dwd.pb.admin.v1 import remotes_pb2

SCHEME = "s3://"
RemoteOption = Annotated[str, typer.Option(help="The other server, as `dwctl remote add` named it.")]
RateOption = Annotated[str, typer.Option(help="Move at most so many bytes a second, like 50MiB.")]


def import_(
    client: Client,
    sink: Output,
    flags: WaitFirstJobFlags,
    source: Annotated[str, typer.Argument(help="What to copy: s3://BUCKET, or s3://BUCKET/PREFIX.")],
    bucket: Annotated[str, typer.Argument(help="The bucket of this cluster that takes it; it must exist.")],
    remote: RemoteOption,
    replace_all: Annotated[
        bool, typer.Option("--replace-all", help="Also replace objects here that are newer than the source's.")
    ] = False,
    rate: RateOption = "",
) -> None:
    """Copy a bucket of another S3 server into one of this cluster, and prove that all of it arrived.

    Keys, content types, metadata and tags stay; say it again to bring what has changed since.
    """
    there, prefix = parse_url(source)
    arguments = {"remote": remote, "there": there, "prefix": prefix, "here": bucket, "rate": rate}
    arguments |= {"replace": "all"} if replace_all else {}
    run_job(client, sink, "bucket.import", given(**arguments), flags)


def mirror(
    client: Client,
    sink: Output,
    source: Annotated[
        str, typer.Argument(help="The bucket to follow: s3://BUCKET, s3://BUCKET/PREFIX, or one of this cluster.")
    ],
    target: Annotated[str, typer.Argument(help="The bucket that is kept like it: of the other side.")],
    remote: RemoteOption,
    every: Annotated[str, typer.Option(help="How often to look for changes: 30s, 10m, 1h, 1d.")] = "10m",
    delete: Annotated[
        bool, typer.Option("--delete", help="Delete from the mirror what is deleted from the source.")
    ] = False,
    rate: RateOption = "",
    dry_run: DryRunFlag = False,
    yes: YesFlag = False,
) -> None:
    """Keep one bucket like another, into this cluster or out of it, until the job is cancelled.

    `dwctl bucket mirrors` shows how far behind it is; `dwctl job pause`, `resume` and `cancel` steer it.
    """
    outward = not source.startswith(SCHEME)
    if outward != target.startswith(SCHEME):
        raise InvalidArgument("bucket.mirror", "one side is a bucket of this cluster, the other one s3://BUCKET")
    there, prefix = parse_url(target if outward else source)
    arguments = {"remote": remote, "there": there, "prefix": prefix, "here": source if outward else target}
    arguments |= {"rate": rate, "every": str(parse_duration(every))}
    arguments |= {"outward": "yes" if outward else "", "delete": "yes" if delete else ""}
    run_job(client, sink, "bucket.mirror", given(**arguments), JobOptions(dry_run=dry_run, yes=yes, wait=False))


def mirrors(client: Client, sink: Output) -> None:
    """List the mirrors with how far each is behind its source."""
    found = client.ask(client.remotes.ListMirrors, client.remotes_pb.ListMirrorsRequest()).mirrors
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
    )
    rows = (
        (
            m.job,
            m.state,
            m.source,
            m.target,
            lag_of(m),
            f"{m.objects:,}",
            format_bytes(m.bytes),
            f"{m.troubles:,}",
            when(m.next_unix_ms) if m.next_unix_ms else "now",
        )
        for m in found
    )
    sink.table(table("mirrors", columns, rows), {"mirrors": [as_document(m) for m in found]})


def parse_url(text: str) -> tuple[str, str]:
    """(bucket, prefix) of s3://BUCKET/PREFIX. Raises InvalidArgument."""
    bucket, _, prefix = text.removeprefix(SCHEME).partition("/")
    if not text.startswith(SCHEME) or not bucket:
        raise InvalidArgument("bucket.url", f"not a place: {text[:80]!r}", hint="write it like s3://BUCKET/PREFIX")
    return bucket, prefix


def lag_of(mirror: remotes_pb2.MirrorInfo) -> str:
    return format_duration(mirror.lag_seconds) if mirror.HasField("lag_seconds") else "not in step yet"


def add_to(app: typer.Typer) -> None:
    """These verbs belong to `dwctl bucket`."""
    app.command("import", epilog="Example: dwctl bucket import s3://photos photos --remote minio --dry-run")(import_)
    app.command(epilog="Example: dwctl bucket mirror s3://photos photos --remote minio --every 10m")(mirror)
    app.command(epilog="Example: dwctl bucket mirrors --json")(mirrors)

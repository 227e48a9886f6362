"""Implements the `quota` command for buckets and users."""

from typing import Annotated

import typer

from dwctl.gaps import incomplete_error
from dwctl.output import Output
from dwctl.session import Client, as_document
from dwd.base.errors import InvalidArgument
from dwd.base.quantities import parse_bytes
from dwd.base.units import format_bytes
lazy from dwd.pb.admin.v1 import lifecycle_pb2

HolderArgument = Annotated[str, typer.Argument(help="Name of the bucket or user.")]
BytesOption = Annotated[
    str,
    typer.Option("--bytes", help="Size limit, like 500GiB, or 0 for none. Counts all versions, but no open uploads."),
]
ObjectsOption = Annotated[
    int | None, typer.Option("--objects", min=0, help="Maximum number of objects, or 0 for none. Counts all versions.")
]
AllRegionsFlag = Annotated[
    bool, typer.Option("--all-regions", help="Use the federation-wide quota, which counts each object once.")
]
NoneFlag = Annotated[bool, typer.Option("--none", help="Remove the quota.")]


def add_quota_command(app: typer.Typer, holder: str, *, about: str, example: str) -> None:
    """Adds the `quota` command to the bucket or user command group."""

    @app.command("quota", help=about, epilog=f"Example: {example}")
    def quota(
        client: Client,
        sink: Output,
        name: HolderArgument,
        size: BytesOption = "",
        objects: ObjectsOption = None,
        none: NoneFlag = False,
        all_regions: AllRegionsFlag = False,
    ) -> None:
        """Shows the quota, or changes the limits that are given."""
        has_limit = bool(size) or objects is not None
        if none and has_limit:
            raise InvalidArgument("quota.arguments", "--none cannot be used with --bytes or --objects")
        question = client.lifecycle_pb.ShowQuotaRequest(holder=holder, name=name, all_regions=all_regions)
        if has_limit and client.version.startswith("1."):  # a node of release 1.5 removes the limit that is omitted
            stored = client.ask(client.lifecycle.ShowQuota, question)
            size, objects = size or str(stored.bytes), stored.objects if objects is None else objects
        if none or has_limit:
            request = client.lifecycle_pb.SetQuotaRequest(
                holder=holder,
                name=name,
                bytes=parse_bytes(size) if size else None,
                objects=objects,
                all_regions=all_regions,
            )
            info = client.change(client.lifecycle.SetQuota, request)
        else:
            info = client.ask(client.lifecycle.ShowQuota, question)
        scope = "across all regions" if all_regions else "in this cluster"
        sink.print_result(as_document(info), f"{holder} {name} {scope}: {format_quota_usage(info)}")
        if info.uncounted_buckets:
            gap = f"buckets not counted because their regions are unreachable: {info.uncounted_buckets}"
            if not (none or has_limit):
                raise incomplete_error(gap, "see `dwctl region health`, then retry")
            sink.note(gap)


def fetch_bucket_quota(client: Client, name: str, *, all_regions: bool = False) -> lifecycle_pb2.QuotaInfo:
    request = client.lifecycle_pb.ShowQuotaRequest(holder="bucket", name=name, all_regions=all_regions)
    return client.ask(client.lifecycle.ShowQuota, request)


def format_quota_usage(found: lifecycle_pb2.QuotaInfo) -> str:
    """Formats the current usage against the limits."""
    size = f"of {format_bytes(found.bytes)}" if found.bytes else "(no limit)"
    objects = f"of {found.objects:,} object versions" if found.objects else "object versions (no limit)"
    return f"{format_bytes(found.used_bytes)} {size}, {found.used_objects:,} {objects}"

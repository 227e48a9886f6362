"""dwctl geo bucket: shows and changes a bucket's cross-region replication settings."""

from enum import StrEnum
from typing import Annotated

import typer

from dwctl.output import Output, confirm
from dwctl.session import Client, YesFlag, as_document
from dwd.base.replication import Consistency, RpoGuard, parse_consistency
lazy from dwd.pb.admin.v1 import bucket_regions_pb2

EXAMPLE = "Example: dwctl geo bucket photos --regions eu,us --rpo 60 --rpo-guard refuse"
RPO_SECONDS_MAX = 365 * 24 * 3600


class Survival(StrEnum):
    """The failure domain whose loss a bucket must survive."""

    REGION = "region"


def bucket(
    client: Client,
    sink: Output,
    name: Annotated[str, typer.Argument(metavar="BUCKET", help="The bucket's name.")],
    regions: Annotated[str | None, typer.Option(help="Regions that store it, such as eu,us; or all.")] = None,
    consistency: Annotated[str | None, typer.Option(help="eventual, local, quorum or strong.")] = None,
    survive: Annotated[
        Survival | None, typer.Option(help="Fail unless the bucket is strongly consistent and survives this loss.")
    ] = None,
    rpo: Annotated[
        int | None,
        typer.Option(min=0, max=RPO_SECONDS_MAX, help="Maximum replication lag in seconds; 0 means no limit."),
    ] = None,
    rpo_guard: Annotated[RpoGuard | None, typer.Option(help="Action on writes when lag nears the RPO.")] = None,
    read_through: Annotated[bool | None, typer.Option(help="Fetch missing objects from another region.")] = None,
    redirect: Annotated[bool | None, typer.Option(help="Redirect (307) requests that a region does not serve.")] = None,
    with_stale_copies: Annotated[
        bool, typer.Option("--with-stale-copies", help="Add a region even if it may have copies of deleted objects.")
    ] = False,
    relearn_without: Annotated[
        list[str] | None, typer.Option(metavar="REGION", help="Let restarted voters continue without this lost region.")
    ] = None,
    yes: YesFlag = False,
) -> None:
    """Show or change a bucket's replication settings.

    These are its regions, consistency, recovery point objective (RPO), read-through and redirects.
    """
    level = None if consistency is None else parse_consistency(consistency)
    requested = [] if regions is None or regions == "all" else [region.strip() for region in regions.split(",")]
    pb, service = client.bucket_regions_pb, client.bucket_regions
    info = client.ask(service.GetBucketRegions, pb.GetBucketRegionsRequest(bucket=name))
    before = set(info.regions)
    if requested and (left := ", ".join(sorted(before - set(requested)))):
        fate = "Unlocked copies there are deleted after regions.leave_grace, which is one day by default."
        confirm(f"Stop serving {name} in {left}? {fate}", yes=yes)
    if regions is not None and info.rules:
        confirm(f"Remove the replication rules of {name}? These regions will then receive the whole bucket.", yes=yes)
    if lost := ", ".join(relearn_without or ()):
        confirm(f"Continue without {lost}? If a voter has outdated disks, acknowledged writes can be lost.", yes=yes)
    if lost or any(option is not None for option in (regions, level, survive, rpo, rpo_guard, read_through, redirect)):
        request = pb.SetBucketRegionsRequest(
            bucket=name,
            regions=requested,
            everywhere=regions == "all",
            consistency=level,
            survive_region=survive is not None,
            rpo_seconds=rpo,
            rpo_guard=rpo_guard,
            read_through=read_through,
            redirect=redirect,
            with_stale_copies=with_stale_copies,
            relearn_without=relearn_without,
        )
        info = client.change(service.SetBucketRegions, request)
    sink.print_result(as_document(info), _describe_settings(info))
    _print_notes(sink, name, info, before)


def _print_notes(sink: Output, name: str, info: bucket_regions_pb2.BucketRegionsInfo, before: set[str]) -> None:
    if added := ", ".join(sorted(set(info.regions) - before)):
        sink.note(f"listings in {added} fail until the bucket has arrived there")
    if removed := ", ".join(sorted(before - set(info.regions))):
        sink.note("listings may miss earlier writes until the lag of this bucket is zero in every region")
        sink.note(
            f"copies stay in {removed} for regions.leave_grace, or until their locks end; "
            f"to delete the unlocked ones now, run `dwctl geo drop-copies {name}` there"
        )
    if info.consistency == Consistency.QUORUM and info.quorum == len(info.regions) > 1:
        sink.note("a quorum requires both regions: reads and writes fail while either is unavailable")


def consistency(
    client: Client,
    sink: Output,
    name: Annotated[str, typer.Argument(metavar="BUCKET", help="The bucket's name.")],
    level: Annotated[str | None, typer.Argument(help=f"One of {', '.join(Consistency)}.")] = None,
) -> None:
    """Show or change a bucket's consistency level. Same as `dwctl geo bucket --consistency`."""
    bucket(client, sink, name, consistency=level)


def _describe_settings(info: bucket_regions_pb2.BucketRegionsInfo) -> str:
    quorum = f" ({info.quorum} of {len(info.regions)} regions)" if info.consistency == Consistency.QUORUM else ""
    growing = info.everywhere and not info.HasField("strong")
    lines = {
        "bucket": info.bucket,
        "regions": ", ".join(info.regions) + (" (all, including future regions)" if growing else ""),
        "consistency": info.consistency + quorum,
        "RPO": f"{info.rpo_seconds} s, guard: {info.rpo_guard}" if info.rpo_seconds else "none",
        "redirect": "on" if info.redirect else "off",
        "read-through": "until this region is seeded" if info.seeding else "on" if info.read_through else "off",
    }
    if info.HasField("strong"):
        strong = info.strong
        lines["voters"] = f"{', '.join(strong.voters)} (quorum {strong.majority})"
        lines["survives"] = f"{'a region' if strong.survives_region else 'no region'}: {strong.survival}"
        if strong.absent:
            lines["absent"] = strong.absent
            lines["next"] = (
                "bring every voter back online; if voters are waiting for a lost one, pass --relearn-without REGION"
            )
        if strong.state != "active":
            lines[strong.state] = f"writes are rejected until this completes ({strong.waits_for or 'shortly'})"
    return "\n".join(f"{label:<13}{text}" for label, text in (*lines.items(), *(("rule", rule) for rule in info.rules)))

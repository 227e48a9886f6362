"""dwctl region: manages a federation, which is a set of clusters (regions) that replicate to each other."""

import re
from dataclasses import replace
from typing import Annotated

import typer

from dwctl.commands.regions import failover
from dwctl.gaps import require_responses
from dwctl.jobs import DryRunFlag, JobFlags, WaitFlag, follow_job, print_job_result, run_job
from dwctl.output import Output, confirm
from dwctl.plans import PLAN_SECONDS
from dwctl.remote_keys import read_option_secret
from dwctl.session import Client, ContextOption, RegionArgument, YesFlag, admin, as_document
from dwctl.tables import Column, format_utc, table
from dwd.base.errors import InvalidArgument, NotFound
from dwd.base.exits import Exit
from dwd.base.units import format_duration
lazy from dwd.pb.admin.v1 import regions_pb2

app = typer.Typer(no_args_is_help=True)
PRIORITY_MAX = 1_000_000
EndpointsOption = Annotated[
    list[str] | None,
    typer.Option("--endpoint", help="HOST:PORT that reaches a node's `listen.regions` listener. Specify several."),
]
UntriedFlag = Annotated[bool, typer.Option("--untried", help="Skip the connectivity test of the endpoints.")]
_PRIORITY = typer.Option(min=0, max=PRIORITY_MAX, help="Regions with a higher priority are preferred.")


@app.command(epilog="Example: dwctl region init eu --endpoint eu1.example.com:7410 --endpoint eu2.example.com:7410")
def init(
    client: Client,
    sink: Output,
    name: RegionArgument,
    endpoints: EndpointsOption = None,
    priority: Annotated[int, _PRIORITY] = 0,
    untried: UntriedFlag = False,
    yes: YesFlag = False,
) -> None:
    """Create a federation with this cluster as its first region.

    The region cannot be renamed and cannot join another federation.
    """
    confirm(f"Create a new federation with this cluster as region {name}? This cannot be undone.", yes=yes)
    request = client.regions_pb.InitRegionRequest(name=name, endpoints=endpoints, priority=priority, untried=untried)
    region = client.change(client.regions.InitRegion, request)
    sink.print_result(as_document(region), f"{_summarize_region(region)}\nnext: dwctl region invite NAME")
    _warn_of_ignored_endpoints(sink, region, endpoints)


@app.command(epilog="Example: dwctl region invite us --minutes 30")
def invite(
    client: Client,
    sink: Output,
    name: RegionArgument,
    witness: Annotated[
        bool, typer.Option("--witness", help="Invite a witness region, which votes but stores no data.")
    ] = False,
    priority: Annotated[int, _PRIORITY] = 0,
    minutes: Annotated[int, typer.Option(min=1, max=7 * 24 * 60, help="Minutes until the token expires.")] = 60,
) -> None:
    """Create a token that lets one cluster join the federation.

    Keep it secret: it gives access to all keys and objects.
    """
    request = client.regions_pb.InviteRegionRequest(name=name, witness=witness, priority=priority, minutes=minutes)
    invitation = client.change(client.regions.InviteRegion, request)
    sink.print_result(as_document(invitation), invitation.token)
    sink.note(
        f"valid until {format_utc(invitation.expires_unix_ms)}; "
        "next, on the new cluster: dwctl region join --token-file FILE"
    )


@app.command(epilog="Example: dwctl region join --token-file us.token --endpoint us1.example.com:7410")
def join(
    sink: Output,
    token_file: Annotated[str, typer.Option(help="File that contains the token; - reads standard input.")],
    endpoints: EndpointsOption = None,
    merge: Annotated[
        list[str] | None,
        typer.Option(
            metavar="KIND/NAME", help="A name that means the same in both clusters, such as user/ann or 'group/*'."
        ),
    ] = None,
    untried: UntriedFlag = False,
    yes: YesFlag = False,
    wait: WaitFlag = True,
    context: ContextOption = None,
) -> None:
    """Join this cluster to a federation as a new region.

    Users, keys, buckets and objects then replicate in both directions. A name that both sides use needs --merge.
    An empty cluster takes the settings of the inviting region, and stands in for MinIO if that one does.
    """
    if not token_file:
        raise NotFound("remote.secret_file", "--token-file is empty", hint="specify a file, or - for standard input")
    confirm("Share all users, keys, buckets and objects with the federation? This cannot be undone.", yes=yes)
    with admin(context) as client:
        token = read_option_secret(
            "--token-file", token_file, code="remote.secret_file", code_if_empty="token.malformed"
        )
        request = client.regions_pb.JoinRegionRequest(token=token, endpoints=endpoints, untried=untried, merge=merge)
        region = client.change(client.regions.JoinRegion, request, seconds=PLAN_SECONDS)
        _warn_of_ignored_endpoints(sink, region, endpoints)
        if region.job:
            job = client.ask(client.jobs.GetJob, client.jobs_pb.GetJobRequest(job=region.job))
            for line in (*job.lines, *job.estimates):
                sink.note(line)
        if region.job and wait:
            ended = follow_job(client, sink, region.job)
            if ended.state != "done":
                print_job_result(ended, sink)
            region.seeding = False
    advice = f"\nnext: dwctl job watch {region.job}" if region.seeding else ""
    sink.print_result(as_document(region), f"{_summarize_region(region)}{advice}")


@app.command(epilog="Example: dwctl region seed --dry-run --context us")
def seed(
    client: Client,
    sink: Output,
    flags: JobFlags,
    serve_now: Annotated[
        bool, typer.Option("--serve-now", help="Start serving clients before seeding is complete.")
    ] = False,
) -> None:
    """Follow or restart the seeding of this new region. Waits until the region is ready for clients."""
    arguments = {"serve": "now"} if serve_now else {}
    run_job(client, sink, "region.seed", arguments, replace(flags, yes=flags.yes or not serve_now, force=serve_now))


@app.command(epilog="Example: dwctl region secede --context us")
def secede(client: Client, sink: Output, yes: YesFlag = False) -> None:
    """Detach this removed region, so that it serves its data as a separate federation."""
    confirm(
        "Serve as a separate federation? Keys that other regions revoked after the removal will still work here.",
        yes=yes,
    )
    region = client.change(client.regions.SecedeRegion, client.regions_pb.SecedeRegionRequest())
    sink.print_result(
        as_document(region), f"{_summarize_region(region)}\nnext, to see whose keys work here: dwctl user list"
    )


@app.command(epilog="Example: dwctl region believe 9f2c41d07be35a68c1d4e0b7a2f96c53")
def believe(
    client: Client,
    sink: Output,
    fingerprint: Annotated[str, typer.Argument(help="The fingerprint from the federation.unvouched error.")],
    yes: YesFlag = False,
) -> None:
    """Accept a membership change that only a witness reports.

    Use this when the regions that could confirm the change are lost.
    """
    if not re.fullmatch(r"[0-9a-f]{32}", fingerprint):
        hint = "copy it from the federation.unvouched error"
        raise InvalidArgument("dwctl.fingerprint", "the fingerprint must be 32 hexadecimal digits", hint=hint)
    confirm("If the witness is compromised, this gives it access to all keys and objects. Trust it?", yes=yes)
    request = client.regions_pb.BelieveRosterRequest(fingerprint=fingerprint)
    reply = client.change(client.regions.BelieveRoster, request)
    sink.print_result(as_document(reply), "\n".join(map(_summarize_region, reply.regions)))


@app.command("list", epilog="Example: dwctl region list --json")
def list_(client: Client, sink: Output) -> None:
    """List regions and whether each is reachable from this one."""
    reply = client.ask(client.regions.ListRegions, client.regions_pb.ListRegionsRequest())
    columns = (
        "region",
        Column(name="state", is_state=True),
        "role",
        Column(name="priority", is_number=True, rank=1),
        Column(name="epoch", is_number=True, rank=2),
        Column(name="endpoints", rank=3),
        "answers",
    )
    rows = (
        (
            r.name,
            r.state,
            _describe_role(r),
            str(r.priority),
            str(r.epoch),
            " ".join(r.endpoints),
            _describe_reachability(r),
        )
        for r in reply.regions
    )
    sink.table(table("regions", columns, rows), as_document(reply))
    if not reply.regions:
        sink.note("this cluster is not in a federation; to create one, run `dwctl region init NAME`")


@app.command(epilog="Example: dwctl region show us")
def show(sink: Output, name: RegionArgument, context: ContextOption = None) -> None:
    """Show one region."""
    with admin(context) as client:
        regions = client.ask(client.regions.ListRegions, client.regions_pb.ListRegionsRequest()).regions
    region = next((info for info in reversed(regions) if info.name == name), None)
    if region is None:
        raise NotFound("geo.no_such_region", f"region {name!r} not found", hint="run `dwctl region list`")
    facts = {
        "role": _describe_role(region),
        "cluster": region.cluster,
        "epoch": region.epoch,
        "priority": region.priority,
        "S3": region.s3_url or "-",
        "labels": ", ".join(region.labels) or "-",
        "authorities": ", ".join(region.authorities),
        "responds": _describe_reachability(region),
    }
    lines = (f"  {fact:<12} {value}" for fact, value in facts.items())
    sink.print_result(as_document(region), "\n".join((_summarize_region(region), *lines)))


@app.command("set", epilog="Example: dwctl region set us --priority 10 --label coast=east")
def set_(
    client: Client,
    sink: Output,
    name: RegionArgument,
    endpoints: EndpointsOption = None,
    priority: Annotated[int | None, _PRIORITY] = None,
    s3_url: Annotated[
        str | None, typer.Option(help="URL to redirect clients to, such as https://s3.eu.example.")
    ] = None,
    labels: Annotated[
        list[str] | None, typer.Option("--label", help="A free-form label; repeatable. Replaces all existing labels.")
    ] = None,
) -> None:
    """Change a region's endpoints, priority, S3 URL or labels.

    If a region's addresses have changed, run this in that region.
    """
    request = client.regions_pb.SetRegionRequest(
        name=name, endpoints=endpoints, priority=priority, labels=labels, s3_url=s3_url
    )
    region = client.change(client.regions.SetRegion, request)
    sink.print_result(as_document(region), _summarize_region(region))


@app.command(epilog="Example: dwctl region pause us --yes")
def pause(client: Client, sink: Output, name: RegionArgument, yes: YesFlag = False) -> None:
    """Pause object replication to and from a region.

    The region keeps serving, and users, keys and buckets still replicate.
    """
    confirm(f"Stop replicating objects to and from region {name}?", yes=yes)
    _set_paused(client, sink, name, paused=True)


@app.command(epilog="Example: dwctl region resume us")
def resume(client: Client, sink: Output, name: RegionArgument) -> None:
    """Resume object replication to and from a paused region."""
    _set_paused(client, sink, name, paused=False)


@app.command(epilog="Example: dwctl region accounts")
def accounts(client: Client, sink: Output) -> None:
    """Check that all regions have the same users, keys and buckets. Also lists conflicting bucket names.

    Exits 1 if there are differences or conflicts, or 5 if a region does not respond.
    """
    reply = client.ask(client.regions.ShowAccounts, client.regions_pb.ShowAccountsRequest())
    differing = "some users, keys or buckets are still replicating"
    lines = [
        *(
            f"{r.region}: {r.trouble or ('users, keys and buckets are in sync' if r.equal else differing)}"
            for r in reply.regions
        ),
        *(f"bucket {b.bucket} of region {b.made_in}: {b.reason}" for b in reply.buckets),
    ]
    sink.print_result(as_document(reply), "\n".join(lines) or "no other region shares accounts with this one")
    require_responses([region.region for region in reply.regions if region.trouble])
    if reply.buckets or not all(region.equal for region in reply.regions):
        raise typer.Exit(Exit.FAILED)


@app.command("merge-bucket", epilog="Example: dwctl region merge-bucket daily")
def merge_bucket(
    client: Client,
    sink: Output,
    bucket: Annotated[str, typer.Argument(help="A bucket name listed by `dwctl region accounts`.")],
    dry_run: DryRunFlag = False,
    yes: YesFlag = False,
) -> None:
    """Merge buckets that were created with the same name in different regions.

    This region's owner and settings are kept.
    """
    request = client.regions_pb.MergeBucketRequest
    plan = client.ask(client.regions.MergeBucket, request(bucket=bucket, dry_run=True))
    lines = [
        (
            f"objects in {twin.owner}'s bucket {bucket} from region {twin.made_in} move to {plan.owner}'s bucket in "
            "this region"
        )
        + (f"; differences: {', '.join(twin.differences)}" if twin.differences else "")
        for twin in plan.merged
    ]
    lines.append("this region's policy and lifecycle rules will apply to them, and a former owner's notifications stop")
    lines.append("a key that was written or deleted in both buckets becomes a conflict, and the later change wins")
    if dry_run:
        sink.print_result(as_document(plan), "\n".join(lines))
        return
    for line in lines:
        sink.note(line)
    confirm(f"Merge the buckets named {bucket}? This cannot be undone.", yes=yes)
    reply = client.change(client.regions.MergeBucket, request(bucket=bucket))
    sink.print_result(
        as_document(reply), f"merged the buckets named {bucket}; track object replication with `dwctl geo lag {bucket}`"
    )


def _set_paused(client: Client, sink: Output, name: str, *, paused: bool) -> None:
    region = client.change(client.regions.SetRegion, client.regions_pb.SetRegionRequest(name=name, paused=paused))
    sink.print_result(as_document(region), _summarize_region(region))


def _warn_of_ignored_endpoints(sink: Output, region: regions_pb2.RegionInfo, endpoints: list[str] | None) -> None:
    if endpoints and set(endpoints) != set(region.endpoints):
        sink.note(
            f"this cluster is already a region, so its endpoints were not changed; see `dwctl region set {region.name}`"
        )


def _summarize_region(region: regions_pb2.RegionInfo) -> str:
    return f"region {region.name} is {region.state}, at {', '.join(region.endpoints)}"


def _describe_role(region: regions_pb2.RegionInfo) -> str:
    if region.state == "removed":
        return "-"
    if region.clients_go_to:
        return f"secondary of {region.clients_go_to}"
    return "witness" if region.witness else "seeding" if region.seeding else "stores"


def _describe_reachability(region: regions_pb2.RegionInfo) -> str:
    if region.HasField("round_trip_seconds"):
        return f"in {format_duration(region.round_trip_seconds)}"
    return "this region" if region.own else region.trouble or "-"


failover.register_commands(app)

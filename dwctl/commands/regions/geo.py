"""dwctl geo: monitors and controls object replication between regions."""

import time
from collections.abc import Iterable
from dataclasses import replace
from typing import Annotated

import typer

from dwctl.commands.cluster.settings.shortcuts import set_settings
from dwctl.commands.regions import geo_bucket, geo_conflict
from dwctl.gaps import cut_list_error, reserve_exit_for_findings
from dwctl.jobs import JobFlags, run_job
from dwctl.key_lists import print_key_list
from dwctl.live_view import poll_cluster, print_and_skip_errors, show
from dwctl.output import Output, confirm, print_line
from dwctl.session import Client, ContextOption, YesFlag, admin, as_document
from dwctl.tables import Table, to_rich_text
from dwctl.views import geo_page
from dwd.base.errors import DeadlineExceeded, InvalidArgument
from dwd.base.exits import Exit
from dwd.base.quantities import parse_duration
lazy from dwd.pb.admin.v1 import geo_pb2

app = typer.Typer(no_args_is_help=True)
dead_letters = typer.Typer(
    name="dead-letters", help="Manage changes that another region rejected: list, retry.", no_args_is_help=True
)
app.add_typer(geo_conflict.app)
app.add_typer(dead_letters)
app.command(epilog=geo_bucket.EXAMPLE)(geo_bucket.bucket)
app.command(epilog="Example: dwctl geo consistency photos quorum")(geo_bucket.consistency)

COMPARE_SECONDS = 300.0
"""The timeout for one request that compares buckets between regions.

Computing one page of results may take many round trips over a slow link between the regions.
"""
WAIT_SECONDS_MIN = 0.5
DIFFERENCES_MAX = 100
"""The maximum number of differing versions that `verify` and `sync` list for each bucket and peer region."""
_HEALTHY_STATES = frozenset({"current", "sending", "throttled", "waiting"})

BucketArgument = Annotated[str, typer.Argument(help="Only this bucket.", show_default=False)]
KeyArgument = Annotated[str, typer.Argument(help="Only this key.", show_default=False)]
RegionOption = Annotated[str, typer.Option(help="Only this peer region.", show_default=False)]


@app.command(epilog="Example: dwctl geo status --watch")
def status(
    sink: Output,
    watch: Annotated[bool, typer.Option("--watch", "-w", help="Refresh until interrupted.")] = False,
    check: Annotated[
        bool, typer.Option("--check", help="Exit 1 if a link is down, paused, lagging or has dead letters.")
    ] = False,
    max_lag: Annotated[float, typer.Option(min=0, help="Maximum lag in seconds for --check.")] = 60,
    context: ContextOption = None,
) -> None:
    """Show the replication backlog to each region, and what is delaying it."""
    if watch and check:
        raise InvalidArgument("dwctl.usage", "--watch and --check cannot be used together", hint="omit one of them")
    if watch:
        console, answers = sink.console(), poll_cluster(lambda: admin(context), _fetch_status)
        if console.is_terminal and not sink.as_json:
            show(console, answers, lambda reply, _: to_rich_text(geo_page.links_table(reply), console.width))
        for answer in print_and_skip_errors(sink, answers):
            sink.table(geo_page.links_table(answer), as_document(answer))
        return
    with admin(context) as client:
        reply = _fetch_status(client)
    sink.table(geo_page.links_table(reply), as_document(reply))
    if check and any(link.state not in _HEALTHY_STATES or link.lag.seconds > max_lag for link in reply.links):
        raise typer.Exit(Exit.FAILED)


@app.command(epilog="Example: dwctl geo lag photos 2026/cat.jpg")
def lag(
    client: Client,
    sink: Output,
    bucket: BucketArgument = "",
    key: KeyArgument = "",
    by_shard: Annotated[bool, typer.Option("--by-shard", help="Show each shard of a bucket separately.")] = False,
    *,
    list_keys: Annotated[
        bool, typer.Option("--list", help="Print every change of the bucket that another region has not acknowledged.")
    ] = False,
    region: Annotated[str, typer.Option(help="With --list: only this peer region.", show_default=False)] = "",
) -> None:
    """Show replication lag per bucket, or which regions have a key's versions.

    With --list and --json, each change is a JSON line. --list exits 1 if there are any. A higher exit code means that
    the list is incomplete.
    """
    if (list_keys and (key or by_shard or not bucket)) or (region and not list_keys):
        message = "--list needs a bucket and takes no key or --by-shard; --region needs --list"
        raise InvalidArgument("geo.selection", message, hint="run `dwctl geo lag BUCKET --list`")
    if list_keys:
        with reserve_exit_for_findings(sink):
            _print_unreplicated(client, sink, bucket, region)
    elif key:
        changes = client.ask(client.geo.KeyLag, client.geo_pb.GeoSelection(bucket=bucket, key=key))
        _print_result_page(sink, geo_page.changes_table("other region stores the bucket", changes.changes), changes)
    else:
        backlogs = client.ask(client.geo.GeoLag, client.geo_pb.GeoLagRequest(bucket=bucket, by_shard=by_shard))
        _print_result_page(sink, geo_page.backlogs_table(backlogs), backlogs)


def _print_unreplicated(client: Client, sink: Output, bucket: str, region: str) -> None:
    page = client.geo_pb.ListUnreplicatedReply()

    def read_page(after: str) -> tuple[Iterable[geo_pb2.GeoChange], str]:
        nonlocal page
        request = client.geo_pb.ListUnreplicatedRequest(bucket=bucket, region=region, after=after)
        page = client.ask(client.geo.ListUnreplicated, request)
        return page.changes, page.next_after

    def describe(change: geo_pb2.GeoChange) -> str:
        return f"{change.region}  {change.kind:<8}  {change.state:<9}  {change.version}  {change.key}"

    if print_key_list(sink, read_page, describe):
        raise typer.Exit(Exit.FAILED)
    peers = ", ".join(page.regions)
    sink.note(
        f"every change of {bucket} in {page.source} has been acknowledged by {peers}; "
        f"to list what {page.source} lacks, run this with the --context of {peers}"
    )


@dead_letters.command("list", epilog="Example: dwctl geo dead-letters list photos --region us")
def list_(
    client: Client, sink: Output, bucket: BucketArgument = "", key: KeyArgument = "", region: RegionOption = ""
) -> None:
    """List rejected changes and the reasons. They are retried every ten minutes and are never dropped."""
    reply = client.ask(client.geo.ListDeadLetters, client.geo_pb.GeoSelection(bucket=bucket, key=key, region=region))
    _print_result_page(sink, geo_page.changes_table("dead letters", reply.changes), reply)


@dead_letters.command(epilog="Example: dwctl geo dead-letters retry photos")
def retry(
    client: Client,
    sink: Output,
    bucket: BucketArgument = "",
    key: KeyArgument = "",
    region: RegionOption = "",
    force: Annotated[
        bool,
        typer.Option(
            "--force", help="Also send objects that the destination may have deleted. Quotas and locks still apply."
        ),
    ] = False,
    yes: YesFlag = False,
) -> None:
    """Retry rejected changes now."""
    if force:
        confirm("Objects that other regions deleted long ago may reappear. Send them anyway?", yes=yes)
    selection = client.geo_pb.GeoSelection(bucket=bucket, key=key, region=region)
    done = client.change(
        client.geo.RetryDeadLetters, client.geo_pb.RetryDeadLettersRequest(which=selection, force=force)
    )
    sink.print_result(as_document(done), f"dead letters being retried: {done.retried}\nnext: dwctl geo status")


@app.command(epilog="Example: dwctl geo verify photos --region us")
def verify(sink: Output, bucket: BucketArgument = "", region: RegionOption = "", context: ContextOption = None) -> None:
    """Verify that regions have the same versions, using Merkle roots.

    If they differ, lists the differences and exits 1.
    """
    with admin(context) as client:
        reply = _verify_or_sync_regions(client, bucket, region, mend=False)
    if bucket and not reply.comparisons:
        raise InvalidArgument("geo.no_peer", f"bucket {bucket} is not replicated between these regions")
    _print_comparisons(sink, reply)
    verdicts = {geo_page.comparison_state(comparison) for comparison in reply.comparisons} - {"equal"}
    if verdicts == {"under way"}:
        sink.note("nothing is lost: changes are still in transit; run `dwctl geo sync --wait` to wait for them")
    if any(comparison.missing for comparison in reply.comparisons):
        sink.note("run `dwctl geo sync --wait` to resend the missing versions")
    if verdicts:
        raise typer.Exit(Exit.FAILED)


@app.command(epilog="Example: dwctl geo sync --wait")
def sync(
    sink: Output,
    bucket: BucketArgument = "",
    region: RegionOption = "",
    wait: Annotated[bool, typer.Option("--wait", help="Wait until all earlier writes have been replicated.")] = False,
    timeout: Annotated[str, typer.Option(metavar="TIME", help="Timeout for --wait, such as 30s or 10m.")] = "1h",
    context: ContextOption = None,
) -> None:
    """Compare with the other regions now, and resend missing versions.

    Versions are resent in both directions. Exits 1 if resending is not enough.
    """
    began = time.monotonic()
    seconds = parse_duration(f"{timeout}s" if timeout.isdecimal() else timeout)
    with admin(context) as client:
        first = latest = _verify_or_sync_regions(client, bucket, region, mend=True)
        pause = max(WAIT_SECONDS_MIN, time.monotonic() - began)
        if missing := sum(comparison.missing for comparison in first.comparisons):
            sink.note(f"missing versions being resent: {missing}")
        while wait and (awaited := _describe_pending(latest, first.began_unix_ms)):
            if time.monotonic() - began >= seconds:
                raise DeadlineExceeded(
                    "dwctl.not_in_sync", f"still waiting for {awaited}", hint="see `dwctl geo status`"
                )
            if latest is first:
                sink.note(f"waiting for {awaited}")
            time.sleep(pause)
            latest = _verify_or_sync_regions(client, bucket, region, mend=True)
    _print_comparisons(sink, latest)
    if any(comparison.trouble or comparison.refused or comparison.damaged for comparison in latest.comparisons):
        raise typer.Exit(Exit.FAILED)


@app.command("drop-copies", epilog="Example: dwctl geo drop-copies photos --dry-run")
def drop_copies(
    client: Client,
    sink: Output,
    flags: JobFlags,
    bucket: Annotated[str, typer.Argument(help="A bucket that is no longer replicated to this region.")],
    force: Annotated[
        bool, typer.Option("--force", help="Also drop copies that the bucket's regions have no record of.")
    ] = False,
) -> None:
    """Drop this region's leftover copies of a bucket.

    They are first compared with the bucket's current regions. This job also starts automatically.
    """
    arguments = {"bucket": bucket}
    run_job(client, sink, "bucket.leave", arguments, replace(flags, force=force))


@app.command(epilog="Example: dwctl geo bandwidth us 'Mon-Fri 08:00-18:00 50MB/s' 200MB/s")
def bandwidth(
    client: Client,
    sink: Output,
    region: Annotated[str, typer.Argument(help="The destination region.", show_default=False)] = "",
    rules: Annotated[
        list[str] | None, typer.Argument(help="Each rule is days, hours (UTC) and a rate; a rate alone; or unlimited.")
    ] = None,
) -> None:
    """Show or replace this region's outbound bandwidth limits. The first matching rule applies.

    Same as `dwctl settings set geo.bandwidth --region REGION`.
    """
    request = client.geo_pb.GetBandwidthRequest(region=region)
    limits = client.ask(client.geo.GetBandwidth, request)  # this also checks that the region is a destination
    if rules:
        if not region:
            raise typer.BadParameter("specify the destination region")
        schedule = None if rules == ["unlimited"] else "; ".join(rules).strip() or None
        set_settings(client, sink, {"geo.bandwidth": schedule}, region=region)
        limits = client.ask(client.geo.GetBandwidth, request)
    sink.table(geo_page.bandwidth_table(limits), as_document(limits))


def _fetch_status(client: Client) -> geo_pb2.GeoStatusReply:
    return client.ask(client.geo.GeoStatus, client.geo_pb.GeoStatusRequest())


def _verify_or_sync_regions(client: Client, bucket: str, region: str, *, mend: bool) -> geo_pb2.CompareRegionsReply:
    """Compares this region's object versions with those of its peer regions. With `mend`, missing versions are resent.

    Fetches all pages of the result, and merges them into one comparison per bucket and peer region.
    """
    call, method = (client.change, client.geo.SyncRegions) if mend else (client.ask, client.geo.VerifyRegions)
    request = client.geo_pb.CompareRegionsRequest(bucket=bucket, region=region)
    merged: dict[tuple[str, str], geo_pb2.BucketComparison] = {}
    began = 0
    while True:
        reply: geo_pb2.CompareRegionsReply = call(method, request, seconds=COMPARE_SECONDS)
        began, request.next = began or reply.began_unix_ms, reply.next
        for part in reply.comparisons:
            if (part.by_rules or not part.equal) and (earlier := merged.get((part.bucket, part.region))) is not None:
                _merge_comparison(part, earlier)
            merged[part.bucket, part.region] = part
        if not reply.next:
            return type(reply)(comparisons=[merged[pair] for pair in sorted(merged)], began_unix_ms=began)


def _merge_comparison(total: geo_pb2.BucketComparison, earlier: geo_pb2.BucketComparison) -> None:
    total.equal &= earlier.equal
    total.under_way += earlier.under_way
    total.missing += earlier.missing
    total.refused += earlier.refused
    total.damaged += earlier.damaged
    total.oldest_unix_ms = min(filter(None, (total.oldest_unix_ms, earlier.oldest_unix_ms)), default=0)
    total.differences.extend(earlier.differences)
    total.differences.sort(key=lambda change: change.state == "under way")
    del total.differences[DIFFERENCES_MAX:]


def _describe_pending(reply: geo_pb2.CompareRegionsReply, began_unix_ms: int) -> str:
    """Describes what `dwctl geo sync --wait` is still waiting for, or returns an empty string if the wait is over.

    The text names the first region error or unreplicated change in the reply. Writes after `began_unix_ms` are ignored,
    because otherwise the wait for a busy bucket would never end.
    """
    for pair in reply.comparisons:
        if pair.trouble:
            return f"region {pair.region}: {pair.trouble}"
        if 0 < pair.oldest_unix_ms <= began_unix_ms:
            return f"changes to {pair.bucket} in transit to or from {pair.region}: {pair.missing + pair.under_way}"
    return ""


def _print_comparisons(sink: Output, reply: geo_pb2.CompareRegionsReply) -> None:
    equal = all(pair.equal for pair in reply.comparisons)
    document = {"equal": equal, "comparisons": [as_document(pair) for pair in reply.comparisons]}
    sink.table(geo_page.comparisons_table(reply.comparisons), document)
    differences = [change for pair in reply.comparisons for change in pair.differences]
    if differences and not sink.as_json:
        print_line("")
        sink.table(
            geo_page.changes_table("differences", sorted(differences, key=lambda change: (change.bucket, change.key))),
            {},
        )
    if any(pair.by_rules for pair in reply.comparisons):
        sink.note(
            "roots differ where replication rules exclude objects, so those buckets were compared version by version"
        )
    if any(pair.refused for pair in reply.comparisons):
        sink.note("to see rejected changes, run `dwctl geo dead-letters list` in the sending region")


def _print_result_page(sink: Output, rows: Table, reply: geo_pb2.GeoChanges | geo_pb2.GeoLagReply) -> None:
    sink.table(rows, as_document(reply))
    if reply.more:
        raise cut_list_error("entries", "name a bucket or key, or run `dwctl geo lag BUCKET --list`")

"""dwctl failover: moves clients from one region to another.

The module also registers the related commands `dwctl region health`, `drain`, `undrain` and `remove`.
"""

from collections.abc import Iterator
from typing import Annotated

import typer

from dwctl.commands.cluster import failover_local
from dwctl.commands.cluster.failover_local import ReasonOption
from dwctl.commands.regions.region_health import health
from dwctl.gaps import incomplete_error
from dwctl.jobs import ForcibleJobFlags, drop_empty, run_job
from dwctl.output import Output
from dwctl.session import Client, RegionArgument, as_document
from dwctl.tables import Column, format_utc, table
from dwd.base.exits import Exit
from dwd.base.units import counted, format_duration
lazy from dwd.pb.admin.v1 import failover_pb2

app = typer.Typer(no_args_is_help=True)
app.add_typer(failover_local.app)
ToOption = Annotated[
    str, typer.Option(help="The region to send clients to; default: the one with the highest priority.")
]
AFTER_SECONDS_MAX = 86_400


def register_commands(regions: typer.Typer) -> None:
    """Registers the commands that belong to `dwctl region`."""
    regions.command(epilog="Example: dwctl region health --watch")(health)
    regions.command(epilog="Example: dwctl region drain us --to eu")(drain)
    regions.command(epilog="Example: dwctl region undrain us")(undrain)
    regions.command(epilog="Example: dwctl region remove us --dry-run")(remove)


@app.command(epilog="Example: dwctl failover region eu --to us --reason maintenance")
def region(
    client: Client,
    sink: Output,
    flags: ForcibleJobFlags,
    name: RegionArgument,
    to: ToOption = "",
    unplanned: Annotated[
        bool, typer.Option("--unplanned", help="The region is lost: fence it from another region.")
    ] = False,
    reason: ReasonOption = "",
) -> None:
    """Fail a region's clients over to another region.

    The region blocks writes until the target has caught up, then reopens as a secondary.
    """
    kind, arguments = "region.fence" if unplanned else "region.failover", drop_empty(region=name, to=to, reason=reason)
    run_job(client, sink, kind, arguments, flags)


@app.command(epilog="Example: dwctl failover back eu")
def back(
    client: Client, sink: Output, flags: ForcibleJobFlags, name: RegionArgument, reason: ReasonOption = ""
) -> None:
    """Fail clients back to their original region.

    The region that serves them now blocks writes until the original has caught up.
    """
    arguments = drop_empty(region=name, reason=reason)
    run_job(client, sink, "region.failback", arguments, flags)


@app.command(epilog="Example: dwctl failover readiness; dwctl failover readiness eu --to us --check")
def readiness(
    client: Client,
    sink: Output,
    name: Annotated[str, typer.Argument(help="The region that would be lost; default: each.")] = "",
    to: Annotated[str, typer.Option(help="The region that would take over; default: each.")] = "",
    check: Annotated[bool, typer.Option("--check", help="Exit 1 on a warning, or 5 if the result is old.")] = False,
) -> None:
    """Show what a region would lack after a failover, and how to fix it.

    It judges the federation as it is now, without the lost region: each bucket, the majority, and the protection of
    the region that takes over. That region also reads samples and writes a probe, which changes no data.
    """
    report = client.ask(client.failovers.ShowReadiness, client.failover_pb.ShowReadinessRequest(source=name, target=to))
    is_fresh = all(finding.check != "freshness" for finding in report.findings)
    ready = "ready for failover" if is_fresh else "ready for failover, by an earlier result"
    lines = [ready if report.ready else "not ready for failover"]
    for finding in report.findings:
        lines += f"{finding.severity}: {finding.problem}", f"  in {finding.run_in}: {finding.command}"
    for loss in report.losses:
        lines += _format_loss(loss)
    if report.not_compared:
        lines.append(f"neither replicated nor compared: {'; '.join(report.not_compared)}")
    sink.print_result(as_document(report), "\n".join(lines))
    if check and not report.ready:
        raise typer.Exit(Exit.FAILED)
    if check and not is_fresh:
        raise incomplete_error("some trials could not be repeated now", "retry later, or raise regions.trial_budget")


@app.command(epilog="Example: dwctl failover history --json")
def history(client: Client, sink: Output) -> None:
    """List recent failovers of all kinds.

    Shows the downtime (RTO), the data at risk (RPO), who started each and why.
    """
    reply = client.ask(client.failovers.ListFailovers, client.failover_pb.ListFailoversRequest())
    columns = (
        *("began", "manner", "from", "to"),
        Column(name="outcome", is_state=True),
        Column(name="rto", is_number=True),
        Column(name="rpo", is_number=True),
        Column(name="at risk", rank=2),
        Column(name="by", rank=3),
        Column(name="reason", rank=1),
    )
    sink.table(table("failovers", columns, map(_format_failover_row, reply.failovers)), as_document(reply))


@app.command(epilog="Example: dwctl failover auto --after-seconds 120")
def auto(
    client: Client,
    sink: Output,
    after_seconds: Annotated[
        int | None,
        typer.Option(
            min=0, max=AFTER_SECONDS_MAX, help="Seconds that a region must be down before failover; 0 disables it."
        ),
    ] = None,
    max_lag_seconds: Annotated[
        int | None,
        typer.Option(
            min=0, max=AFTER_SECONDS_MAX, help="Most seconds of writes to lose, at least 30; 0 means no limit."
        ),
    ] = None,
) -> None:
    """Show or set automatic failover. It requires a majority of regions, and fails over at most one region per hour."""
    pb = client.failover_pb
    if after_seconds is None:
        setting = client.ask(client.failovers.ListFailovers, pb.ListFailoversRequest()).automatic
    else:
        setting = pb.AutoFailover(after_seconds=after_seconds)
    if after_seconds is not None or max_lag_seconds is not None:
        request = pb.AutoFailover(after_seconds=setting.after_seconds, max_lag_seconds=max_lag_seconds)
        setting = client.change(client.failovers.SetAutoFailover, request)
    state = f"on, after {format_duration(setting.after_seconds)} without a response" if setting.after_seconds else "off"
    if setting.max_lag_seconds:
        state += f", with a limit of {format_duration(setting.max_lag_seconds)} on lag"
    if setting.held_seconds:
        state += f", but held back for {format_duration(setting.held_seconds)} by the limit of one an hour"
    sink.print_result(as_document(setting), "\n".join((f"automatic failover is {state}", *setting.held_by_lag)))
    if after_seconds and not sink.as_json:
        sink.note("next: dwctl failover readiness")


def drain(
    client: Client,
    sink: Output,
    flags: ForcibleJobFlags,
    name: RegionArgument,
    to: ToOption = "",
    reason: ReasonOption = "",
) -> None:
    """Stop writes to a region and replicate its pending changes. It keeps serving reads."""
    arguments = drop_empty(region=name, to=to, reason=reason)
    run_job(client, sink, "region.drain", arguments, flags)


def undrain(
    client: Client,
    sink: Output,
    name: RegionArgument,
    force: Annotated[
        bool,
        typer.Option("--force", help="Open a fenced region despite rejected changes, or one that is behind."),
    ] = False,
) -> None:
    """Let a draining region accept writes again. This also cancels a failover that has blocked its writes."""
    info = client.change(
        client.failovers.UndrainRegion, client.failover_pb.UndrainRegionRequest(name=name, force=force)
    )
    following = f"\nnext, to move its clients back: dwctl failover back {name}" if info.clients_go_to else ""
    if info.state == "fenced":
        following = ", and reopens once it has exchanged all other changes"
    if info.catching_up:
        following = f", but takes no clients until it has caught up; see `dwctl region health`{following}"
    elif force and info.state != "fenced":
        following = "".join(f"\n{line}" for line in info.evidence) + following
    sink.print_result(as_document(info), f"region {name} is {info.state}{following}")


def remove(client: Client, sink: Output, flags: ForcibleJobFlags, name: RegionArgument) -> None:
    """Permanently remove a drained region from the federation. A lost region requires --force."""
    arguments = drop_empty(region=name)
    run_job(client, sink, "region.remove", arguments, flags, destroys=name)


def _format_loss(loss: failover_pb2.RegionLoss) -> Iterator[str]:
    """Yields the failover's commands, and the outcome of each bucket that does not simply keep serving."""
    yield f"if {loss.source} is lost: {loss.failover or f'it is already failed over, and {loss.target} is judged'}"
    yield from (f"  in {loss.target}: {command}" for command in loss.commands)
    if loss.trials:
        yield f"  {loss.trials}"
    notable = [bucket for bucket in loss.buckets if bucket.reasons or bucket.served_by != loss.target]
    for bucket in notable:
        elsewhere = [f"only {bucket.served_by} has it all"] if bucket.served_by not in {"", loss.target} else []
        yield f"  bucket {bucket.bucket}: {bucket.outcome}: {'; '.join((*elsewhere, *bucket.reasons))}"
        yield from (f"    in {bucket.served_by}: {command}" for command in bucket.commands)
    if serving := len(loss.buckets) - len(notable):
        yield f"  {counted(serving, 'bucket keeps', 'buckets keep')} serving in {loss.target}"
    if loss.buckets_omitted:
        yield f"  {counted(loss.buckets_omitted, 'more bucket is', 'more buckets are')} no worse than the last one"


def _format_failover_row(record: failover_pb2.FailoverInfo) -> tuple[str, ...]:
    no_estimate = record.at_least and not record.changes_at_risk  # later writes may be lost
    known = record.HasField("rpo_seconds") and not no_estimate
    bound = "about " if record.at_least else "at most " if record.loss_basis == "upper bound" else ""
    remark = (" (estimate)" if record.at_least else "") + (" (returned)" if record.returned_unix_ms else "")
    unknown = "not known (returned)" if record.returned_unix_ms else "not yet known"
    return (
        *(format_utc(record.began_unix_ms), record.manner, record.source, record.target or "-", record.outcome),
        format_duration(record.rto_seconds) if record.HasField("rto_seconds") else "-",
        bound + format_duration(record.rpo_seconds) if known else "-",
        unknown if no_estimate else f"{bound}{record.changes_at_risk if known else '-'}{remark}",
        record.by,
        record.reason or "-",
    )

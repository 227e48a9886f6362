"""dwctl upgrade regions: upgrades one region at a time, while the other regions serve that region's clients."""

from dataclasses import replace
from typing import Annotated

import typer

from dwctl.commands.features.upgrade import launch
from dwctl.jobs import JobFlags, run_job
from dwctl.output import Output
from dwctl.session import ContextOption, RegionArgument, admin, as_document
from dwctl.tables import Column, table
lazy from dwd.pb.admin.v1 import region_upgrades_pb2

app = typer.Typer(no_args_is_help=True, help="Upgrade a federation region by region, shifting client traffic.")
KIND = "upgrade.regions"

RegionsOption = Annotated[
    list[str] | None,
    typer.Option("--region", help="Only these regions, in this order; default: all, with this region last."),
]
HoldOption = Annotated[
    str, typer.Option(metavar="TIME", help="How long to monitor the SLOs at each traffic weight; default: 5m.")
]
GatesOption = Annotated[
    str, typer.Option(metavar="WEIGHTS", help="Traffic weights that require approval, or none; default: 5,50.")
]
RegionRollout = Annotated[launch.Rollout, "soak", "on_failure", "auto_finalize", "waive", "drain"]
InPlaceFlag = Annotated[
    bool, typer.Option("--force", help="Upgrade a region even if no other region can take its clients.")
]


@app.command(
    epilog="Example: dwctl upgrade regions start 2.0.0; dwctl upgrade regions start 2.0.0 --region us --approve-at none"
)
def start(
    sink: Output,
    flags: JobFlags,
    release: launch.ReleaseArgument,
    regions: RegionsOption = None,
    hold: HoldOption = "",
    approve_at: GatesOption = "",
    rollout: RegionRollout = launch.Rollout(),
    force: InPlaceFlag = False,
    context: ContextOption = None,
) -> None:
    """Start a region-by-region upgrade.

    Moves each region's clients away, upgrades it, then restores its traffic in steps of 5, 10, 25, 50, 75 and 100%.
    """
    arguments = rollout.to_job_arguments(release, hold, regions=",".join(regions or ()), approve=approve_at)
    with admin(context) as client:
        run_job(client, sink, KIND, arguments, replace(flags, force=force))


@app.command(epilog="Example: dwctl upgrade regions status")
def status(sink: Output, context: ContextOption = None) -> None:
    """Show each region's stage and traffic weight, and what the upgrade is waiting for."""
    with admin(context) as client:
        request = client.region_upgrades_pb.ShowRegionUpgradeRequest()
        upgrade = client.ask(client.region_upgrades.ShowRegionUpgrade, request)
    columns = (
        "region",
        Column(name="stage", is_state=True),
        Column(name="weight", is_number=True),
        Column(name="approved", rank=2),
        Column(name="note", rank=1),
    )
    tables = [table("regions", columns, map(_format_region_row, upgrade.legs))] if upgrade.legs or sink.as_json else []
    sink.page([*_describe_job(upgrade), _describe_local_region(upgrade.here)], tables, as_document(upgrade))


@app.command(epilog="Example: dwctl upgrade regions approve us 5")
def approve(
    sink: Output,
    name: RegionArgument,
    percent: Annotated[int, typer.Argument(min=1, max=100, help="The traffic weight to approve, in percent.")],
    context: ContextOption = None,
) -> None:
    """Approve the next traffic weight for an upgraded region."""
    with admin(context) as client:
        request = client.region_upgrades_pb.ApproveRegionWeightRequest(region=name, percent=percent)
        upgrade = client.change(client.region_upgrades.ApproveRegionWeight, request)
    sink.print_result(as_document(upgrade), f"approved {percent} % of client traffic for region {name}")


@app.command(epilog="Example: dwctl upgrade regions allow 2.0.0 --context us")
def allow(
    sink: Output,
    release: launch.ReleaseArgument,
    waive: Annotated[
        list[str] | None, typer.Option(metavar="CHECK", help="Allow the other region to waive this check here.")
    ] = None,
    context: ContextOption = None,
) -> None:
    """Allow another region to upgrade this one and steer its traffic."""
    with admin(context) as client:
        request = client.region_upgrades_pb.AllowRegionUpgradeRequest(target=release, waivable=waive or ())
        upgrade = client.change(client.region_upgrades.AllowRegionUpgrade, request)
    sink.print_result(as_document(upgrade), _describe_local_region(upgrade.here))


@app.command(epilog="Example: dwctl upgrade regions withdraw --context us")
def withdraw(sink: Output, context: ContextOption = None) -> None:
    """Withdraw this region from a multi-region upgrade.

    Restores its full traffic weight. Works without contacting other regions.
    """
    with admin(context) as client:
        request = client.region_upgrades_pb.WithdrawFromRegionUpgradeRequest()
        upgrade = client.change(client.region_upgrades.WithdrawFromRegionUpgrade, request)
    sink.print_result(as_document(upgrade), _describe_local_region(upgrade.here))


def _describe_job(upgrade: region_upgrades_pb2.RegionUpgrade) -> list[str]:
    if not upgrade.target:
        return ["no multi-region upgrade was started from this region"]
    if not upgrade.HasField("job"):
        return [f"the multi-region upgrade to {upgrade.target} has ended"]
    job = upgrade.job
    lines = [f"multi-region upgrade to {upgrade.target}: {job.job}, {job.state}"]
    return [*lines, *filter(None, [job.error or (job.blocker and f"waiting for: {job.blocker}")])]


def _describe_local_region(consent: region_upgrades_pb2.RegionConsent) -> str:
    steered = f", steered by {consent.steered_by}" if consent.steered_by else ""
    allows = f"other regions may upgrade it to {consent.allows}" if consent.allows else "no other region may upgrade it"
    waiving = f", and waive {', '.join(consent.waivable)}" if consent.waivable else ""
    return f"this region has a traffic weight of {consent.percent} %{steered}; {allows}{waiving}"


def _format_region_row(leg: region_upgrades_pb2.RegionLeg) -> tuple[str, ...]:
    approved = ", ".join(f"{approval.percent} % by {approval.by}" for approval in leg.approvals)
    notes = (f"{leg.awaits} % needs approval" if leg.awaits else "", leg.reason, "in place" if leg.in_place else "")
    return leg.region, leg.stage, f"{leg.percent} %", approved, "; ".join(filter(None, notes))

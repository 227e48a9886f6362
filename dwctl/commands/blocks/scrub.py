"""dwctl scrub: starts, monitors and schedules the verification of stored data."""

from typing import Annotated

import typer

from dwctl.commands.cluster.settings.shortcuts import fetch_setting, set_settings
from dwctl.jobs import JobFlags, run_job
from dwctl.output import Output
from dwctl.session import Client, as_document
from dwctl.tables import Column, format_utc, table
from dwd.base.errors import InvalidArgument
from dwd.base.units import format_bytes, natural_sort_key
lazy from dwd.pb.admin.v1 import devices_pb2

app = typer.Typer(no_args_is_help=True)


@app.command(epilog="Example: dwctl scrub start --node n2")
def start(
    client: Client,
    sink: Output,
    flags: JobFlags,
    device: Annotated[str | None, typer.Option(help="Only this device.")] = None,
    node: Annotated[str | None, typer.Option(help="Only the devices of this node (name or ID).")] = None,
    full_speed: Annotated[
        bool, typer.Option("--full-speed", help="Run at full speed, even if that slows down clients.")
    ] = False,
) -> None:
    """Verify all stored data now and repair corrupt fragments.

    Scrubs also run automatically: see `dwctl scrub status`.
    """
    arguments = {name: value for name, value in (("device", device), ("node", node)) if value is not None}
    if len(arguments) > 1:
        raise InvalidArgument("scrub.arguments", "--device and --node cannot be used together")
    if "" in arguments.values():  # an unset variable of a script must not mean every device
        raise InvalidArgument(
            "scrub.arguments", "the device or node name is empty", hint="omit the option to scrub every device"
        )
    if full_speed:
        arguments["speed"] = "full"
    run_job(client, sink, "scrub", arguments, flags)


@app.command(epilog="Example: dwctl scrub status")
def status(client: Client, sink: Output) -> None:
    """Show scrub progress, the last full scrub and the errors found on each device."""
    reply = client.ask(client.devices.ListDevices, client.devices_pb.ListDevicesRequest())
    columns = (
        "node",
        Column(name="device", is_id=True),
        Column(name="pass", rank=2, is_number=True),
        "progress",
        Column(name="found", is_number=True),
        Column(name="rate", rank=1, is_number=True),
        Column(name="ends", rank=1),
        Column(name="last pass", rank=1),
        Column(name="verified", rank=2, is_number=True),
        Column(name="found then", rank=2, is_number=True),
        Column(name="asked by", rank=3),
    )
    shown = [device for device in reply.devices if device.state not in {"lost", "retired"}]
    rows = [
        _format_row(device) for device in sorted(shown, key=lambda d: (natural_sort_key(d.node_name), d.path, d.id))
    ]
    sink.table(table("scrubbing", columns, rows), as_document(reply))
    longest = max((device.scrub.period_days or reply.scrub_period_days for device in shown), default=0.0)
    sink.note(_describe_period(round(longest, 2) or reply.scrub_period_days))
    if any(device.scrub.rotating for device in shown) and longest > reply.scrub_period_days:
        sink.note("on rotating disks, scrub.yearly_budget lengthens the default period; --json shows each device's")
    if windows := sorted({device.scrub.window for device in shown} - {""}):
        sink.note(f"scheduled scrubs read only at {' or '.join(windows)} UTC")


def _format_row(device: devices_pb2.Device) -> tuple[str, ...]:
    scrub = device.scrub
    progress = "-" if device.answered else "no response"
    if scrub.running:
        share = scrub.done_bytes / scrub.total_bytes if scrub.total_bytes else 0.0
        progress = f"{share:.0%} of {format_bytes(scrub.total_bytes)}"
    return (
        device.node_name or device.node,
        device.id,
        str(scrub.number) if scrub.number else "-",
        progress,
        f"{scrub.found:,}" if scrub.running else "-",
        f"{format_bytes(int(scrub.bytes_per_second))}/s" if scrub.running and scrub.bytes_per_second else "-",
        format_utc(scrub.ends_unix_ms) if scrub.ends_unix_ms else "-",
        format_utc(scrub.last_ended_unix_ms) if scrub.last_ended_unix_ms else "never",
        format_bytes(scrub.last_bytes) if scrub.last_ended_unix_ms else "-",
        f"{scrub.last_found:,}" if scrub.last_ended_unix_ms else "-",
        scrub.order if scrub.running and scrub.order else "-",
    )


@app.command(epilog="Example: dwctl scrub period 7")
def period(
    client: Client,
    sink: Output,
    days: Annotated[
        float,
        typer.Argument(min=0.0, help="Days between scrubs; 0 uses the period of the cluster's tier."),
    ],
) -> None:
    """Set the scrub period in days. The default is 7, or 1 for the High-Stakes tier and 3 for the Hyperscale tier.

    A default period is longer on large hard disks, to limit their wear. A period that you set holds on every disk.

    Same as `dwctl settings set scrub.period`.
    """
    set_settings(client, sink, {"scrub.period": str(days) if days else None})
    reply = client.devices_pb.SetScrubPeriodReply(days=float(fetch_setting(client, "scrub.period")))
    exception = "" if days else ", or as often as scrub.yearly_budget allows on a rotating disk"
    sink.print_result(as_document(reply), _describe_period(reply.days) + exception)


def _describe_period(days: float) -> str:
    return "every fragment is scrubbed at least every " + ("day" if days == 1 else f"{days:g} days")

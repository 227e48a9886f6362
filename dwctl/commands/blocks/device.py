"""dwctl device: lists, adds, replaces, drains and retires the nodes' storage devices (disks)."""

from typing import Annotated

import typer

from dwctl.jobs import ForceLastJobFlags, JobFlags, drop_empty, run_job
from dwctl.output import Output
from dwctl.session import Client, as_document
from dwctl.tables import Column, format_utc, table
from dwd.base.short_ids import resolve_id_prefix
from dwd.base.units import format_bytes, natural_sort_key
lazy from dwd.pb.admin.v1 import devices_pb2

app = typer.Typer(no_args_is_help=True)

DeviceArgument = Annotated[str, typer.Argument(metavar="DEVICE", help="Device ID, or a unique prefix of it.")]


COLUMNS = (
    "node",
    Column(name="device", is_id=True),
    Column(name="path", rank=1),
    Column(name="state", is_state=True),
    Column(name="weight", rank=2, is_number=True),
    Column(name="used", is_number=True),
    Column(name="free", is_number=True),
    Column(name="reserve", rank=3, is_number=True),
    Column(name="fragments", rank=2, is_number=True),
    Column(name="errors", rank=1, is_number=True),
    Column(name="last scrub", rank=2),
    Column(name="avoided by", rank=1),
    "reason",
)
NAMES = tuple(column.name if isinstance(column, Column) else column for column in COLUMNS)


@app.command("list", epilog="Example: dwctl device list")
def list_(client: Client, sink: Output) -> None:
    """List the devices of all nodes with their state, usage and errors."""
    reply = client.ask(client.devices.ListDevices, client.devices_pb.ListDevicesRequest())
    rows = [
        _format_row(device)
        for device in sorted(reply.devices, key=lambda d: (natural_sort_key(d.node_name), d.path, d.id))
    ]
    document = {"devices": list(map(as_document, reply.devices)), "unused": list(map(as_document, reply.unused))}
    sink.table(table("devices", COLUMNS, rows), document)
    for directory in reply.unused:
        sink.note(f"{directory.node_name} does not use {directory.path}: {directory.reason}")


@app.command(epilog="Example: dwctl device show 5f0c1d2e")
def show(client: Client, sink: Output, device: DeviceArgument) -> None:
    """Show a device's usage, health and last scrub."""
    devices = client.ask(client.devices.ListDevices, client.devices_pb.ListDevicesRequest()).devices
    labels = {entry.id: f"on {entry.node_name or entry.node}" for entry in devices}
    device_id = resolve_id_prefix(device, labels, what="device", see="dwctl device list")
    (shown,) = (entry for entry in devices if entry.id == device_id)
    lines = [
        f"{name:<11} {value}" for name, value in zip(NAMES, _format_row(shown), strict=True) if value not in {"-", ""}
    ]
    sink.print_result(as_document(shown), "\n".join(lines))


def _format_row(device: devices_pb2.Device) -> tuple[str, ...]:
    known = device.answered and device.total_bytes
    return (
        device.node_name or device.node,
        device.id,
        device.path or "-",
        device.state,
        str(device.weight),
        format_bytes(device.used_bytes) if known else "-",
        format_bytes(device.free_bytes) if known else "-",
        format_bytes(device.reserve_bytes) if known else "-",
        f"{device.fragments:,}" if known else "-",
        str(device.errors) if device.answered else "-",
        format_utc(device.scrub.last_ended_unix_ms) if device.scrub.last_ended_unix_ms else "-",
        _format_avoidance(device),
        _format_reason(device),
    )


def _format_reason(device: devices_pb2.Device) -> str:
    since = f"since {format_utc(device.full_since_unix_ms)}: " if device.full_since_unix_ms else ""
    return f"{since}{device.reason}" if device.reason else "-"


def _format_avoidance(device: devices_pb2.Device) -> str:
    """Lists the nodes that avoid the device, each with its reason: a tripped circuit breaker or slow responses."""
    parts = []
    for avoidance in device.avoided:
        why = [] if avoidance.breaker == "closed" else [f"breaker {avoidance.breaker}"]
        parts.append(f"{avoidance.node_name} ({', '.join([*why, *(['slow'] if avoidance.sluggish else [])])})")
    return ", ".join(parts) or "-"


@app.command(epilog="Example: dwctl device add n2 /var/lib/dwd/disk2")
def add(
    client: Client,
    sink: Output,
    flags: ForceLastJobFlags,
    node: Annotated[str, typer.Argument(metavar="NODE", help="Node name or ID.")],
    path: Annotated[str, typer.Argument(metavar="PATH", help="Empty directory on the disk, as the daemon sees it.")],
) -> None:
    """Add a disk to a running node. The node keeps it after a restart."""
    run_job(client, sink, "device.add", {"node": node, "path": path}, flags)


@app.command(epilog="Example: dwctl device replace 5f0c1d2e /var/lib/dwd/disk3")
def replace(
    client: Client,
    sink: Output,
    flags: JobFlags,
    device: DeviceArgument,
    path: Annotated[
        str, typer.Argument(metavar="[PATH]", help="Empty directory on the new disk; default: that of the device.")
    ] = "",
) -> None:
    """Add a disk to a device's node, move or rebuild the device's data, and retire the device."""
    run_job(client, sink, "device.replace", drop_empty(device=device, path=path), flags)


@app.command(epilog="Example: dwctl device drain 5f0c1d2e --dry-run")
def drain(client: Client, sink: Output, flags: ForceLastJobFlags, device: DeviceArgument) -> None:
    """Move a device's data to other devices. It serves reads until the move is complete. Cancel the job to undo."""
    run_job(client, sink, "device.drain", {"device": device}, flags)


@app.command(epilog="Example: dwctl device undrain 5f0c1d2e")
def undrain(client: Client, sink: Output, flags: JobFlags, device: DeviceArgument) -> None:
    """Return a drained device to service, so that it receives data again."""
    run_job(client, sink, "device.undrain", {"device": device}, flags)


@app.command(epilog="Example: dwctl device retire 5f0c1d2e")
def retire(client: Client, sink: Output, flags: ForceLastJobFlags, device: DeviceArgument) -> None:
    """Remove an empty or lost device from the cluster. Pass --force to remove a device that still has data."""
    run_job(client, sink, "device.retire", {"device": device}, flags, destroys=device)

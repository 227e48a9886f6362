"""Devices: whether they serve, have room, or are on their way out."""

from __future__ import annotations

from collections.abc import Iterator

from dwd.api.admin.why.explanation import RECOVER, Explanation, Reason
from dwd.api.admin.why.snapshot import ClusterSnapshot, DeviceSnapshot
from dwd.base import subjects
from dwd.base.ids import CONTROL_GROUP
from dwd.base.units import format_duration


def explain(snapshot: ClusterSnapshot, device: DeviceSnapshot, jobs: tuple[Reason, ...] = ()) -> Explanation:
    status = f"{device.state.replace('_', ' ')}, on {device.node_name}"
    about = [subjects.device(int(device.id, 16))]
    about += [subjects.node(device.node_name)] if device.state == "unreachable" else []
    waiting = (*reasons(snapshot, device), *jobs)
    return Explanation(id=device.id, what="device", standing=status, reasons=waiting, subjects=tuple(about))


def reasons(snapshot: ClusterSnapshot, device: DeviceSnapshot) -> Iterator[Reason]:
    """What it waits for."""
    about, led = f"device {device.id}", snapshot.is_led(CONTROL_GROUP)
    retire = f"dwctl device retire {device.id} --force" if led else RECOVER
    match device.state:
        case "full":
            since = "" if device.full_seconds is None else f", full for {format_duration(device.full_seconds)}"
            room_elsewhere = any(other.state == "active" for other in snapshot.devices)
            drain = f"drain it: dwctl device drain {device.id}" if room_elsewhere else "add devices or nodes"
            ways = ["delete objects", "free space on its file system", *([drain] if led else [])]
            what = f"free space on its disk{since}: {device.reason}"
            yield Reason(about=about, waits_for=what, next=f"{', '.join(ways[:-1])}, or {ways[-1]}")
        case "failed":
            what = f"its disk: {device.reason or 'its node is not serving it'}"
            after = f"mount the disk; if it is permanently lost: {retire}"
            yield Reason(about=about, waits_for=what, next=after)
        case "read_only":
            what = f"its file system to become writable: {device.reason}"
            yield Reason(about=about, waits_for=what, next="remount it read-write, or replace the disk")
        case "hung":
            what = "its disk, which is not responding"
            yield Reason(
                about=about, waits_for=what, next=f"check the kernel log on {device.node_name} for disk errors"
            )
        case "rebuilding":
            yield Reason(about=about, waits_for="its index to be rebuilt from its volumes")
        case "unreachable":
            what = f"its node {device.node_name}, which is not responding"
            yield Reason(about=about, waits_for=what, next=f"dwctl why {device.node_name}")
        case "lost":
            yield Reason(about=about, waits_for="its data to be rebuilt on other devices", next="dwctl heal status")
        case _:
            return

"""Explains a device that is full, failed, unreachable or being rebuilt."""

from collections.abc import Iterator

from dwd.api.admin.snapshot import ClusterSnapshot, DeviceSnapshot
from dwd.api.admin.why.explanation import RECOVER, Explanation, Reason
from dwd.base import subjects
from dwd.base.ids import CONTROL_GROUP
from dwd.base.units import format_duration


def explain(snapshot: ClusterSnapshot, device: DeviceSnapshot, jobs: tuple[Reason, ...] = ()) -> Explanation:
    status = f"{device.state.replace('_', ' ')}, on {device.node_name}"
    about = [subjects.device(int(device.id, 16))]
    about += [subjects.node(device.node_name)] if device.state == "unreachable" else []
    waiting = (*list_wait_reasons(snapshot, device), *jobs)
    return Explanation(id=device.id, what="device", standing=status, reasons=waiting, subjects=tuple(about))


def list_wait_reasons(snapshot: ClusterSnapshot, device: DeviceSnapshot) -> Iterator[Reason]:
    """Yields what the device is waiting for."""
    about, led = f"device {device.id}", snapshot.has_leader(CONTROL_GROUP)
    retire = f"dwctl device retire {device.id} --force" if led else RECOVER
    match device.state:
        case "full":
            since = "" if device.full_seconds is None else f", full for {format_duration(device.full_seconds)}"
            room_elsewhere = any(candidate.state == "active" for candidate in snapshot.devices)
            drain = f"drain it: dwctl device drain {device.id}" if room_elsewhere else "add devices or nodes"
            remedies = ["delete objects", "free space on its file system", *([drain] if led else [])]
            blocker = f"free space on its disk{since}: {device.reason}"
            yield Reason(about=about, waits_for=blocker, next=f"{', '.join(remedies[:-1])}, or {remedies[-1]}")
        case "failed":
            blocker = f"its disk: {device.reason or 'its node is not serving it'}"
            advice = f"mount the disk; if it is permanently lost: {retire}"
            yield Reason(about=about, waits_for=blocker, next=advice)
        case "read_only":
            blocker = f"its file system to become writable: {device.reason}"
            yield Reason(about=about, waits_for=blocker, next="remount it read-write, or replace the disk")
        case "hung":
            blocker = "its disk, which is not responding"
            yield Reason(
                about=about, waits_for=blocker, next=f"check the kernel log on {device.node_name} for disk errors"
            )
        case "rebuilding":
            yield Reason(about=about, waits_for="its index to be rebuilt from its volumes")
        case "unreachable":
            blocker = f"its node {device.node_name}, which is not responding"
            yield Reason(about=about, waits_for=blocker, next=f"dwctl why {device.node_name}")
        case "lost":
            yield Reason(about=about, waits_for="its data to be rebuilt on other devices", next="dwctl heal status")
        case _:
            return

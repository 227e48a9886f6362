"""Checks that disks are durable, fast, separate and responsive, and have free space."""

from collections import defaultdict
from collections.abc import Iterator

from dwd.base.disk_sets import is_identified
from dwd.base.limits import disk_reserve_bytes
from dwd.base.units import counted, format_bytes, format_duration, join_first_few
from dwd.features.diagnosis.core.check import DoctorFinding, advice, check, critical, warning
from dwd.features.diagnosis.core.facts import Facts, Source
from dwd.features.diagnosis.core.machine import FULL_CRITICAL, Disk

SYNC_SECONDS_MAX = 0.05
"""The highest healthy sync latency. Even a spinning disk without a cache syncs in half this time."""
FULL_WARNING = 0.85
"""The used share of a disk at which the check warns.

With the default amount of reserved free space, a device that is this full accepts no more writes.
"""
VOLATILE = frozenset({"tmpfs", "ramfs"})
REMOTE = ("nfs", "cifs", "smb", "9p", "ceph", "fuse")
QUEUEING_FAIRLY = frozenset({"bfq", "cfq"})
NOT_QUEUEING = frozenset({"none", "noop"})
VIRTUAL = ("vd", "xvd", "loop", "dm-", "md", "rbd", "nbd")
"""The name prefixes of virtual disks.

Such disks often claim to be rotational, but need no I/O scheduler, because the layer below them has its own.
"""
SILENT = frozenset({"hung", "failed", "read_only"})
SCRUB_PERIODS_MAX = 2


@check(
    "slow-sync",
    "A disk has high sync latency",
    "Every write to this disk is delayed by the sync.",
    Source.MACHINES,
)
def slow_sync(facts: Facts) -> Iterator[DoctorFinding]:
    for node, disk in _list_distinct_disks(facts):
        if disk.sync_seconds is not None and disk.sync_seconds > SYNC_SECONDS_MAX:
            took, limit = format_duration(disk.sync_seconds), format_duration(SYNC_SECONDS_MAX)
            evidence = f"fdatasync takes {took} in {disk.path}; a healthy disk takes less than {limit}"
            yield warning(node, evidence, f"dwctl debug perf --node {node} --only disk")


@check(
    "scheduler",
    "A disk uses an unsuitable I/O scheduler",
    "Client syncs queue behind repair and scrub I/O.",
    Source.MACHINES,
)
def scheduler(facts: Facts) -> Iterator[DoctorFinding]:
    for node, disk in _list_distinct_disks(facts):
        if disk.rotational is False and disk.scheduler in QUEUEING_FAIRLY:
            kind, better = "solid-state", "none"
        elif disk.rotational and disk.scheduler in NOT_QUEUEING and not disk.name.startswith(VIRTUAL):
            kind, better = "spinning", "mq-deadline"
        else:
            continue
        command = f"echo {better} > /sys/block/{disk.name}/queue/scheduler # on {node}"
        yield advice(node, f"the {kind} disk {disk.name} uses {disk.scheduler}", command)


@check(
    "disk-full",
    "A disk is nearly full",
    "A full device accepts no writes or repairs. Full metadata disks accept no new objects.",
    Source.MACHINES,
)
def disk_full(facts: Facts) -> Iterator[DoctorFinding]:
    for node, disk in _list_distinct_disks(facts):
        share = 1 - disk.free / disk.total if disk.total else 0.0
        reserve = disk_reserve_bytes(disk.total) if disk.holds_log else 0
        if share >= FULL_WARNING or disk.free < 2 * reserve:
            evidence = f"{disk.path} is {share:.0%} full, with {format_bytes(disk.free)} free"
            command = f"du -xh --max-depth=1 {disk.path} # on {node}" if disk.holds_log else "dwctl node join-token"
            yield (critical if share >= FULL_CRITICAL or disk.free < reserve else warning)(node, evidence, command)


@check(
    "file-system",
    "Data is stored on a file system that may not be durable",
    "Acknowledged writes can be lost on a restart, or when the container or file server is lost.",
    Source.MACHINES,
)
def file_system(facts: Facts) -> Iterator[DoctorFinding]:
    is_development = all(machine.loopback for machine in facts.machines)
    for node, disk in _list_distinct_disks(facts):
        kind = disk.file_system
        if kind in VOLATILE or kind == "overlay" or kind.startswith(REMOTE):
            make_finding = advice if is_development else critical if kind in VOLATILE else warning
            command = f"dwctl node replace {node} NEW # with a node on local ext4 or XFS"
            if not disk.holds_log:
                command = "dwctl device drain DEVICE # after adding a device on local ext4 or XFS"
            yield make_finding(node, f"{disk.path} is on {kind}", command)


@check(
    "shared-disk",
    "Several devices share one disk",
    "The devices fail together, and their free space is counted more than once.",
    Source.MACHINES,
)
def shared_disk(facts: Facts) -> Iterator[DoctorFinding]:
    for machine in facts.machines:
        paths: dict[str, list[str]] = defaultdict(list)
        for disk in machine.disks:
            if disk.name and not disk.holds_log:
                paths[disk.name].append(disk.path)
        for name, sharing in paths.items():
            if len(sharing) > 1:
                command = "dwctl device drain DEVICE # all but one of them"
                yield (advice if machine.loopback else warning)(
                    machine.node, f"{name} contains {join_first_few(sharing)}", command
                )


@check(
    "unidentified-disk",
    "The disk under a device cannot be identified",
    "The device may fail together with the node's other devices, so the outcome of losing one of them can be unknown.",
    Source.MACHINES,
)
def unidentified_disk(facts: Facts) -> Iterator[DoctorFinding]:
    for machine in facts.machines:
        devices = [disk for disk in machine.disks if disk.name and not disk.holds_log]
        paths = [disk.path for disk in devices if not is_identified(disk.name)]
        if paths and len({disk.name for disk in devices}) > 1:
            command = "dwctl device drain DEVICE # after adding a device that is directly on a disk, with /sys visible"
            yield advice(machine.node, f"Linux shows no disk under {join_first_few(paths)}", command)


@check(
    "silent-device",
    "A device or disk is unavailable",
    "Reads must reconstruct its data, and writes hand its fragments off to other devices.",
    Source.DEVICES,
    Source.MACHINES,
)
def silent_device(facts: Facts) -> Iterator[DoctorFinding]:
    for device in facts.devices:
        if device.state in SILENT:
            evidence = f"device {device.id} is {device.state}" + (f": {device.reason}" if device.reason else "")
            yield critical(device.node, evidence, f"dwctl why {device.id}")
        elif device.avoided_by:
            evidence = f"device {device.id} is slow or unresponsive, as seen from {join_first_few(device.avoided_by)}"
            yield warning(device.node, evidence, f"dwctl debug perf --node {device.node}")
    for machine in facts.machines:
        for disk in machine.disks:
            if disk.error:
                yield critical(machine.node, f"{disk.path}: {disk.error}", f"dmesg --level err # on {machine.node}")


@check(
    "device-errors",
    "A device is reporting errors",
    "Disks that report errors often fail soon afterwards.",
    Source.DEVICES,
)
def device_errors(facts: Facts) -> Iterator[DoctorFinding]:
    for device in facts.devices:
        if device.errors and device.state not in SILENT:
            evidence = f"device {device.id} has had {counted(device.errors, 'error')} since the daemon started"
            yield warning(device.node, evidence, f"dwctl device drain {device.id}")


@check(
    "scrub-late",
    "A device is overdue for a scrub",
    "Corruption stays undetected until a repair needs the corrupt fragment.",
    Source.DEVICES,
)
def scrub_late(facts: Facts) -> Iterator[DoctorFinding]:
    for device in facts.devices:
        days = device.scrub_period_days or facts.scrub_period_days
        if device.unscrubbed_days > SCRUB_PERIODS_MAX * days:
            began = f"the last scrub of device {device.id} started {device.unscrubbed_days:.0f} days ago"
            period = "1 day" if days == 1 else f"{days:.3g} days"
            evidence = f"{began}; the scrub period is {period}"
            yield warning(device.node, evidence, f"dwctl scrub start --device {device.id}")


def _list_distinct_disks(facts: Facts) -> Iterator[tuple[str, Disk]]:
    """Yields each disk of each node once, even if it holds several of the node's directories."""
    for machine in facts.machines:
        seen = set()
        for disk in machine.disks:
            identity = (disk.name or disk.path, disk.file_system, disk.total)
            if identity not in seen:
                seen.add(identity)
                yield machine.node, disk


CHECKS = (
    slow_sync,
    scheduler,
    disk_full,
    file_system,
    shared_disk,
    unidentified_disk,
    silent_device,
    device_errors,
    scrub_late,
)

"""Checks that a cluster's disks suit each other: the metadata disks in size, and the devices in speed."""

import math
from collections.abc import Iterator

from dwd.base.limits import disk_reserve_bytes
from dwd.base.units import MIB, counted, format_bytes, join_first_few
from dwd.features.diagnosis.core.check import DoctorFinding, advice, check, warning
from dwd.features.diagnosis.core.facts import Device, Facts, Source
from dwd.features.diagnosis.core.machine import Disk

METADATA_BYTES_MIN = 32 * MIB
OBJECTS_MIN = 1_000
"""The smallest store from which a forecast is made. In a smaller one, empty tables and pages would distort it."""
_ACCEPTING = frozenset({"active", "full", "rebuilding"})


@check(
    "metadata-forecast",
    "A metadata disk will be full before the devices",
    "The store will refuse new objects while its devices still have space.",
    Source.STATUS,
    Source.MACHINES,
    Source.DEVICES,
)
def metadata_forecast(facts: Facts) -> Iterator[DoctorFinding]:
    """Assumes that the store grows by objects like those that it has, and that each node keeps its share of shards."""
    devices = _list_accepting_devices(facts)
    used = sum(device.used_bytes for device in facts.devices)
    free = sum({(device.node, disk.name or disk.path): device.usable_bytes for device, disk in devices}.values())
    device_growth = free / used if used else math.inf
    for machine in facts.machines:
        own = next((disk for disk in machine.disks if disk.holds_log and disk.total), None)
        if own is None or machine.metadata_bytes < METADATA_BYTES_MIN or facts.objects < OBJECTS_MIN:
            continue
        if any(_is_same_file_system(own, disk) for disk in machine.disks if not disk.holds_log):
            continue  # it fills together with that device
        growth = max(0, own.free - disk_reserve_bytes(own.total)) / machine.metadata_bytes
        if growth >= device_growth:
            continue
        evidence = (
            f"{own.path} has {format_bytes(machine.metadata_bytes)} of metadata for {facts.objects:,} objects, and "
            f"space for about {_round_down(growth * facts.objects):,} more like them; "
            f"the devices would then still have {format_bytes(round(free - growth * used))} free"
        )
        yield (warning if growth < 1 else advice)(machine.node, evidence, f"df -h {own.path} # and enlarge that disk")


@check(
    "mixed-disks",
    "The devices mix SSDs and hard disks",
    "Fragments are placed by capacity alone, so most requests wait for a hard disk.",
    Source.MACHINES,
    Source.DEVICES,
)
def mixed_disks(facts: Facts) -> Iterator[DoctorFinding]:
    devices = _list_accepting_devices(facts)
    hard = [device for device, _ in devices if device.is_rotating]
    solid = [device for device, disk in devices if disk.rotational is False and not device.is_rotating]
    if hard and solid:
        evidence = f"{_describe(hard, 'hard disk')}, and {_describe(solid, 'SSD')}"
        yield warning("cluster", evidence, "dwctl device drain DEVICE # each device of one kind; data_dir suits an SSD")


def _list_accepting_devices(facts: Facts) -> list[tuple[Device, Disk]]:
    """Returns the devices that get new fragments, each with its disk."""
    disks = {(machine.node, disk.path): disk for machine in facts.machines for disk in machine.disks}
    return [
        (device, disks.get((device.node, device.path), Disk(path=device.path)))
        for device in facts.devices
        if device.state in _ACCEPTING
    ]


def _is_same_file_system(first: Disk, second: Disk) -> bool:
    return (first.name, first.file_system, first.total) == (second.name, second.file_system, second.total)


def _round_down(count: float) -> int:
    """Keeps two significant digits."""
    unit: int = 10 ** max(0, len(str(int(count))) - 2)
    return int(count) // unit * unit


def _describe(devices: list[Device], kind: str) -> str:
    return f"{counted(len(devices), kind)} ({join_first_few((f'{one.node}:{one.path}' for one in devices), 3)})"


CHECKS = (metadata_forecast, mixed_disks)

"""Rules about the devices that hold fragments."""

from dwd.features.alerting.core.conditions.forecast import Forecast
from dwd.features.alerting.core.conditions.limits import Is, Rate, Ratio, Threshold
from dwd.features.alerting.core.conditions.signal import Unit
from dwd.features.alerting.core.rule import Inhibition, Rule, Severity
from dwd.features.alerting.rules.signals import DAY, HOUR, MINUTE, build_gauge_signal, flag, increase
from dwd.runtime.observability.query import NODE, Span

_AVAILABLE = build_gauge_signal("dwd.devices.available", NODE, "device", unit=Unit.BYTES)


def _make_state_condition(state: str, says: str) -> Threshold:
    return Threshold(flag("dwd.devices.state", NODE, "device", state=state), says=says)


def _inhibit_on_device(*rules: str) -> tuple[Inhibition, ...]:
    return tuple(Inhibition(rule=name, equal=("device",)) for name in rules)


RULES = (
    Rule(
        name="DeviceFailed",
        condition=_make_state_condition("failed", "The device is out of service"),
        severity=Severity.CRITICAL,
        for_seconds=30,
        clear_seconds=MINUTE,
        summary="Device {device} on {node} has failed",
        meaning="The device returned too many I/O errors, or its directory is missing.",
        impact="Its fragments are unavailable until they are rebuilt on other devices.",
        diagnosis="Check the failure reason, the kernel log, and that the disk is mounted.",
        command="dwctl device show {device}",
        mitigation="Remount the disk, or retire the device and install a new disk.",
        runbook="docs/nodes.md#replace-a-disk",
        inhibits=_inhibit_on_device("DeviceErrors", "DeviceFilling", "DeviceFullSoon", "DeviceSlow"),
        group_by=(NODE,),
    ),
    Rule(
        name="DeviceReadOnly",
        condition=_make_state_condition("read_only", "The file system rejects writes"),
        severity=Severity.WARNING,
        for_seconds=30,
        clear_seconds=MINUTE,
        summary="Device {device} on {node} is read-only",
        meaning=(
            "The device's file system rejects writes. Usually the kernel has remounted it read-only after an error."
        ),
        impact="The device still serves reads, and its data is being moved to other devices.",
        diagnosis="Check the reported reason and the kernel log.",
        command="dwctl device show {device}",
        mitigation="Wait for the data to move, then check the file system or replace the disk.",
        runbook="docs/nodes.md#replace-a-disk",
        inhibits=_inhibit_on_device("DeviceErrors", "DeviceFilling", "DeviceFullSoon"),
        group_by=(NODE,),
    ),
    Rule(
        name="DeviceHung",
        condition=_make_state_condition("hung", "The disk is not responding"),
        severity=Severity.WARNING,
        for_seconds=2 * MINUTE,
        clear_seconds=2 * MINUTE,
        summary="Device {device} on {node} is not responding",
        meaning="I/O requests to the disk neither complete nor fail.",
        impact="Reads and writes bypass the device. This is slower, and new fragments go to handoff devices.",
        diagnosis="Check the device status, and search the kernel log for disk or controller resets.",
        command="dwctl device show {device}",
        mitigation="Reset or replace the disk. Retire the device if it does not recover.",
        runbook="docs/nodes.md#replace-a-disk",
        inhibits=_inhibit_on_device("DeviceSlow"),
        group_by=(NODE,),
    ),
    Rule(
        name="DeviceErrors",
        condition=Rate(
            increase("dwd.blocks.device_errors", NODE, "device", seconds=15 * MINUTE), 1, "I/O errors: {value}"
        ),
        severity=Severity.WARNING,
        for_seconds=MINUTE,
        clear_seconds=HOUR,
        summary="Device {device} on {node} is reporting I/O errors",
        meaning="Reads or writes failed on the disk. Such errors often precede a disk failure.",
        impact="Data is served from other fragments for now. Further errors will take the device out of service.",
        diagnosis="Check the device status and the disk's SMART data. Run a scrub to find the extent of the damage.",
        command="dwctl device show {device}",
        mitigation="If the errors continue, drain the device while it is still readable.",
        runbook="docs/nodes.md#replace-a-disk",
        group_by=(NODE,),
    ),
    Rule(
        name="DeviceSlow",
        condition=Threshold(flag("dwd.blocks.device.sluggish", "device"), says="Reads are bypassing the device"),
        severity=Severity.WARNING,
        for_seconds=10 * MINUTE,
        clear_seconds=5 * MINUTE,
        summary="Device {device} is slow",
        meaning="At least one node sees several times higher latency from this device than from the others.",
        impact="Reads reconstruct data from other fragments, which uses more CPU. Writes wait for the device.",
        diagnosis="Find the node that has the device, then benchmark its disks and network.",
        command="dwctl device show {device}",
        mitigation="Stop other workloads on the disk, or drain and replace it.",
        runbook="docs/troubleshooting.md#find-what-is-slow",
    ),
    Rule(
        name="DeviceFull",
        condition=_make_state_condition("full", "The device is out of space and rejects writes"),
        severity=Severity.CRITICAL,
        for_seconds=30,
        clear_seconds=5 * MINUTE,
        summary="Device {device} on {node} is full",
        meaning="Only the reserved space is left on the device.",
        impact="New fragments go to other devices. Writes will fail when too few devices have free space.",
        diagnosis="Check whether all devices are nearly full or only this one.",
        command="dwctl device list",
        mitigation="Add disks, delete objects, or remove other files from the file system.",
        runbook="docs/nodes.md#add-a-disk",
        inhibits=_inhibit_on_device("DeviceFilling", "DeviceFullSoon"),
    ),
    Rule(
        name="DeviceFilling",
        condition=Ratio(
            part=_AVAILABLE,
            whole=build_gauge_signal("dwd.devices.capacity", NODE, "device", unit=Unit.BYTES),
            comparison=Is.BELOW,
            bound=0.1,
            says="{value} of the capacity is free",
        ),
        severity=Severity.WARNING,
        for_seconds=10 * MINUTE,
        clear_seconds=10 * MINUTE,
        summary="Device {device} on {node} is nearly full",
        meaning="The device is running out of free space.",
        impact="There may not be enough space to rebuild data if another device fails.",
        diagnosis="Check whether all devices are nearly full or only this one.",
        command="dwctl device list",
        mitigation="Add disks, delete objects, or remove other files from the file system.",
        runbook="docs/nodes.md#add-a-disk",
    ),
    Rule(
        name="DeviceFullSoon",
        condition=Forecast(signal=_AVAILABLE, span=Span(seconds=3 * DAY, step_seconds=HOUR), within_seconds=14 * DAY),
        severity=Severity.WARNING,
        for_seconds=HOUR,
        clear_seconds=HOUR,
        summary="Device {device} on {node} is predicted to fill up",
        meaning=(
            "At the growth rate of the last three days, the device will be full within two weeks. The alert shows "
            "the expected date."
        ),
        impact="None yet. Use the remaining time to add capacity.",
        diagnosis="Check whether the growth is sustained or came from a one-time import or rebuild.",
        command="dwctl device show {device}",
        mitigation="Add disks. Use quotas and lifecycle rules to slow the growth.",
        runbook="docs/nodes.md#add-a-disk",
    ),
)

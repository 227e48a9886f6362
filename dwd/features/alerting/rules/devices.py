"""Rules about the devices that hold fragments."""

from __future__ import annotations

from dwd.features.alerting.core.conditions.forecast import Forecast
from dwd.features.alerting.core.conditions.limits import Is, Rate, Ratio, Threshold
from dwd.features.alerting.core.conditions.signal import Unit
from dwd.features.alerting.core.rule import Inhibition, Rule, Severity
from dwd.features.alerting.rules.signals import DAY, HOUR, MINUTE, flag, gain, level
from dwd.runtime.observability.query import NODE, Span

_AVAILABLE = level("dwd.devices.available", NODE, "device", unit=Unit.BYTES)


def _is(state: str, says: str) -> Threshold:
    return Threshold(flag("dwd.devices.state", NODE, "device", state=state), says=says)


def _of_the_device(*rules: str) -> tuple[Inhibition, ...]:
    return tuple(Inhibition(rule=name, equal=("device",)) for name in rules)


RULES = (
    Rule(
        name="DeviceFailed",
        condition=_is("failed", "It is out of service"),
        severity=Severity.CRITICAL,
        for_seconds=30,
        clear_seconds=MINUTE,
        summary="Device {device} of {node} has failed",
        meaning="The device gave too many I/O errors, or its directory is gone.",
        impact="Its fragments are missing until they are rebuilt on other devices.",
        diagnosis="Read the reason. Check that the disk is mounted, and what the kernel says of it.",
        command="dwctl device show {device}",
        mitigation="Mount it again, or retire it and put in a new disk.",
        runbook="docs/how-to/disks.md#replace-a-disk",
        inhibits=_of_the_device("DeviceErrors", "DeviceFilling", "DeviceFullSoon", "DeviceSlow"),
        group_by=(NODE,),
    ),
    Rule(
        name="DeviceReadOnly",
        condition=_is("read_only", "Its file system takes no writes"),
        severity=Severity.WARNING,
        for_seconds=30,
        clear_seconds=MINUTE,
        summary="Device {device} of {node} is read-only",
        meaning="The device's file system refuses writes. The kernel usually does that after an error.",
        impact="It is still read, and what it holds is moved to other devices.",
        diagnosis="Read the reason, and the kernel's log.",
        command="dwctl device show {device}",
        mitigation="Let its data move, then check the file system or replace the disk.",
        runbook="docs/how-to/disks.md#replace-a-disk",
        inhibits=_of_the_device("DeviceErrors", "DeviceFilling", "DeviceFullSoon"),
        group_by=(NODE,),
    ),
    Rule(
        name="DeviceHung",
        condition=_is("hung", "Its disk does not answer"),
        severity=Severity.WARNING,
        for_seconds=2 * MINUTE,
        clear_seconds=2 * MINUTE,
        summary="Device {device} of {node} hangs",
        meaning="Calls to the device's disk neither return nor fail.",
        impact="Reads and writes go around it, which takes longer and leaves fragments on loan.",
        diagnosis="Look at the device, and in the kernel's log for resets of the disk or its controller.",
        command="dwctl device show {device}",
        mitigation="Reset or replace the disk. Retire the device if it does not come back.",
        runbook="docs/how-to/disks.md#replace-a-disk",
        inhibits=_of_the_device("DeviceSlow"),
        group_by=(NODE,),
    ),
    Rule(
        name="DeviceErrors",
        condition=Rate(gain("dwd.blocks.device_errors", NODE, "device", seconds=15 * MINUTE), 1, "I/O errors: {value}"),
        severity=Severity.WARNING,
        for_seconds=MINUTE,
        clear_seconds=HOUR,
        summary="Device {device} of {node} gives I/O errors",
        meaning="The disk failed to read or to write. Such errors often come before its end.",
        impact="Other fragments stand in for now. More errors take the device out of service.",
        diagnosis="Look at the device and at the disk's own health report. A scrub tells how much is damaged.",
        command="dwctl device show {device}",
        mitigation="If the errors go on, drain the device while it can still be read.",
        runbook="docs/how-to/disks.md#replace-a-disk",
        group_by=(NODE,),
    ),
    Rule(
        name="DeviceSlow",
        condition=Threshold(flag("dwd.blocks.device.sluggish", "device"), says="Reads go around it"),
        severity=Severity.WARNING,
        for_seconds=10 * MINUTE,
        clear_seconds=5 * MINUTE,
        summary="Device {device} is slow",
        meaning="For some node, the device answers several times as slowly as the others do.",
        impact="Reads decode from other fragments, which costs processor time. Writes wait for it.",
        diagnosis="See whose device it is, and measure that node's disks and links.",
        command="dwctl device show {device}",
        mitigation="Remove what competes for the disk, or drain and replace it.",
        runbook="docs/how-to/troubleshooting.md#find-what-is-slow",
    ),
    Rule(
        name="DeviceFull",
        condition=_is("full", "It refuses writes for want of space"),
        severity=Severity.CRITICAL,
        for_seconds=30,
        clear_seconds=5 * MINUTE,
        summary="Device {device} of {node} is full",
        meaning="Only the reserve is left on the device.",
        impact="New fragments go to other devices. Writes fail once too few of those have space.",
        diagnosis="See whether all devices are nearly full, or only this one.",
        command="dwctl device list",
        mitigation="Add disks, or delete objects or what else lies on that file system.",
        runbook="docs/how-to/disks.md#add-a-disk",
        inhibits=_of_the_device("DeviceFilling", "DeviceFullSoon"),
    ),
    Rule(
        name="DeviceFilling",
        condition=Ratio(
            part=_AVAILABLE,
            whole=level("dwd.devices.capacity", NODE, "device", unit=Unit.BYTES),
            comparison=Is.BELOW,
            bound=0.1,
            says="{value} of its space is left",
        ),
        severity=Severity.WARNING,
        for_seconds=10 * MINUTE,
        clear_seconds=10 * MINUTE,
        summary="Device {device} of {node} is nearly full",
        meaning="Little space is left on the device.",
        impact="There may be no room to rebuild what another device held.",
        diagnosis="See whether all devices are nearly full, or only this one.",
        command="dwctl device list",
        mitigation="Add disks, or delete objects or what else lies on that file system.",
        runbook="docs/how-to/disks.md#add-a-disk",
    ),
    Rule(
        name="DeviceFullSoon",
        condition=Forecast(signal=_AVAILABLE, span=Span(seconds=3 * DAY, step_seconds=HOUR), within_seconds=14 * DAY),
        severity=Severity.WARNING,
        for_seconds=HOUR,
        clear_seconds=HOUR,
        summary="Device {device} of {node} will be full soon",
        meaning="At the pace of the last three days, the device is full within two weeks. The alert names the day.",
        impact="There is none yet. This is the time that is left to get disks.",
        diagnosis="See whether the growth is lasting, or came from one import or rebuild.",
        command="dwctl device show {device}",
        mitigation="Add disks. Quotas and lifecycle rules slow the growth.",
        runbook="docs/how-to/disks.md#add-a-disk",
    ),
)

"""Derives a device's displayed state from its node's report, so that every command shows the same state."""

from dwd.api.admin.context import DeviceReport
from dwd.base.units import format_bytes


def describe_device_state(report: DeviceReport) -> tuple[str, str]:
    """Returns the device's state and the reason for it. The reason is empty for a healthy device."""
    if report.failed:
        return ("rebuilding" if report.rebuilding else "failed"), report.failed
    if report.read_only:
        return "read_only", report.read_only
    if report.hung:
        return "hung", "the disk is not responding; showing the last known values"
    if report.full_seconds is not None:
        return "full", (
            f"{format_bytes(report.free)} free, {format_bytes(report.reserve)} reserved; delete objects or "
            "other files on the disk, or add devices"
        )
    return "active", ""


def full_since_unix_ms(report: DeviceReport, now_unix_ms: int) -> int:
    """Returns when the device became full, or 0 if it is not full."""
    return 0 if report.full_seconds is None else now_unix_ms - int(report.full_seconds * 1000)

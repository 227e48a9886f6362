"""Gives the feature access to the node's disks."""

from collections.abc import Mapping
from dataclasses import dataclass, field

from dwd.blocks.devices.ports import DeviceService
from dwd.meta.disk.monitor import DiskMonitor


@dataclass(slots=True, kw_only=True)
class LocalDisks:
    devices: DeviceService
    metadata: DiskMonitor
    metadata_file_system: int
    trash_by_path: Mapping[str, int] = field(default_factory=dict)
    """The estimated bytes of trash on the file system of each device."""

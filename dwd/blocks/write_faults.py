"""Remembers the devices that recently failed a write.

Some redundancy schemes need every device of the cluster. If one device is full or unresponsive, such a write must
restart with a scheme of fewer fragments. The fault is remembered briefly, so that later writes can skip the attempt
that would fail.
"""

from collections.abc import Mapping
from enum import Enum

from dwd.base.clock import Clock
from dwd.base.errors import Busy
from dwd.base.frozen import frozen
from dwd.base.ids import DeviceId

NO_PLACEMENT = "blocks.no_placement"
"""The error code for a write that would not meet its policy."""


class WriteFault(Enum):
    """How a device failed a write. The value completes a sentence about the device."""

    FULL = "is full"
    SILENT = "is timing out"
    FAILED = "is failing requests"


HOLDS_SECONDS: Mapping[WriteFault, float] = {WriteFault.FULL: 2.0, WriteFault.SILENT: 5.0, WriteFault.FAILED: 1.0}


@frozen
class _FaultRecord:
    fault: WriteFault
    until: float
    changed_ms: int
    """When the device or its node last went up or down. The fault is cleared if this changes."""


class WriteFaults:
    """Keeps at most one fault per device. One event loop owns it."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._noted: dict[DeviceId, _FaultRecord] = {}

    def record(self, device: DeviceId, fault: WriteFault, *, changed_ms: int) -> None:
        until = self._clock.monotonic() + HOLDS_SECONDS[fault]
        self._noted[device] = _FaultRecord(fault=fault, until=until, changed_ms=changed_ms)

    def find_fault(self, device: DeviceId, *, changed_ms: int) -> WriteFault | None:
        """Returns the device's recent fault, or None if none still applies."""
        record = self._noted.get(device)
        if record is None:
            return None
        if record.changed_ms != changed_ms or self._clock.monotonic() >= record.until:
            del self._noted[device]
            return None
        return record.fault


class NoPlacement(Busy):
    """There are too few distinct devices for a block's fragments.

    `refusers` maps each device that refused a fragment to the reason.
    """

    def __init__(self, scheme: str, refusers: Mapping[DeviceId, WriteFault]) -> None:
        super().__init__(NO_PLACEMENT, f"not enough devices for all fragments of a {scheme} block")
        self.refusers = refusers

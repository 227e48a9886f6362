"""Metrics for this node's devices."""

from collections.abc import Callable, Mapping
from contextlib import ExitStack

from dwd.base.ids import DeviceId, hex_id
from dwd.blocks.devices.space import Space
from dwd.runtime.observability.metrics import Audience, Reading, counter, gauge, histogram

ERRORS = counter(
    "dwd.blocks.device_errors", "Device I/O errors", "{error}", labels=("device",), needed_by=Audience.ON_CALL
)

_SECONDS = histogram(
    "dwd.devices.operation.duration",
    "Duration of a read, or of a write until it is durable",
    "s",
    labels=("device", "operation"),
    needed_by=Audience.ON_CALL,
)
_TRANSFERRED = counter(
    "dwd.devices.transferred",
    "Fragment bytes read or written",
    "By",
    labels=("device", "operation"),
    needed_by=Audience.PLANNERS,
)
_CAPACITY = gauge(
    "dwd.devices.capacity", "Size of a device's file system", "By", labels=("device",), needed_by=Audience.PLANNERS
)
_USED = gauge(
    "dwd.devices.used", "Space in use on a device's file system", "By", labels=("device",), needed_by=Audience.PLANNERS
)
_AVAILABLE = gauge(
    "dwd.devices.available",
    "Space available for client data, including that of the trash and excluding the reserve",
    "By",
    labels=("device",),
    needed_by=Audience.ON_CALL,
)


def record_transfer(device: DeviceId, operation: str, size: int, seconds: float) -> None:
    """Counts a read or a write that has succeeded."""
    name = hex_id(device)
    _SECONDS.record(seconds, device=name, operation=operation)
    _TRANSFERRED.add(size, device=name, operation=operation)


def watch_space(spaces: Callable[[], Mapping[DeviceId, Space]]) -> Callable[[], None]:
    """Publishes the devices' last measured space as gauges. Returns a function that unregisters them."""

    def make_reader(size: Callable[[Space], int]) -> Callable[[], Reading]:
        return lambda: [(size(space), {"device": hex_id(device)}) for device, space in spaces().items()]

    watches = ExitStack()
    watches.callback(_CAPACITY.watch(make_reader(lambda space: space.total)))
    watches.callback(_USED.watch(make_reader(lambda space: space.total - space.available)))
    watches.callback(_AVAILABLE.watch(make_reader(lambda space: max(0, space.available + space.trash - space.reserve))))
    return watches.close

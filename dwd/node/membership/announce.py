"""Reports this node's addresses and devices to the control group, which is the Raft group for cluster-wide state.

The layout, which maps blocks to devices, is computed from these reports. When a device is added or lost, the control
group's leader plans a new layout and applies it by compare-and-swap. Devices that are merely down stay in the layout,
and their writes go to other devices meanwhile.
"""

from collections.abc import Awaitable, Callable

from dwd.base.clock import Clock
from dwd.base.frozen import frozen
from dwd.base.ids import DeviceId, NodeId
from dwd.base.units import GIB
from dwd.meta.client import MetaClient
from dwd.meta.core.control.commands import AddDevice, SetDeviceState, UpdateNode
from dwd.meta.core.control.nodes import FINAL_STATES
from dwd.meta.core.control.queries import Topology as ControlState
from dwd.meta.core.control.rows import DeviceRow, DeviceState, Domain, NodeAddresses
from dwd.meta.core.versions import NEWEST
from dwd.runtime.worker import UNTIL_CHANGE, Progress

IDLE_SECONDS = 2.0
PROPOSE_SECONDS = 5.0
REASON_CHARACTERS_MAX = 200
HUNG = "its disk is not responding"
NOT_CONFIGURED = "not found in any directory that its node's settings list"


@frozen
class LocalDevice:
    """The state of one of this node's devices, as reported to the control group.

    `failed` says why the device is out of service. `suspect` says why it may be missing fragments. `given_up` lists the
    devices that this one replaced in the same directory. They are reported as lost, so that their data is rebuilt.
    """

    device: DeviceId
    weight: int
    capacity_bytes: int
    failed: str
    given_up: tuple[DeviceId, ...] = ()
    missing: bool = False
    """True if the device has failed because it is absent from its directory."""
    hung: bool = False
    suspect: str = ""
    read_only: str = ""
    """Why the device is read-only, or an empty string."""
    zone: str = ""
    rack: str = ""
    """`zone` and `rack` are set only if they differ from the node's."""

    @property
    def state(self) -> DeviceState:
        if self.failed or self.hung:
            return DeviceState.FAILED
        return DeviceState.READ_ONLY if self.read_only else DeviceState.ACTIVE


class AnnounceWorker:
    """The worker that reports this node's addresses, devices and supported version to the control group."""

    name = "node.announce"
    idle_seconds = IDLE_SECONDS
    quiet_seconds = UNTIL_CHANGE

    def __init__(
        self,
        *,
        node: NodeId,
        meta: MetaClient,
        clock: Clock,
        addresses: NodeAddresses,
        domain: Domain,
        devices: Callable[[], tuple[LocalDevice, ...]],
        believe: Callable[[DeviceId], None],
        require_address_free: Callable[[], Awaitable[None]] | None = None,
    ) -> None:
        """Creates the worker.

        `believe` is called with a device once the control group has been told that the device may be missing fragments.
        `require_address_free` raises if a twin of this node is running. It is called before a new address is reported.
        """
        self._require_address_free = require_address_free
        self._node = node
        self._meta = meta
        self._clock = clock
        self._addresses = addresses
        self._domain = domain
        self._devices = devices
        self._believe = believe

    async def work(self) -> Progress:
        """Reports changes in this node's addresses and devices to the control group."""
        topology = self._meta.view.topology()
        row = topology.node(self._node)
        if row is None:
            return Progress.IDLE
        if row.addresses.grpc != self._addresses.grpc and self._require_address_free is not None:
            await self._require_address_free()
        deadline = self._clock.monotonic() + PROPOSE_SECONDS
        recorded = (row.addresses, row.domain, row.version_newest)
        if recorded != (self._addresses, self._domain, NEWEST):
            command = UpdateNode(node=self._node, addresses=self._addresses, domain=self._domain, version_newest=NEWEST)
            await self._meta.control(command, deadline=deadline)
        local = self._devices()
        for device in local:
            await self._announce(device, topology.device(device.device), deadline)
            for lost in device.given_up:
                before = topology.device(lost)
                if before is not None and before.node == self._node and before.state not in FINAL_STATES:
                    gone = SetDeviceState(device=lost, state=DeviceState.LOST, reason="its disk was replaced")
                    await self._meta.control(gone, deadline=deadline)
        await self._fail_unlisted_devices(
            topology, {known for device in local for known in (device.device, *device.given_up)}, deadline
        )
        return Progress.IDLE

    async def _announce(self, device: LocalDevice, row: DeviceRow | None, deadline: float) -> None:
        if (device.failed and row is None) or (row is not None and row.node != self._node):
            return
        if row is None or (not device.failed and _get_row_placement(row) != _get_placement(device)):
            command = AddDevice(
                device=device.device,
                node=self._node,
                weight=device.weight,
                capacity_bytes=device.capacity_bytes,
                rack=device.rack,
                zone=device.zone,
            )
            await self._meta.control(command, deadline=deadline)
        if row is not None and row.state not in FINAL_STATES:
            await self._report_health(device, row, deadline)
        if device.suspect and not device.failed:
            self._believe(device.device)

    async def _fail_unlisted_devices(self, topology: ControlState, known: set[DeviceId], deadline: float) -> None:
        """Marks this node's registered devices as failed if the settings no longer list them."""
        for row in topology.devices:
            if (
                row.node == self._node
                and row.device not in known
                and row.state not in {DeviceState.FAILED, *FINAL_STATES}
            ):
                gone = SetDeviceState(device=row.device, state=DeviceState.FAILED, reason=NOT_CONFIGURED)
                await self._meta.control(gone, deadline=deadline)

    async def _report_health(self, device: LocalDevice, row: DeviceRow, deadline: float) -> None:
        """Reports changes in the device's health to the control group. A draining device counts as active here."""
        known = DeviceState.ACTIVE if row.state is DeviceState.DRAINING else row.state
        if device.suspect and not device.failed and known is device.state:
            # Out and in again: whoever leads the shards sees the change and recounts what the device holds.
            out = SetDeviceState(device=device.device, state=DeviceState.FAILED, reason=device.suspect)
            await self._meta.control(out, deadline=deadline)
        if known is not device.state or device.suspect:
            reason = (device.failed or (HUNG if device.hung else device.read_only))[:REASON_CHARACTERS_MAX]
            change = SetDeviceState(device=device.device, state=device.state, reason=reason)
            await self._meta.control(change, deadline=deadline)


def _get_placement(device: LocalDevice) -> tuple[int, str, str]:
    """Returns the device's placement settings. Capacity is left out, so a change in capacity alone moves no data."""
    return device.weight, device.zone, device.rack


def _get_row_placement(row: DeviceRow) -> tuple[int, str, str]:
    return row.weight, row.zone, row.rack


def weight_of(capacity_bytes: int, share: float) -> int:
    """Returns a device's weight: its capacity in GiB times `share`, the configured weight factor."""
    return max(1, round(capacity_bytes / GIB * share)) if share > 0 else 0

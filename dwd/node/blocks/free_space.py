"""Tells all nodes which devices are short of space (`dwd.blocks.placement.client_space`).

Each such device has one row in the settings table of the control Raft group. The row has the scope of the device's
node, so it is deleted with the node:

    low_space.DEVICE   "low" or "scarce"
"""

from collections.abc import Iterable

from dwd.base.clock import Clock
from dwd.base.ids import DeviceId, NodeId, hex_id
from dwd.base.limits import CALL_SECONDS
from dwd.base.settings.declaration import Level
from dwd.base.settings.keys import Scope
from dwd.blocks.devices.device_facts import DeviceState, DeviceStats
from dwd.blocks.devices.ports import DeviceService
from dwd.blocks.placement.client_space import classify_free_space
from dwd.blocks.placement.topology import FreeSpace
from dwd.meta.client import MetaClient
from dwd.meta.core.control.commands import SetSetting
from dwd.meta.core.control.nodes import FINAL_STATES
from dwd.meta.core.control.queries import Topology
from dwd.runtime.worker import UNTIL_CHANGE, Progress

ESTIMATE_SECONDS_MAX = 60.0
"""How long a count of the fragments serves for estimates. Other programs may share the file system."""
_STORED = {FreeSpace.AMPLE: "", FreeSpace.LOW: "low", FreeSpace.SCARCE: "scarce"}
_LEVELS = {text: level for level, text in _STORED.items()}


def read_free_space(topology: Topology, device: DeviceId, node: NodeId) -> FreeSpace:
    """Returns the level that the device's node has reported."""
    return _LEVELS.get(topology.setting(_build_setting_name(device, node)), FreeSpace.AMPLE)


class FreeSpaceWorker:
    """The worker that reports the level of each local device when it changes.

    Counting a device's fragments writes to its index. The worker therefore estimates their size from the free space,
    and counts them only to confirm a change.
    """

    name = "blocks.free_space"
    idle_seconds = 5.0
    quiet_seconds = UNTIL_CHANGE

    def __init__(self, *, node: NodeId, local: DeviceService, meta: MetaClient, clock: Clock) -> None:
        self._node, self._local, self._meta, self._clock = node, local, meta, clock
        self._foreign_bytes: dict[DeviceId, int] = {}
        """The space on each device's file system that held no fragments at the last count."""
        self._counted_at = clock.monotonic()

    async def work(self) -> Progress:
        """Compares each device's space with its reported level. Raises whatever the control group raises."""
        if self._clock.monotonic() >= self._counted_at + ESTIMATE_SECONDS_MAX:
            self._foreign_bytes.clear()
        if not self._list_changes(await self._local.stats(recount=False)):
            return Progress.IDLE
        stats, self._counted_at = await self._local.stats(), self._clock.monotonic()
        self._foreign_bytes = {
            usage.device: usage.total_bytes - usage.available_bytes - usage.live_bytes for usage in stats
        }
        for device, level in self._list_changes(stats):
            command = SetSetting(name=_build_setting_name(device, self._node), value=_STORED[level])
            await self._meta.control(command, deadline=self._clock.monotonic() + CALL_SECONDS)
        return Progress.IDLE

    def _list_changes(self, stats: Iterable[DeviceStats]) -> list[tuple[DeviceId, FreeSpace]]:
        """Returns the devices whose level differs from the reported one. A device that was given up has none."""
        topology, changes = self._meta.view.topology(), []
        measured = {usage.device: usage for usage in stats if usage.state is DeviceState.OPEN and not usage.hung}
        for row in (row for row in topology.devices if row.node == self._node):
            level = reported = read_free_space(topology, row.device, self._node)
            if row.state in FINAL_STATES:
                level = FreeSpace.AMPLE
            elif (usage := measured.get(row.device)) is not None:
                used_bytes = usage.total_bytes - usage.available_bytes - self._foreign_bytes.get(row.device, 0)
                free_bytes = max(0, usage.available_bytes + usage.trash_bytes - usage.reserve_bytes)
                level = classify_free_space(free_bytes, used_bytes - usage.trash_bytes, reported)
            if level is not reported:
                changes.append((row.device, level))
        return changes


def _build_setting_name(device: DeviceId, node: NodeId) -> str:
    return f"low_space.{hex_id(device)}{Scope(node=node).suffix(Level.NODE)}"

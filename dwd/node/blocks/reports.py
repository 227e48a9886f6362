"""Reports this node's devices and block health to operators."""

from collections.abc import Mapping

from dwd.api.admin.context import DeviceReport, Exposure
from dwd.base.clock import Clock
from dwd.base.ids import DeviceId
from dwd.blocks.devices.device_facts import DeviceState
from dwd.blocks.devices.ports import DeviceService
from dwd.blocks.healing.walker import Walker
from dwd.blocks.placement.topology import Topology
from dwd.meta.catalogue import BlockCatalogue
from dwd.meta.client import MetaClient
from dwd.node.blocks.devices import DeviceSet


class NodeBlockReports:
    """Gives the admin API this node's device usage and block health (`dwd.api.admin.context.BlockReports`)."""

    def __init__(
        self,
        *,
        devices: DeviceSet,
        local: DeviceService,
        walker: Walker,
        catalogue: BlockCatalogue,
        meta: MetaClient,
        topology: Topology,
        clock: Clock,
        file_system_ids: Mapping[DeviceId, int] | None = None,
    ) -> None:
        self._file_system_ids = {} if file_system_ids is None else file_system_ids
        self._devices = devices
        self._local = local
        self._walker = walker
        self._catalogue = catalogue
        self._meta = meta
        self._topology = topology
        self._clock = clock

    async def devices(self, *, recount: bool = True) -> tuple[DeviceReport, ...]:
        stats = {usage.device: usage for usage in await self._local.stats(recount=recount)}
        reports = []
        for device in self._devices.describe_devices():
            usage = stats.get(device.device)
            reports.append(
                DeviceReport(
                    device=device.device,
                    path=str(next(s.path for s in self._devices.slots if s.id == device.device)),
                    weight=device.weight,
                    failed=device.failed,
                    missing=device.missing,
                    file_system_id=self._file_system_ids.get(device.device, 0),
                    used=usage.live_bytes if usage is not None else 0,
                    free=usage.available_bytes if usage is not None else 0,
                    total=usage.total_bytes if usage is not None else 0,
                    fragments=usage.fragments if usage is not None else 0,
                    read_only=device.read_only,
                    rebuilding=usage is not None and usage.state is DeviceState.REBUILDING,
                    reserve=usage.reserve_bytes if usage is not None else 0,
                    errors=usage.errors if usage is not None else 0,
                    full_seconds=usage.full_seconds if usage is not None else None,
                    hung=usage is not None and usage.hung,
                    suspect=bool(device.suspect),
                    trash=usage.trash_bytes if usage is not None else 0,
                    released=usage.released_bytes if usage is not None else 0,
                    dead=usage.dead_bytes if usage is not None else 0,
                )
            )
        return tuple(reports)

    def list_unused_directories(self) -> dict[str, str]:
        return self._devices.list_unused()

    def exposure(self) -> Exposure:
        """Returns the counts of degraded and at-risk blocks, and the shards that have not been counted yet."""
        tally = self._walker.get_health_counts()
        return Exposure(degraded=tally.degraded, at_risk=tally.at_risk, uncounted=self._walker.list_uncounted_shards())

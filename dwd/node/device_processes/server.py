"""The RPC methods that the daemon and a device process offer each other."""

from collections.abc import Callable, Sequence
from concurrent.futures import Executor
from typing import Protocol

from dwd.base.blocks import Owner
from dwd.base.clock import Clock
from dwd.base.errors import Unavailable
from dwd.base.ids import BlockId, LayoutEpoch, Stamp, hex_id
from dwd.blocks.devices.device import Device
from dwd.blocks.devices.device_facts import DeviceOptions, DeviceStats
from dwd.blocks.devices.fragments import CopyKey
from dwd.blocks.devices.host import DeviceHost
from dwd.blocks.devices.purges import Purges
from dwd.blocks.devices.volumes.fragment import FragmentKey
from dwd.blocks.placement.core.layout import Layout, encode_layout
from dwd.node.device_processes.messages import Pace, ProcessConfig, Report, Status
from dwd.node.metadata_copy.directory import Append, CopyDirectory, Reply, Request
from dwd.node.processes.calls import CALL_SECONDS, IpcClient
from dwd.node.processes.methods import invoke
from dwd.runtime.observability import recent_lines
from dwd.runtime.observability.increments import IncrementTracker
from dwd.runtime.processes import exit_if_out_of_memory
from dwd.runtime.worker import Progress

FINDINGS_MAX = 1_000
"""The most bad fragments that one heartbeat reply reports. This limits the reply's size."""


class ProcessRebuilds(Protocol):
    """Rebuilds fragments in the process of a device."""

    @property
    def lag_seconds(self) -> float:
        """The recent lag of the event loop during a rebuild. It also delays client requests, which share that loop."""
        ...

    async def rebuild(self, call: bytes) -> bytes:
        """Answers a `RebuildCall` with a `RebuildReply`, both as JSON. Raises Unavailable if it cannot rebuild."""
        ...


class DeviceServer:
    """Serves the daemon's calls by delegating to `Device`, `LocalFragments` and `ScrubWorker`."""

    def __init__(self, host: DeviceHost, config: ProcessConfig, vfs: str, pool: Executor) -> None:
        self._host, self._config, self._vfs, self._pool = host, config, vfs, pool
        self._id = config.marker.device
        self._device: Device | None = None
        self._copy: CopyDirectory | None = None
        self.rebuilds: ProcessRebuilds | None = None
        self._metrics = IncrementTracker()
        self._has_new_purge = self.leaving = False
        host.purges.on_order = self._flag_new_purge

    async def heartbeat(self, pace: Pace) -> Report:
        host = self._host
        pacing = host.fragments.pacing
        pacing.ceiling, pacing.fixed = pace.repair_ceiling, pace.repair_fixed
        pacing.get_floors = dict(pace.repair_floors).copy
        pacing.lag = lambda: max(pace.lag, self.rebuilds.lag_seconds if self.rebuilds else 0.0)
        self._apply_scrub_settings(pace)
        host.findings.remove(findings := host.findings.peek(FINDINGS_MAX))
        has_new_purge, self._has_new_purge = self._has_new_purge, False
        metrics = self._metrics.collect_increments()
        own = ("device_process", hex_id(self._id))
        metrics.gauges[:] = [  # the others describe a daemon
            (gauge, readings if "device" in gauge.labels else [(value, (*key, own)) for value, key in readings])
            for gauge, readings in metrics.gauges
            if "device" in gauge.labels
            or gauge.name.startswith(("dwd.process.descriptors.", "dwd.process.memory", "dwd.net.rpc.bulk."))
        ]
        return Report(
            status=self._build_status(),
            metrics=metrics,
            log=recent_lines.drain_new_lines(),
            findings=findings,
            has_new_purge=has_new_purge,
            leaving=self.leaving,
        )

    async def open(self) -> Status:
        """Opens the device, or reopens it if this process has opened it before."""
        config = self._config
        if self._device is None:
            options = DeviceOptions(
                scratch=config.scratch,
                vfs=self._vfs,
                volume_bytes=config.volume_bytes,
                reserve_share=config.reserve_share,
                rotating=config.rotating,
            )
            self._device = await self._host.open(config.path, config.marker, options, self._pool)
        else:
            await self._device.reopen()
        return self._build_status()

    async def check(self) -> Status:
        if self._device is not None:
            await self._device.check()
        return self._build_status()

    async def may_return(self) -> bool:
        """Returns whether the device can be opened again."""
        return self._device is None or await self._device.may_return()

    async def set_trash_bytes(self, size: int) -> None:
        await self._host.fragments.set_trash_bytes(self._id, size)

    async def stats(self, recount: bool) -> tuple[DeviceStats, ...]:
        return await self._host.fragments.stats(recount=recount)

    async def aged(self, after: FragmentKey, limit: int, before: Stamp) -> list[tuple[CopyKey, Owner | None]]:
        """Lists up to `limit` fragments after the key `after`, each with the object that owns it.

        Only fragments of blocks that are older than the timestamp `before` are listed.
        """
        return await self._host.fragments.aged(self._id, after, limit, before)

    async def raise_fence(self, epoch: LayoutEpoch) -> None:
        """Makes the device reject writes that use a layout (placement table) older than version `epoch`."""
        await self._host.fragments.raise_fence(self._id, epoch)

    async def copy_metadata(self, request: Request) -> Reply:
        if self._device is None:
            raise Unavailable("blocks.starting", "the device is not open yet")
        if self._copy is None:
            config, files = self._config, self._device.files
            self._copy = CopyDirectory(files, config.path, config.marker.cluster, self._id, config.reserve_share)
        return await self._copy.handle(request)

    async def append_metadata(self, request: Append) -> Reply:
        """Appends to the metadata copy. A large `Append` is decoded much faster alone than as one kind of `Request`."""
        return await self.copy_metadata(request)

    async def rebuild(self, call: bytes) -> bytes:
        if self.rebuilds is None or self._device is None:
            raise Unavailable("blocks.starting", "the device is not open yet")
        return await self.rebuilds.rebuild(call)

    async def order_scrub(self, order: str, full_speed: bool) -> Status:
        await self._host.scrub.order(order, {self._id}, full_speed=full_speed)
        return self._build_status()

    async def drop_scrub_order(self, order: str) -> Status:
        await self._host.scrub.drop_order(order)
        return self._build_status()

    async def work(self, name: str) -> tuple[Progress, float]:
        """Runs one step of the worker called `name`, and returns the worker's progress and `idle_seconds`."""
        worker = next(item for item in (*self._host.upkeep, self._host.scrub) if item.name == name)
        return await worker.work(), worker.idle_seconds

    async def scrub(self, pace: Pace) -> tuple[Progress, float]:
        """Runs one step of the scrub worker. A step can come before the heartbeat with the settings, so it has them."""
        self._apply_scrub_settings(pace)
        return await self.work(self._host.scrub.name)

    def _apply_scrub_settings(self, pace: Pace) -> None:
        self._host.scrub_days, self._host.scrub_limits = lambda: pace.scrub_days, lambda: pace.scrub_limits

    def _flag_new_purge(self) -> None:
        self._has_new_purge = True

    def _build_status(self) -> Status:
        exit_if_out_of_memory()  # or a write that failed for lack of it would count against the disk
        if (device := self._device) is None:
            return Status()
        return Status(
            state=device.state,
            reason=device.reason,
            lost_places=device.lost_places,
            poisoned=device.poisoned,
            scrub=self._host.scrub.states().get(self._id),
            repair_rate=self._host.fragments.pacing.rate_of(self._id),
        )


class ShardServer:
    """Answers a device process's queries about blocks and layouts. It runs in the daemon."""

    def __init__(self, purges: Purges, clock: Clock) -> None:
        self._purges, self._clock = purges, clock
        self.layout_of: Callable[[LayoutEpoch], Layout | None] = lambda _: None

    async def fetch_layout(self, epoch: LayoutEpoch) -> bytes:
        """Returns the encoded layout, or empty bytes if it is unknown."""
        layout = self.layout_of(epoch)
        return b"" if layout is None else encode_layout(layout)

    async def rows(self, blocks: Sequence[tuple[BlockId, Owner]]) -> list[BlockId]:
        """Returns the given blocks that still exist in the metadata. Raises Unavailable while the node is starting."""
        if self._purges.shards is None:
            raise Unavailable("blocks.starting", "this node is still starting")
        existing = await self._purges.shards.rows(blocks, deadline=self._clock.monotonic() + CALL_SECONDS)
        return [block for block, _ in blocks if block in existing]


class ShardClient:
    """Lets a device process ask the daemon which blocks still exist (`BlockRows`)."""

    def __init__(self, line: IpcClient) -> None:
        self._line = line

    async def rows(self, blocks: Sequence[tuple[BlockId, Owner]], *, deadline: float) -> set[BlockId]:
        """Asks the daemon which of the blocks still exist in the metadata."""
        del deadline  # the daemon sets its own
        return set(await invoke(self._line, ShardServer.rows, blocks))

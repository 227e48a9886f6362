"""Opens and closes what this node keeps on disk: the Raft log and the devices."""

from __future__ import annotations

from collections.abc import AsyncIterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass
from functools import partial

import structlog

from dwd.base.errors import DwError
from dwd.base.ids import DeviceId, hex_id
from dwd.devices.service import LocalFragments
from dwd.devices.telemetry import watch_space
from dwd.node.device_keeper import DeviceKeeper
from dwd.node.devices import DeviceOpener, DeviceSet, DeviceSetup, open_devices
from dwd.node.essentials import Essentials
from dwd.raft.log.store import RaftLog, RaftLogOptions
from dwd.runtime.tasks import Tasks
from dwd.runtime.threads import started_pool

DEVICE_THREADS = 8
"""The threads that serve each device."""
_log = structlog.get_logger("dwd.node")


@dataclass(frozen=True, slots=True, kw_only=True)
class Storage:
    log: RaftLog
    devices: DeviceSet
    keeper: DeviceKeeper
    fragments: LocalFragments

    @classmethod
    @asynccontextmanager
    async def open(cls, essentials: Essentials) -> AsyncIterator[Storage]:
        """Open the log and the devices. Raises StorageFailed, Corrupt, VersionRefused; a device that cannot serve does
        not stop the node.
        """
        settings = essentials.settings
        async with AsyncExitStack() as stack:
            log = await RaftLog.open(
                files=essentials.files,
                directory=essentials.paths.log,
                rng=essentials.rng,
                on_fatal=essentials.on_fatal,
                options=RaftLogOptions(budget_bytes=settings.raft.log_bytes_max),
                distrusted=essentials.data_is_old,
            )
            stack.push_async_callback(log.close)
            essentials.starts.renew(essentials.paths.data)
            setup = DeviceSetup(
                files=essentials.files,
                vfs=essentials.vfs,
                paths=essentials.paths,
                cluster=essentials.identity.cluster_id,
                make_pool=partial(_threads, stack),
                clock=essentials.clock,
                rng=essentials.rng,
                volume_bytes=settings.blocks.volume_bytes,
                reserve_share=settings.blocks.reserve_percent / 100,
                data_is_fresh=essentials.claim.fresh,
                starts=essentials.starts,
                on_failed=_device_failed,
            )
            opener = DeviceOpener(setup, settings.devices)
            devices = await open_devices(setup, opener)
            fragments = essentials.ports.fragments(essentials.clock)
            stack.push_async_callback(fragments.close)
            for device in devices.open_devices():
                fragments.add(device)
            stack.callback(watch_space(lambda: {one.id: one.space for one in fragments.devices() if one.serves}))
            tasks = await stack.enter_async_context(Tasks("devices", lambda _name, error: essentials.on_fatal(error)))
            keeper = DeviceKeeper(opener=opener, fragments=fragments, tasks=tasks)
            yield cls(log=log, devices=devices, keeper=keeper, fragments=fragments)


def _threads(stack: AsyncExitStack) -> ThreadPoolExecutor:
    """Make threads for one device. A stop does not wait for them: they may hang with their disk."""
    pool = started_pool(DEVICE_THREADS, "dwd-device")
    stack.callback(pool.shutdown, wait=False)
    return pool


def _device_failed(device: DeviceId, error: DwError) -> None:
    """Log that a device failed. The announcer tells control of it."""
    _log.error("device failed", device=hex_id(device), code=error.code, error=error.message)

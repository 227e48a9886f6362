"""Opens and closes what this node keeps on disk: the Raft log and the devices."""

from __future__ import annotations

from collections.abc import AsyncIterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AsyncExitStack, asynccontextmanager
from functools import partial

import structlog

from dwd.base.errors import DwError
from dwd.base.frozen import frozen
from dwd.base.ids import DeviceId, hex_id
from dwd.blocks.devices.service import LocalFragments
from dwd.blocks.devices.telemetry import watch_space
from dwd.node.blocks.device_monitor import DeviceMonitor
from dwd.node.blocks.devices import DeviceOpener, DeviceSet, DeviceSetup, open_devices
from dwd.node.context import NodeContext
from dwd.raft.log.store import RaftLog, RaftLogOptions
from dwd.runtime.tasks import Tasks
from dwd.runtime.threads import started_pool

DEVICE_THREADS = 8
"""The threads that serve each device."""
_log = structlog.get_logger("dwd.node")


@frozen
class Storage:
    log: RaftLog
    devices: DeviceSet
    monitor: DeviceMonitor
    fragments: LocalFragments

    @classmethod
    @asynccontextmanager
    async def open(cls, node_context: NodeContext) -> AsyncIterator[Storage]:
        """Open the log and the devices. Raises StorageFailed, Corrupt, VersionRefused; a device that cannot serve does
        not stop the node.
        """
        settings = node_context.settings
        async with AsyncExitStack() as stack:
            log = await RaftLog.open(
                files=node_context.files,
                directory=node_context.paths.log,
                rng=node_context.rng,
                on_fatal=node_context.on_fatal,
                options=RaftLogOptions(budget_bytes=settings.raft.log_bytes_max),
                distrusted=node_context.data_is_old,
            )
            stack.push_async_callback(log.close)
            node_context.starts.renew(node_context.paths.data)
            setup = DeviceSetup(
                files=node_context.files,
                vfs=node_context.vfs,
                paths=node_context.paths,
                cluster=node_context.identity.cluster_id,
                make_pool=partial(_threads, stack),
                clock=node_context.clock,
                rng=node_context.rng,
                volume_bytes=settings.blocks.volume_bytes,
                reserve_share=settings.blocks.reserve_percent / 100,
                data_is_fresh=node_context.claim.fresh,
                starts=node_context.starts,
                on_failed=_device_failed,
            )
            opener = DeviceOpener(setup, settings.devices)
            devices = await open_devices(setup, opener)
            fragments = node_context.ports.fragments(node_context.clock)
            stack.push_async_callback(fragments.close)
            for device in devices.open_devices():
                fragments.add(device)
            stack.callback(watch_space(lambda: {one.id: one.space for one in fragments.devices() if one.serves}))
            tasks = await stack.enter_async_context(Tasks("devices", lambda _name, error: node_context.on_fatal(error)))
            monitor = DeviceMonitor(opener=opener, fragments=fragments, tasks=tasks)
            yield cls(log=log, devices=devices, monitor=monitor, fragments=fragments)


def _threads(stack: AsyncExitStack) -> ThreadPoolExecutor:
    """Make threads for one device. A stop does not wait for them: they may hang with their disk."""
    pool = started_pool(DEVICE_THREADS, "dwd-device")
    stack.callback(pool.shutdown, wait=False)
    return pool


def _device_failed(device: DeviceId, error: DwError) -> None:
    """Log that a device failed. The announcer tells control of it."""
    _log.error("device failed", device=hex_id(device), code=error.code, error=error.message)

"""Opens and closes what this node keeps on disk: the Raft log and the devices."""

import asyncio
from collections.abc import AsyncIterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AsyncExitStack, ExitStack, asynccontextmanager
from functools import partial

import structlog

from dwd.base.frozen import frozen
from dwd.blocks.devices.host import DEVICE_THREADS, DeviceHost
from dwd.blocks.devices.ports import DeviceService
from dwd.node.blocks.device_monitor import DeviceMonitor
from dwd.node.blocks.device_opener import DeviceOpener, DeviceSetup
from dwd.node.blocks.devices import DeviceSet
from dwd.node.context import NodeContext
from dwd.node.data_dir.machine import has_moved, inspect_machine, record_machine
from dwd.node.device_processes.host import ProcessHost
from dwd.node.processes.build import compute_build_id
from dwd.raft.log.store import RaftLog, RaftLogOptions
from dwd.runtime.tasks import Tasks
from dwd.runtime.threads import start_thread_pool

_log = structlog.get_logger("dwd.node")


@frozen
class Storage:
    log: RaftLog
    devices: DeviceSet
    monitor: DeviceMonitor
    host: DeviceHost | ProcessHost

    @property
    def fragments(self) -> DeviceService:
        return self.host.fragments

    @classmethod
    @asynccontextmanager
    async def open(cls, node_context: NodeContext) -> AsyncIterator[Storage]:
        """Opens the log and the devices. An unusable device does not stop the node.

        Raises StorageFailed, Corrupt or VersionRefused.
        """
        settings = node_context.settings
        machine = inspect_machine(str(settings.advertise), node_context.paths.identity)
        may_be_copy = settings.cluster.verify_moves and has_moved(node_context.files, node_context.paths, machine)
        if may_be_copy:
            _log.warning(
                "this node last ran on another machine; it votes once the other voters have confirmed its log",
                hint="keep the other voters running",
            )
        async with AsyncExitStack() as stack:
            log = await RaftLog.open(
                files=node_context.files,
                directory=node_context.paths.log,
                rng=node_context.rng,
                on_fatal=node_context.on_fatal,
                options=RaftLogOptions(budget_bytes=settings.raft.log_bytes_max),
                distrusted=node_context.data_is_old or may_be_copy,
            )
            stack.push_async_callback(log.close)
            node_context.starts.renew(node_context.paths.data)
            record_machine(node_context.files, node_context.paths, machine)
            pools = stack.enter_context(ExitStack())
            host = await _make_device_host(node_context)
            stack.push_async_callback(host.close)
            setup = DeviceSetup(
                files=node_context.files,
                vfs=node_context.vfs,
                paths=node_context.paths,
                cluster=node_context.identity.cluster_id,
                make_pool=partial(_start_device_pool, pools, 1 if isinstance(host, ProcessHost) else DEVICE_THREADS),
                rng=node_context.rng,
                volume_bytes=settings.blocks.volume_bytes,
                reserve_share=settings.blocks.reserve_percent / 100,
                data_is_fresh=node_context.claim.fresh,
                starts=node_context.starts,
                open=host.open,
                remove=host.fragments.remove,
            )
            opener = DeviceOpener(setup, settings.devices, node_context.device_paths)
            tasks = await stack.enter_async_context(Tasks("devices", lambda _name, error: node_context.on_fatal(error)))
            monitor = DeviceMonitor(opener=opener, tasks=tasks)
            await monitor.start()
            yield cls(log=log, devices=DeviceSet(opener.slots), monitor=monitor, host=host)


async def _make_device_host(node_context: NodeContext) -> DeviceHost | ProcessHost:
    if node_context.settings.blocks.device_processes:
        return ProcessHost(node_context, await asyncio.to_thread(compute_build_id))
    return DeviceHost(node_context.ports.fragments(node_context.clock), node_context.files, node_context.clock)


def _start_device_pool(stack: ExitStack, count: int) -> ThreadPoolExecutor:
    """Starts one device's threads. Shutdown does not wait for them, because they may hang with their disk."""
    pool = start_thread_pool(count, "dwd-device")
    stack.callback(pool.shutdown, wait=False)
    return pool

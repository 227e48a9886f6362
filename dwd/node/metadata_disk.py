"""Connects the monitor of the metadata disk to the parts of a node that use the disk."""

from collections.abc import Callable
from contextlib import suppress
from functools import partial

from dwd.base.errors import DwError
from dwd.meta.disk.monitor import DiskMonitor
from dwd.meta.disk.report_worker import DiskReportWorker
from dwd.meta.disk.vacuum_worker import VacuumWorker
from dwd.node.context import NodeContext
from dwd.node.metadata import Metadata
from dwd.raft.log.store import RaftLog
from dwd.runtime.os_files import OsFiles
from dwd.runtime.tasks import Tasks
from dwd.runtime.workers import WorkerRunner


async def start_disk_monitor(context: NodeContext, tasks: Tasks) -> DiskMonitor:
    """Starts to monitor the metadata disk. Raises DwError.

    Call it before any write. If the disk is full, it frees reserved space so that the node can start.
    """
    disk = DiskMonitor(partial(context.files.free_bytes, context.paths.data), OsFiles(), context.paths.ballast)
    await disk.refresh(starting=True)
    _ = tasks.spawn(disk.run(), name="metadata disk")
    return disk


def start_disk_workers(
    disk: DiskMonitor, context: NodeContext, log: RaftLog, metadata: Metadata, workers: WorkerRunner
) -> Callable[[], None]:
    """Starts the workers that report the disk's free space and vacuum the databases.

    It also passes each free-space measurement to the Raft log, the databases and the Raft host. Returns a function that
    stops passing them.
    """
    host, databases = metadata.host, metadata.databases
    report = DiskReportWorker(context.identity.node_id, disk, metadata.client, host, context.clock)
    vacuum = VacuumWorker(disk, host, databases)

    def forward_measurement() -> None:
        log.fit_to_free_space(disk.free)
        log.reserve_free_space(disk.low_bytes)
        databases.limit_wal_size(disk.free)
        host.report_disk_full(disk.explain_if_full())
        for worker in (vacuum, report):
            with suppress(DwError):  # the worker records the error when it next runs
                if worker.is_due():
                    workers.wake(worker.name)

    workers.add(report)
    workers.add(vacuum)
    return disk.watch(forward_measurement)

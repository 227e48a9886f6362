"""Builds I/O interfaces (`dwd.node.ports`) that record unsynced writes or inject faults from a rules file."""

import os
from collections.abc import AsyncIterator, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path

import structlog

from dwd.base.ids import hex_id
from dwd.meta.store.machine_server import MachineServer, Operation
from dwd.net.pki import identity as identities
from dwd.node.config.settings import Settings
from dwd.node.data_dir.paths import paths_of
from dwd.node.device_processes.messages import ProcessConfig
from dwd.node.device_processes.process import ProcessPorts
from dwd.node.ports import Disk, Ports
from dwd.runtime.clock import SystemClock
from dwd.runtime.undo_log import UndoLog, lock_child_directory
from dwd.testing.faults import Faults
from dwd.testing.recording_files import RecordingFiles
from dwd.testing.recording_vfs import RECORDING_VFS, RecordingVfs

APPLIED_EVENT = "a shard process has applied its first entries"
_log = structlog.get_logger("dwd.node")


def recording_disk(settings: Settings, directory: Path, *, ignoring: Sequence[Path] = ()) -> Disk:
    """Returns a disk that keeps an undo log of the unsynced writes to the data directory and the devices.

    The log is stored in `directory`, which must start empty and lie outside the recorded directories. Syncs of paths at
    or below `ignoring` have no effect, as on a disk that falsely confirms them.
    """
    roots = [settings.node.data_dir, *(device.path for device in settings.devices)]
    undo = UndoLog(directory, roots, ignoring=ignoring)
    return Disk(files=RecordingFiles(undo), vfs=RECORDING_VFS, holder=RecordingVfs(undo))


def faulty_ports(settings: Settings, rules: Path, disk: Disk) -> Ports:
    """Returns I/O interfaces that inject the faults in the file `rules`.

    Raises InvalidArgument if the node listens beyond loopback, and NotFound if it has no identity yet.
    """
    return _create_faults(settings, rules).ports(disk)


@asynccontextmanager
async def device_ports(
    settings: Settings, rules: Path | None, undo: Path | None, ignoring: Sequence[Path], config: ProcessConfig
) -> AsyncIterator[ProcessPorts]:
    """Yields the recording and fault-injecting I/O interfaces for a device process."""
    async with AsyncExitStack() as stack:
        own = stack.enter_context(lock_child_directory(undo, hex_id(config.marker.device))) if undo else None
        ports = await stack.enter_async_context(_open_child_ports(settings, rules, own, ignoring))
        yield ProcessPorts(files=ports.disk.files, vfs=ports.disk.vfs, clock=ports.clock, fragments=ports.fragments)


@asynccontextmanager
async def open_shard_server(
    settings: Settings, rules: Path | None, undo: Path | None, ignoring: Sequence[Path]
) -> AsyncIterator[MachineServer]:
    """Yields the server of a shard process, which is a child process that applies Raft log entries to shard databases.

    The server uses the daemon's undo log, because both processes write the same databases.
    """
    async with AsyncExitStack() as stack:
        if undo is not None:  # the lock makes `drop_unsynced` wait until this process has exited
            _ = stack.enter_context(lock_child_directory(undo, f"shards-{os.getpid()}"))
        ports = await stack.enter_async_context(_open_child_ports(settings, rules, undo, ignoring))
        yield _LoggingServer(ports.disk.files, ports.disk.vfs)


class _LoggingServer(MachineServer):
    """A server that logs when it first applies entries.

    Tests need this proof that the shard process works, because the daemon applies entries itself if the process fails.
    """

    _has_applied = False

    def _run(self, operation: Operation, number: int, arguments: Sequence[bytes]) -> list[bytes]:
        """Runs the operation, and logs an event the first time that it applies entries."""
        results = super()._run(operation, number, arguments)
        if operation is Operation.APPLY and not self._has_applied:
            self._has_applied = True
            _log.info(APPLIED_EVENT, pid=os.getpid())
        return results


@asynccontextmanager
async def _open_child_ports(
    settings: Settings, rules: Path | None, undo: Path | None, ignoring: Sequence[Path]
) -> AsyncIterator[Ports]:
    ports = Ports() if undo is None else Ports(disk=recording_disk(settings, undo, ignoring=ignoring))
    if rules is None:
        yield ports
        return
    faults = _create_faults(settings, rules)
    async with faults.following():
        yield faults.ports(ports.disk)


def _create_faults(settings: Settings, rules: Path) -> Faults:
    clock = SystemClock()
    node = identities.load(paths_of(settings).identity, clock=clock, although_expired=True).node_id
    return Faults(rules, settings, node, clock)

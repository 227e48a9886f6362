"""Maintains the backup of this node's metadata (the metadata copy) on one device.

The copy is written in the background, and failed writes are retried.
"""

import asyncio
import math
from collections.abc import Callable, Coroutine, Mapping
from dataclasses import dataclass
from enum import Enum
from functools import partial
from pathlib import Path
from typing import Any

import structlog

from dwd.base import backoff
from dwd.base.disk_sets import list_disks
from dwd.base.errors import Busy, DwError, NoSpace, NotFound, Unavailable
from dwd.base.ids import GroupId, ReplicaId
from dwd.meta.copy_status import LOSS_SECONDS_MAX
from dwd.node.blocks.devices import OwnDevice
from dwd.node.context import NodeContext
from dwd.node.device_processes.device import DeviceProcess
from dwd.node.device_processes.server import DeviceServer
from dwd.node.metadata_copy.directory import Action, Append, CopyDirectory, Reply, Request
from dwd.node.metadata_copy.disk_calls import DiskCalls
from dwd.node.metadata_copy.downtimes import is_from_downtime
from dwd.node.metadata_copy.key_shares import Holding, KeyShares, split_key
from dwd.node.metadata_copy.manifest import Manifest
from dwd.node.metadata_copy.search import build_outdated_error
from dwd.node.metadata_copy.source import CopySource, Cut
from dwd.node.metadata_copy.writer import CopyWriter
from dwd.runtime.config.sections import MetadataCopyMode
from dwd.runtime.disks import find_disk_sets, find_file_system_id
from dwd.runtime.tasks import Tasks

RETRY_SECONDS_MIN = 2.0
RETRY_SECONDS_MAX = 60.0
SNAPSHOT_RETRY_SECONDS_MAX = 3600.0
_log = structlog.get_logger("dwd.node")


class Scope(Enum):
    """What is worth copying to a device. A copy cannot protect a directory that is on the same file system."""

    NOTHING = "nothing"
    IDENTITY = "identity"
    EVERYTHING = "everything"


@dataclass(slots=True)
class _Activity:
    """The state of a recurring background task. Runs never overlap, and a failure delays the next run."""

    pause_seconds_max: float
    task: asyncio.Task[None] | None = None
    error: DwError | None = None
    pause_seconds: float = 0.0
    retry_at: float = -math.inf

    def is_running(self) -> bool:
        return self.task is not None and not self.task.done()

    def is_ready(self, now: float) -> bool:
        return not self.is_running() and now >= self.retry_at

    def back_off(self, now: float) -> None:
        self.pause_seconds = backoff.double_pause(self.pause_seconds, RETRY_SECONDS_MIN, self.pause_seconds_max)
        self.retry_at = now + self.pause_seconds

    def end_pause(self) -> None:
        self.retry_at, self.pause_seconds = -math.inf, 0.0

    def reset(self) -> None:
        self.error, self.pause_seconds = None, 0.0


class CopyTarget:
    """Manages the copy on one device without waiting for the disk. Calls `on_progress` when a task ends."""

    def __init__(
        self,
        context: NodeContext,
        source: CopySource,
        tasks: Tasks,
        *,
        device: OwnDevice,
        on_progress: Callable[[], None],
    ) -> None:
        self._context, self._source, self._tasks, self._on_progress = context, source, tasks, on_progress
        self.device, self.path, self.opened = device.id, device.path, device
        reserve_share = context.settings.blocks.reserve_percent / 100
        self._directory = CopyDirectory(context.files, self.path, context.identity.cluster_id, device.id, reserve_share)
        self.scope: Scope | None = None
        self.disks: frozenset[str] = frozenset()
        """The disks under the device. They are known once `is_loaded` has been true."""
        self.held = Holding()
        """What the device has of the node's key."""
        self._has_wrong_shares = False
        self.is_active = False
        """Whether the device has a copy, or is getting one."""
        self.has_copy = False
        self.logged_at = self.committed_at = -math.inf
        """How recent the copy is, as monotonic times.

        The copy has all log entries up to `logged_at`. A restore would recover the state as of `committed_at`.
        """
        self.wants_cut = False
        """Whether the worker should update this copy before its next tick. Set after a load or a snapshot."""
        self.is_late = False
        """Whether changes are acknowledged without this copy, until its journal has caught up."""
        self._is_round_due = False
        self._round_began = math.inf
        self._rounds: asyncio.Task[None] | None = None
        self._calls = DiskCalls()
        self._writer: CopyWriter | None = None
        self._update, self._snapshot = _Activity(RETRY_SECONDS_MAX), _Activity(SNAPSHOT_RETRY_SECONDS_MAX)
        self._sharing = _Activity(RETRY_SECONDS_MAX)

    @property
    def share_error(self) -> DwError | None:
        return self._sharing.error

    @property
    def is_loaded(self) -> bool:
        return self._writer is not None

    @property
    def error(self) -> DwError | None:
        return self._update.error or self._snapshot.error

    @property
    def is_loading(self) -> bool:
        """Whether the first attempt to read the device's manifest is running."""
        return self.scope is None and self.error is None and self._update.is_running()

    @property
    def is_being_updated(self) -> bool:
        return self.is_active and self._update.error is None

    @property
    def is_out_of_space(self) -> bool:
        """Whether the copy is stuck because its log entries or a required snapshot do not fit."""
        return isinstance(self.error, NoSpace) and (not self.is_being_updated or self.logged_at > self.committed_at)

    @property
    def has_journal(self) -> bool:
        return self._writer is not None and self._writer.journal is not None

    @property
    def is_hung(self) -> bool:
        """Whether a write to the journal has been running for so long that another device should take over."""
        return self._context.clock.monotonic() - self._round_began > LOSS_SECONDS_MAX

    def has_entry(self, group: GroupId, replica: ReplicaId, index: int) -> bool:
        """Returns whether a restore from this device would have the log entry."""
        journal = self._writer.journal if self._writer else None
        return journal is not None and journal.positions.get((group, replica), 0) >= index

    def start_round(self) -> None:
        """Starts to append the newest entries to the journal, if there is one."""
        self._is_round_due = True
        if self._writer and self.has_journal and (self._rounds is None or self._rounds.done()):
            self._rounds = self._spawn(self._update, self._append_rounds(self._writer))

    def load(self) -> None:
        """Starts to read the device's manifest, unless the manifest is already loaded."""
        if self._writer is None and self._is_idle():
            self._start(self._update, self._load())

    def start_catch_up(self, cut: Cut, sizes: Mapping[GroupId, int]) -> None:
        """Starts the next write or snapshot that brings the copy up to `cut`, the metadata's state at one instant."""
        writer = self._writer
        if writer is None or not self._update.is_ready(cut.monotonic):
            return
        if writer.has_reached(cut):
            self.logged_at = self.committed_at = cut.monotonic
            if self.is_late:
                self.start_round()
            self._start_snapshot(writer, cut, sizes)
        else:
            self._start(self._update, self._advance(writer, cut, sizes))

    def start_holding(self, holding: Holding) -> None:
        """Starts to store or erase shares of the node's key, unless the device has exactly these."""
        if holding == self.held and not self._has_wrong_shares:
            self._sharing.reset()
        elif self.is_loaded and self._sharing.is_ready(self._context.clock.monotonic()):
            self._start(self._sharing, self._store_shares(holding))

    def discard(self) -> None:
        """Starts to remove the copy. Call it until the target is no longer active."""
        self.is_late = True
        self._cancel_snapshot()
        if self._writer is not None and self._is_idle():
            self._start(self._update, self._clear())

    def detach(self) -> None:
        """Stops all work on a device that is no longer open."""
        self._writer, self.is_late = None, True
        self._cancel_snapshot()
        for task in (self._update.task, self._rounds):
            if task is not None and task is not asyncio.current_task():
                task.cancel()

    def _is_idle(self) -> bool:
        is_ready = self._update.is_ready(self._context.clock.monotonic())
        is_writing = self._snapshot.is_running() or self._sharing.is_running()
        is_writing |= self._rounds is not None and not self._rounds.done()
        return is_ready and not is_writing and self._calls.is_idle()

    def _cancel_snapshot(self) -> None:
        if self._snapshot.task is not None and not self._snapshot.task.cancelling():
            self._snapshot.task.cancel()

    def _start(self, activity: _Activity, work: Coroutine[Any, Any, None]) -> None:
        activity.task = self._spawn(activity, work)

    def _spawn(self, activity: _Activity, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        async def run() -> None:
            try:
                await work
            except DwError as error:
                if activity.error is None:
                    _log.warning(
                        "cannot copy the metadata to a device",
                        path=str(self.path),
                        error=error.message,
                        hint="check the device",
                    )
                activity.error = error
                activity.back_off(self._context.clock.monotonic())
                if activity is self._update:
                    self.detach()

        task = self._tasks.spawn(run(), name=str(self.path))
        task.add_done_callback(lambda _: work.close())  # it may be cancelled before it begins
        task.add_done_callback(lambda _: self._on_progress())
        return task

    async def _append_rounds(self, writer: CopyWriter) -> None:
        while self._is_round_due:
            self._is_round_due, self._round_began = False, self._context.clock.monotonic()
            try:
                if not await writer.append_round():
                    self.wants_cut |= not self.is_late
                elif not self.is_hung:
                    self.is_late = False
            finally:
                self._round_began = math.inf
            if self._is_round_due:
                self._on_progress()

    async def _load(self) -> None:
        scope = await self._calls.run(self._find_scope)
        try:
            self.disks = await self._calls.run(partial(find_disks, self.path))
            reply = await self._send(Action.LOAD)
            if (stored := reply.manifest) is not None:
                await self._require_copy_not_ahead(stored)
        finally:  # a device becomes a candidate only when it is known whether it has a copy
            self.scope = scope
        self._adopt_shares(reply.shares)
        self._writer = CopyWriter(self._context, self._source, self._send, stored)
        self.has_copy = self._writer.stored is not None and not self._writer.stored.superseded
        self.is_active |= self.has_copy
        self.wants_cut = True
        if not self.is_active:
            self._update.reset()

    def _adopt_shares(self, stored: KeyShares | None) -> None:
        """Notes what the device has of the key. Shares that are damaged or from another node count as none."""
        holding = stored.holding if stored else Holding()
        self._has_wrong_shares = stored not in {None, split_key(self._context.identity.sealing, self.device, holding)}
        self.held = Holding() if self._has_wrong_shares else holding

    async def _store_shares(self, holding: Holding) -> None:
        await self._send(split_key(self._context.identity.sealing, self.device, holding))
        self.held, self._has_wrong_shares = holding, False
        self._sharing.reset()

    async def _require_copy_not_ahead(self, stored: Manifest) -> None:
        """Stops the node if the copy on a disk that was absent at startup has changes that data_dir lacks."""
        context = self._context
        check = partial(is_from_downtime, stored, context.files, context.paths)
        if stored.node == context.identity.node_id and await self._calls.run(check):
            error = build_outdated_error(context.paths, self.path)
            context.on_fatal(error)
            raise error

    async def _advance(self, writer: CopyWriter, cut: Cut, sizes: Mapping[GroupId, int]) -> None:
        if await writer.advance(cut):
            self.committed_at = cut.monotonic
            self.is_active = self.has_copy = not cut.superseded
            self.start_round()
        elif self.logged_at == self.committed_at:  # a snapshot has just become necessary
            self._snapshot.end_pause()
        self.logged_at = cut.monotonic
        self._update.reset()
        self._start_snapshot(writer, cut, sizes)

    def _start_snapshot(self, writer: CopyWriter, cut: Cut, sizes: Mapping[GroupId, int]) -> None:
        if self._snapshot.is_ready(cut.monotonic):
            if (group := writer.choose_snapshot(cut, sizes)) is None:
                self._snapshot.reset()
            else:
                self._start(self._snapshot, self._take_snapshot(writer, group))

    async def _take_snapshot(self, writer: CopyWriter, group: GroupId) -> None:
        try:
            await writer.take_snapshot(group)
        except Busy, NotFound, Unavailable:  # the group is busy or gone, which is not the device's fault
            self._snapshot.back_off(self._context.clock.monotonic())
        else:
            self._snapshot.reset()
            self.wants_cut = True

    async def _clear(self) -> None:
        self._writer, self.committed_at = None, -math.inf
        await self._send(Action.CLEAR)
        self.is_active = self.has_copy = False
        self._update.reset()
        self._snapshot = _Activity(SNAPSHOT_RETRY_SECONDS_MAX)

    def _find_scope(self) -> Scope:
        context, file_system = self._context, self.path.stat().st_dev
        is_forced = context.settings.blocks.metadata_copy is MetadataCopyMode.ALWAYS
        if is_forced or file_system != context.paths.data_marker.stat().st_dev:
            return Scope.EVERYTHING
        return Scope.NOTHING if file_system == context.paths.identity.stat().st_dev else Scope.IDENTITY

    async def _send(self, request: Request) -> Reply:
        """Sends a request to the copy's directory, through the child process that serves the device if there is one.

        The child process is preferred, because a thread that is stuck on a hung disk keeps the daemon from exiting.
        """
        if not isinstance(self.opened, DeviceProcess):
            return await self._directory.handle(request)
        if isinstance(request, Append):
            return await self.opened.call(DeviceServer.append_metadata, request)
        return await self.opened.call(DeviceServer.copy_metadata, request)


def find_disks(directory: Path) -> frozenset[str]:
    """Returns the disks under a directory, with blocking I/O. Raises OSError."""
    return list_disks(find_disk_sets(directory, find_file_system_id(directory), machine=""))

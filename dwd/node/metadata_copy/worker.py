"""Backs up metadata that no other node has to this node's data devices.

The worker chooses the devices that keep a copy, and updates each copy every second. It also gives the devices their
shares of the key. Raft log compaction and fragment deletion call into this module, and wait until the copies have
caught up. So does every proposal on the only node of a cluster (`journal`).
"""

import asyncio
import math
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager, closing, suppress
from dataclasses import replace
from functools import lru_cache, partial
from pathlib import Path

import structlog

from dwd.base.errors import Busy, DwError
from dwd.base.ids import CONTROL_GROUP, DeviceId, GroupId, LogIndex
from dwd.blocks.devices import device_facts
from dwd.blocks.devices.fragments import FragmentRouter
from dwd.blocks.placement.core.layout import decode_layout
from dwd.blocks.placement.layouts import list_profiles_in_use
from dwd.meta.copy_status import LAG, LOSS_SECONDS_MAX, CopyStatus
from dwd.meta.core.control.nodes import FINAL_STATES
from dwd.meta.core.control.queries import Topology
from dwd.meta.core.control.rows import DeviceState
from dwd.meta.view import ControlView
from dwd.node.blocks.device_inspection import find_place
from dwd.node.blocks.devices import OwnDevice
from dwd.node.context import NodeContext
from dwd.node.metadata import Metadata
from dwd.node.metadata_copy.disk_calls import DiskCalls
from dwd.node.metadata_copy.key_plan import Holder, plan_holdings
from dwd.node.metadata_copy.key_shares import Holding
from dwd.node.metadata_copy.node_files import NodeFiles, Places, read_node_files
from dwd.node.metadata_copy.source import CopySource, Cut
from dwd.node.metadata_copy.target import CopyTarget, Scope, find_disks
from dwd.node.storage import Storage
from dwd.raft.host.host import Host
from dwd.raft.log.store import RaftLog
from dwd.runtime.config.sections import MetadataCopyMode
from dwd.runtime.tasks import Tasks
from dwd.runtime.worker import UNTIL_CHANGE, Progress

COPIES_MIN = 2
TICK_SECONDS = 1.0
UNNEEDED_TICK_SECONDS = 3.0
FILES_SECONDS = 3.0
SIZES_SECONDS = 30.0
LATE_DEVICES_SECONDS = 30.0
"""How long after startup to delay creating a second copy. A device that is still opening may already have one."""
STOP_SECONDS = 2.0
HOLD_SECONDS = LOSS_SECONDS_MAX
"""How long a change waits for a copy. Later changes do not wait for that copy until it has caught up."""
DELETES_HELD_SECONDS_MAX = 3600.0
_LEAVING = frozenset({DeviceState.DRAINING, DeviceState.RETIRED, DeviceState.LOST})
_decode_layout = lru_cache(maxsize=1)(decode_layout)
_log = structlog.get_logger("dwd.node")

OpenDevices = Callable[[], Sequence[OwnDevice]]


class MetadataCopy:
    """The worker that copies unreplicated metadata to the node's data devices."""

    name = "metadata.copy"

    def __init__(
        self, context: NodeContext, source: CopySource, view: ControlView, devices: OpenDevices, tasks: Tasks
    ) -> None:
        self._context, self._source, self._view, self._devices, self._tasks = context, source, view, devices, tasks
        self._clock = context.clock
        self.status = CopyStatus(context.clock)
        self.idle_seconds = TICK_SECONDS
        self._known: dict[tuple[DeviceId, Path], CopyTarget] = {}
        self._targets: list[CopyTarget] = []
        """The known targets whose devices are open and writable."""
        self._keepers: list[CopyTarget] | None = None
        """The targets that should have a copy, or None until they have been chosen."""
        self._node_files: NodeFiles | None = None
        self._places = Places(identity=find_place(context.paths.identity), data=find_place(context.paths.data))
        self._key_disks = find_disks(context.paths.identity)
        self._data_disks = find_disks(context.paths.data)
        self._sizes: dict[GroupId, int] = {}
        self._files_read_at = self._sizes_read_at = -math.inf
        self._files_index = 0
        self._local_calls = DiskCalls()
        self._waiters: dict[asyncio.Event, Callable[[], bool]] = {}
        self._wanted_at = -math.inf
        self._is_closed = False

    @classmethod
    @asynccontextmanager
    async def open(
        cls, context: NodeContext, host: Host, log: RaftLog, view: ControlView, devices: OpenDevices
    ) -> AsyncIterator[MetadataCopy]:
        """Opens the worker. It copies the last changes on exit, so the context must be exited before the host stops."""
        root, cluster = context.paths.groups, context.identity.cluster_id
        source = CopySource(host=host, log=log, files=context.files, root=root, vfs=context.vfs, cluster=cluster)
        with closing(source):
            async with Tasks(cls.name, lambda _name, error: context.on_fatal(error)) as tasks:
                worker = cls(context, source, view, devices, tasks)
                log.before_compact, host.before_acknowledge = worker.flush, worker._wait_until_copied
                unwatch = LAG.watch(lambda: [(worker.status.lag_seconds, {})])
                try:
                    yield worker
                finally:
                    unwatch()
                    await worker.flush(STOP_SECONDS)
                    worker._is_closed, log.on_write, host.before_acknowledge = True, None, None

    @property
    def quiet_seconds(self) -> float:
        """How long the worker may sleep while nothing changes. It is 0 while a copy needs regular updates."""
        is_unneeded = all(target.scope is not None and not target.is_active for target in self._known.values())
        return UNTIL_CHANGE if is_unneeded and self.idle_seconds == UNNEEDED_TICK_SECONDS else 0.0

    async def work(self) -> Progress:
        """Starts the writes that bring the metadata copies up to date."""
        self._run_copy_step()
        return Progress.IDLE

    async def flush(self, seconds: float = LOSS_SECONDS_MAX) -> None:
        """Waits up to `seconds` until every healthy copy has the applied entries. Call it before compacting the log."""
        now = self._clock.monotonic()
        await self._wait(lambda: all(target.logged_at >= now for target in self._list_working_targets()), now, seconds)

    async def wait_until_deletable(self, age_seconds: float) -> None:
        """Waits until fragments that became unreferenced `age_seconds` ago are safe to delete.

        They are safe once a restore from the copy would not need them. Raises Busy if the copy lags too far.

        Deletes go ahead if the copy lacks space or has long been failing, because otherwise the disks would fill.
        """
        since = self._clock.monotonic() - age_seconds

        def is_allowed() -> bool:
            holders = [target for target in self._targets if target.has_copy and target.scope is Scope.EVERYTHING]
            is_stuck = all(target.is_out_of_space for target in holders)
            is_stuck |= self.status.lag_seconds > DELETES_HELD_SECONDS_MAX
            return is_stuck or any(target.committed_at >= since for target in holders)

        if self.status.lag_seconds <= LOSS_SECONDS_MAX:
            await self._wait(is_allowed, since, LOSS_SECONDS_MAX)
        if not is_allowed():
            raise Busy("metadata_copy.late", "the metadata copy still references these fragments", hint="try again")

    async def _wait_until_copied(self, group: GroupId, index: LogIndex) -> None:
        """Waits until every copy has the entry. A copy that fails or takes too long is left to catch up."""
        if not self._known:
            self._run_copy_step()
        if self._source.log.on_write is None or (end := self._source.log.find_end(group)) is None:
            return

        def list_lacking() -> list[CopyTarget]:
            return [target for target in self._list_awaited_targets() if not target.has_entry(group, end[0], index)]

        needs_cut = group not in self._source.copied or not all(target.has_journal for target in list_lacking())
        await self._wait(lambda: not list_lacking(), self._clock.monotonic() if needs_cut else None, HOLD_SECONDS)
        if late := list_lacking():
            for target in late:
                target.is_late = True
                _log.warning(
                    "changes are acknowledged without a late copy of the metadata",
                    path=str(target.path),
                    hint="check the device",
                )
            self._publish_status()

    def _list_awaited_targets(self) -> list[CopyTarget]:
        def may_keep_copy(target: CopyTarget) -> bool:
            if self._keepers is None:
                return target.scope in {None, Scope.EVERYTHING}
            return target in self._keepers or target.is_loading

        return [target for target in self._targets if not target.is_late and may_keep_copy(target)]

    def _start_rounds(self) -> None:
        for target in self._keepers or ():
            target.start_round()

    async def _wait(self, condition: Callable[[], bool], cut_time: float | None, seconds: float) -> None:
        """Waits up to `seconds` for the condition. If it takes a manifest, `cut_time` says how recent that must be."""
        if self._is_closed or condition():
            return
        reached = asyncio.Event()
        self._waiters[reached] = condition
        try:
            if cut_time is not None:
                self._wanted_at = max(self._wanted_at, cut_time)
                self._run_copy_step()
            with suppress(TimeoutError):
                async with asyncio.timeout(seconds):
                    await reached.wait()
        finally:
            del self._waiters[reached]

    def _list_working_targets(self) -> list[CopyTarget]:
        return [target for target in self._targets if target.is_being_updated and target.scope is Scope.EVERYTHING]

    def _handle_task_end(self, key: tuple[DeviceId, Path]) -> None:
        target = self._known[key]
        if target.wants_cut or (self._waiters and target.logged_at < self._wanted_at):
            target.wants_cut = False
            self._run_copy_step()
        else:
            self._publish_status()

    def _run_copy_step(self) -> None:
        if self._is_closed:
            return
        self._update_targets()
        topology = self._view.topology_or_none()
        is_off = self._context.settings.blocks.metadata_copy is MetadataCopyMode.NEVER
        is_alone = topology is not None and len(topology.nodes) == 1
        has_other_disk = any(target.scope in {None, Scope.EVERYTHING} for target in self._targets)
        self._source.log.on_write = self._start_rounds if is_alone and has_other_disk and not is_off else None
        if all(target.scope is Scope.NOTHING and not target.is_active for target in self._known.values()):
            self.idle_seconds = UNNEEDED_TICK_SECONDS
        elif topology is not None and (cut := self._capture_state(topology, is_off=is_off)) is not None:
            self.idle_seconds = UNNEEDED_TICK_SECONDS if cut.superseded else TICK_SECONDS
            self._update_copies(cut, topology)
            self._update_shares(cut, topology)
        self._publish_status()

    def _update_targets(self) -> None:
        before, self._targets = self._targets, []
        for device in self._devices():
            key = device.id, device.path
            if key not in self._known:
                notify = partial(self._handle_task_end, key)
                self._known[key] = CopyTarget(
                    self._context, self._source, self._tasks, device=device, on_progress=notify
                )
            target = self._known[key]
            target.opened = device
            if device.state is device_facts.DeviceState.OPEN:
                self._targets.append(target)
                target.load()
            elif device.state is device_facts.DeviceState.READ_ONLY and target.scope is None:
                target.load()  # it may have a copy that is to be superseded
        for target in set(before).difference(self._targets):
            target.detach()

    def _capture_state(self, topology: Topology, *, is_off: bool) -> Cut | None:
        """Captures every copied group's log position without yielding to the event loop.

        Returns None while the node is still starting.
        """
        host, now = self._source.host, self._clock.monotonic()
        if not host.serves(CONTROL_GROUP):
            return None
        groups = {} if is_off else self._source.find_unreplicated(len(topology.nodes))
        if not groups:
            self.status.complete_at = None
        elif self.status.complete_at is None and any(t.scope is Scope.EVERYTHING for t in self._known.values()):
            self.status.complete_at = now
        control = host.status(CONTROL_GROUP)
        self._refresh_files(control.applied, tuple(groups))
        if self._node_files is None or not self._source.has_replayed(groups):
            return None
        leaving = {row.device for row in topology.devices if row.state in _LEAVING}
        usable = [target for target in self._targets if target.scope is Scope.EVERYTHING]
        return Cut(
            monotonic=now,
            unix_ms=self._clock.unix_ms(),
            control_position=(control.term, control.applied),
            nodes=tuple(row.node for row in topology.nodes),
            devices=tuple(target.device for target in usable if target.device not in leaving),
            superseded=not groups,
            node_files=self._node_files,
            groups=groups,
            reshardings=topology.shard_map.reshardings,
        )

    def _update_copies(self, cut: Cut, topology: Topology) -> None:
        if cut.superseded:  # every device is told, because one with an old copy may not be writable
            self._keepers = []
            if any(target.is_active for target in self._known.values()):
                for target in self._targets:
                    target.start_catch_up(cut, {})
            return
        self._keepers = keepers = self._choose_copy_targets(cut, self._count_wanted_copies(topology))
        has_copy = any(target.has_copy for target in keepers)
        for target in self._targets:
            target.is_late |= target.is_hung  # callers may give up before HOLD_SECONDS
            if target.scope is Scope.IDENTITY:
                target.start_catch_up(replace(cut, groups={}), {})
            elif target in keepers:
                target.is_late |= has_copy and not target.is_active  # its snapshots may take minutes
                target.is_active = True
                target.start_catch_up(cut, self._sizes)
            elif target.is_active:
                target.discard()

    def _update_shares(self, cut: Cut, topology: Topology) -> None:
        """Gives the devices their shares of the key while the node keeps a copy, and erases them afterward."""
        targets = [target for target in self._targets if target.is_loaded]
        rows = [row for row in topology.devices if row.node == self._context.identity.node_id]
        given_up = {row.device for row in rows if row.state in FINAL_STATES}
        holdings = plan_holdings(
            [Holder(device=t.device, disks=t.disks, held=t.held, is_given_up=t.device in given_up) for t in targets],
            absent={row.device for row in rows} - given_up - {target.device for target in targets},
            key_disks=self._key_disks,
            are_all_open=len(targets) == len(self._context.device_paths),
            is_only_node=len(cut.nodes) == 1,
        )
        for target in targets:
            is_needed = not cut.superseded and target.scope is not Scope.NOTHING
            target.start_holding(holdings[target.device] if is_needed else Holding())

    def _count_wanted_copies(self, topology: Topology) -> int:
        """Returns how many copies let the metadata survive as many lost disks as the strongest profile does."""
        layout = _decode_layout(topology.layout.layout) if topology.layout else None
        return max([COPIES_MIN, *(profile.losses_survived for profile in list_profiles_in_use(self._view, layout))])

    def _choose_copy_targets(self, cut: Cut, wanted: int) -> list[CopyTarget]:
        """Returns the devices that should have a copy. No device loses its copy before enough others are up to date."""
        candidates = [target for target in self._targets if target.device in cut.devices and target.error is None]
        healthy = [target for target in candidates if target.is_active and not target.is_hung]
        current = [target for target in healthy if cut.monotonic - target.committed_at <= LOSS_SECONDS_MAX]
        if len(current) >= wanted:
            return current[:wanted]
        keepers = [target for target in self._targets if target.is_active and target.scope is Scope.EVERYTHING]
        if any(target.is_loading for target in self._targets):  # it may have a copy already
            return keepers
        spare = [target for target in candidates if not target.is_active]
        is_opening = sum(target.scope is not None for target in self._targets) < len(self._context.device_paths)
        if is_opening and cut.monotonic - self._context.started < LATE_DEVICES_SECONDS:
            wanted = 1
        while spare and len(healthy) < wanted:
            used = self._data_disks.union(*(chosen.disks for chosen in healthy))
            spare.sort(key=lambda target: not target.disks.isdisjoint(used))
            healthy.append(spare[0])
            keepers.append(spare.pop(0))
        return keepers

    def _refresh_files(self, control_index: int, groups: Sequence[GroupId]) -> None:
        """Starts to reread the node's identity files and other small files, if they may have changed.

        They are read periodically. They are also read when the control Raft group has applied new entries, because such
        entries can change keys and certificates.
        """
        now = self._clock.monotonic()
        is_due = now - self._files_read_at >= (FILES_SECONDS if groups else SIZES_SECONDS)
        if (is_due or (groups and control_index != self._files_index)) and self._local_calls.is_idle():
            self._files_read_at, self._files_index = now, control_index
            _ = self._tasks.spawn(self._read_files(groups), name="files")

    async def _read_files(self, groups: Sequence[GroupId]) -> None:
        run, before = self._local_calls.run, self._node_files
        with suppress(DwError):  # what was read last stays in the copy
            self._node_files = await run(
                partial(read_node_files, self._context.files, self._context.paths, self._places)
            )
        if self._node_files != before:
            self._run_copy_step()
        if self._files_read_at - self._sizes_read_at >= SIZES_SECONDS:
            self._sizes_read_at, self._sizes = self._files_read_at, {}
            with suppress(DwError):
                await run(self._source.release_removed)
                self._sizes = await run(lambda: {group: self._source.measure(group) for group in groups})

    def _publish_status(self) -> None:
        targets = [target for target in self._targets if target.scope is Scope.EVERYTHING]
        if self.status.complete_at is not None:
            self.status.complete_at = max([self.status.complete_at, *(target.committed_at for target in targets)])
        self.status.has_copy = any(target.has_copy for target in targets)
        is_synchronous = self._source.log.on_write is not None
        holders = [t for t in targets if t.has_copy and not (is_synchronous and (t.is_late or not t.has_journal))]
        self.status.committed_at = {target.device: target.committed_at for target in holders}
        errors = [(target, target.error) for target in targets] + [(t, t.share_error) for t in self._targets]
        self.status.errors = tuple(
            dict.fromkeys(f"{target.path}: {error.message}" for target, error in errors if error)
        )
        self.status.key_partners = {target.device: target.held.partners for target in self._targets}
        self.status.whole_keys = tuple(target.device for target in self._targets if target.held.is_whole)
        for reached, condition in self._waiters.items():
            if condition():
                reached.set()


@asynccontextmanager
async def open_copy(
    context: NodeContext, storage: Storage, metadata: Metadata, router: FragmentRouter
) -> AsyncIterator[MetadataCopy]:
    """Opens a daemon's metadata copy worker, and makes fragment deletions wait until the copy has caught up."""
    view, devices = metadata.client.view, storage.devices.list_open_devices
    async with MetadataCopy.open(context, metadata.host, storage.log, view, devices) as worker:
        router.before_delete = worker.wait_until_deletable
        yield worker

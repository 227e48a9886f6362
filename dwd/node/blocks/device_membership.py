"""Decides which of this node's disks rejoin the cluster, and which missing devices are replaced.

Invariant: a missing device is replaced only in two cases. Either an operator has retired it, or all its data can be
rebuilt from devices that have just responded. It is not enough that the control Raft group lists those devices as
healthy. Their nodes may also have started without their disks, and not reported that yet.
"""

import asyncio
import math
from collections.abc import Awaitable, Callable, Set
from dataclasses import replace

from dwd.base.clock import Clock
from dwd.base.errors import Conflict, DwError
from dwd.base.ids import DeviceId, NodeId, hex_id, stamp_ms
from dwd.meta.client import MetaClient
from dwd.meta.core.control.commands import ReturnDevice
from dwd.meta.core.control.lookup import node_name
from dwd.meta.core.control.nodes import FINAL_STATES
from dwd.meta.core.control.queries import Topology
from dwd.meta.core.control.rows import DeviceRow, DeviceState, Liveness, NodeStanding
from dwd.node.blocks.device_monitor import DeviceMonitor
from dwd.node.blocks.device_opener import REMOVE_COPY
from dwd.node.blocks.devices import Content, DeviceDir, OwnDevice
from dwd.runtime.worker import UNTIL_CHANGE, Progress

CALL_SECONDS = 5.0
START_SECONDS = 15.0
"""The longest time that startup waits for the decision whether to format empty device directories."""
COPY_AFTER_SECONDS = 60.0
"""How long the same device id must be in service here and on another node before the local disk counts as a clone."""
RETIRED_CHECK_SECONDS = 60.0
"""How often a disk that was retired in its absence is checked for being needed, if the topology stays the same."""
COPY_WAITS_MS = 600_000
"""How long the original device must have been failed before its clone may replace it.

An original whose node is merely down is not replaced.
"""


class DeviceMembership:
    """The worker that readmits disks that return, and allows empty replacement disks to be formatted.

    The callback `can_rebuild` returns whether the given devices' data can be rebuilt from other devices.
    `can_do_without` returns whether every block is readable without a retired device.
    """

    name = "node.disks"
    idle_seconds = 2.0

    def __init__(
        self,
        *,
        node: NodeId,
        meta: MetaClient,
        monitor: DeviceMonitor,
        can_rebuild: Callable[[Set[DeviceId]], Awaitable[bool]],
        clock: Clock,
        can_do_without: Callable[[DeviceId], Awaitable[bool]] | None = None,
    ) -> None:
        self._can_do_without = can_do_without or (lambda device: can_rebuild({device}))
        self._retired_away: dict[DeviceDir, tuple[Topology | None, float]] = {}
        """The disks that were retired in their absence, each with the topology and the time of its last check."""
        self._node, self._meta, self._clock = node, meta, clock
        self._monitor, self._opener, self._can_rebuild = monitor, monitor.opener, can_rebuild
        self._started_ms = clock.unix_ms()
        self._has_decided = not any(slot.is_empty for slot in self._opener.slots)
        self._decide_by = -math.inf if self._has_decided else clock.monotonic() + START_SECONDS
        self._seen: dict[DeviceDir, tuple[OwnDevice, float]] = {}
        """The device that is open in each directory, and since when."""

    def explain_not_ready(self) -> str:
        """Returns why the node is not ready while a replacement disk is joining, or an empty string.

        Delaying readiness keeps scripts from checking on repair before the new disk has joined.
        """
        if self._clock.monotonic() >= self._decide_by:
            return ""
        topology = self._meta.view.topology_or_none()
        opened = [slot.device.id for slot in self._opener.slots if slot.device is not None]
        if not self._has_decided or topology is None or not all(map(topology.device, opened)):
            return "this node is checking its device directories"
        self._decide_by = -math.inf
        return ""

    @property
    def quiet_seconds(self) -> float:
        if any(entry.displaced for entry in self._opener.known.entries.values()):
            return 0.0
        return RETIRED_CHECK_SECONDS if self._retired_away else UNTIL_CHANGE

    async def work(self) -> Progress:
        """Checks every device directory. If any checks fail, raises the first error after all have run."""
        allowed, errors = list[DeviceDir](), list[DwError]()
        for slot in list(self._opener.slots):
            try:
                if slot.device is not None and slot.device.serves:
                    await self._readmit_device(slot, slot.device)
                elif self._is_gone_for_good(slot):
                    self._opener.remove_directory(slot)
                elif slot.is_empty and await self._may_format(slot):
                    allowed.append(slot)
                await self._queue_displaced_as_lost(slot)
            except DwError as error:
                errors.append(error)
        if formats := [self._monitor.check_soon(slot, may_format=True) for slot in allowed]:
            _ = await asyncio.wait(formats, timeout=START_SECONDS)
        if errors:
            raise errors[0]
        self._has_decided |= not any(slot.is_empty for slot in allowed)
        return Progress.IDLE

    async def _readmit_device(self, slot: DeviceDir, device: OwnDevice) -> None:
        """Asks the cluster to readmit an open device that is listed as lost, retired or on another node.

        If the device may not return, this stores the reason in `slot.rejected` instead.
        """
        row = self._meta.view.topology().device(device.id)
        is_new = slot not in self._seen or self._seen[slot][0] is not device
        is_retired = row is not None and row.state is DeviceState.RETIRED
        if not is_retired or self._is_excluded(slot):
            self._retired_away.pop(slot, None)
        elif is_new:
            self._retired_away[slot] = (None, -math.inf)
        if await self._is_needed_again(slot, device.id):
            await self._propose_readmission(slot, device.id, even_retired=True)
            return
        is_given_up = is_retired and slot not in self._retired_away
        if is_given_up:
            self._set_excluded(slot, excluded=True)
        if is_new:
            self._seen[slot] = (device, self._clock.monotonic())
        if row is None or (row.node == self._node and row.state is not DeviceState.LOST):
            slot.rejected = ""
            self._set_excluded(slot, excluded=is_given_up)
        elif reason := self._explain_readmission_refusal(slot, row):
            slot.rejected = f"device {hex_id(device.id)} {reason}"
        else:
            await self._propose_readmission(slot, device.id, even_retired=False)

    async def _is_needed_again(self, slot: DeviceDir, device: DeviceId) -> bool:
        """Returns whether a disk that was retired in its absence may have the last fragments of some blocks.

        Such a disk is readmitted and drained. Another device may fail at any time, so the check is repeated.
        """
        if slot not in self._retired_away:
            return False
        topology, now = self._meta.view.topology(), self._clock.monotonic()
        checked, checked_at = self._retired_away[slot]
        if checked is topology and now < checked_at + RETIRED_CHECK_SECONDS:
            return False
        if not await self._can_do_without(device):
            return True
        self._retired_away[slot] = (topology, now)
        return False

    def _is_gone_for_good(self, slot: DeviceDir) -> bool:
        """Returns whether dwctl added the directory, its device is retired, and its disk has been removed."""
        row = None if slot.id is None else self._meta.view.topology().device(slot.id)
        is_retired = row is not None and row.state is DeviceState.RETIRED
        is_removed = slot.device is None and slot.content in {Content.MISSING, Content.MOUNT_POINT}
        return is_retired and is_removed and slot.path in self._opener.added

    def _is_excluded(self, slot: DeviceDir) -> bool:
        return self._opener.known.entries[slot.path].excluded

    def _set_excluded(self, slot: DeviceDir, *, excluded: bool) -> None:
        known = self._opener.known
        known.update(slot.path, replace(known.entries[slot.path], excluded=excluded))

    def _explain_readmission_refusal(self, slot: DeviceDir, row: DeviceRow) -> str:
        topology = self._meta.view.topology()
        here, owner = topology.node(self._node), topology.node(row.node)
        if row.state is DeviceState.RETIRED:
            return "is retired; empty the directory and restart the node to reuse the disk"
        if here is None or here.standing is not NodeStanding.ACTIVE:
            return "cannot return to a node that is leaving; see `dwctl node undrain`"
        if owner is None or row.state is DeviceState.LOST:
            return ""
        is_copy = f"belongs to {node_name(topology, row.node)}, so one of the two is a clone; {REMOVE_COPY}"
        if owner.liveness is Liveness.UP and row.state is not DeviceState.FAILED:
            if self._clock.monotonic() - self._seen[slot][1] >= COPY_AFTER_SECONDS:
                self._set_excluded(slot, excluded=True)
            return is_copy
        failed_ms = self._clock.unix_ms() - stamp_ms(row.state_since) if row.state is DeviceState.FAILED else 0
        return is_copy if self._is_excluded(slot) and failed_ms < COPY_WAITS_MS else ""

    async def _propose_readmission(self, slot: DeviceDir, device: DeviceId, *, even_retired: bool) -> None:
        command = ReturnDevice(device=device, node=self._node, even_retired=even_retired)
        try:
            await self._meta.control(command, deadline=self._clock.monotonic() + CALL_SECONDS)
        except Conflict as error:
            slot.rejected = f"device {hex_id(device)} cannot return yet: {error.hint or error.message}"
        else:
            slot.rejected = ""

    async def _may_format(self, slot: DeviceDir) -> bool:
        topology = self._meta.view.topology()
        row = None if slot.id is None else topology.device(slot.id)
        if row is not None and row.state is DeviceState.RETIRED:
            # Using what seems to be a bare mount point also takes a restart, which gives time to mount the new disk.
            return slot.content is not Content.MOUNT_POINT or stamp_ms(row.state_since) < self._started_ms
        if slot.content is not Content.EMPTY:
            return False
        if row is not None and row.node == self._node:
            return await self._can_rebuild({row.device})
        # It is not known which disk belongs here, so it could be any of those that are absent.
        await self._meta.refresh_view(deadline=self._clock.monotonic() + CALL_SECONDS)
        rows = self._meta.view.topology().devices
        expected = {row.device for row in rows if row.node == self._node and row.state is not DeviceState.RETIRED}
        absent = expected - {other.id for other in self._opener.slots if other.content is Content.DEVICE}
        return not absent or await self._can_rebuild(absent)

    async def _queue_displaced_as_lost(self, slot: DeviceDir) -> None:
        """Queues devices that this directory held earlier to be reported to the cluster as lost.

        A device is queued only if another device now occupies the directory and the old device's data can be rebuilt.
        """
        entries = self._opener.known.entries
        for device in entries[slot.path].displaced if slot.path in entries else ():
            row = self._meta.view.topology().device(device)
            if row is None or row.node != self._node or row.state in FINAL_STATES:
                self._opener.forget_displaced(device)
            elif slot.device is not None and device not in slot.given_up and await self._can_rebuild({device}):
                was_found_meanwhile = device not in entries[slot.path].displaced
                if not was_found_meanwhile:
                    slot.given_up += (device,)

"""Workers that create a new layout when the set of devices changes, and retire old layouts.

A layout maps blocks to devices. Devices that are merely down stay in it, and their writes go to other devices
meanwhile. Several changes within a short time result in one new layout. If `layout.automatic` is off, the new layout is
only staged, and an operator must apply it.

Each block's metadata names the layout under which it was written. A layout is retired in these steps, so that no block
ever names an unknown layout:

1. The next layout has been active for a while, so writes that used the old layout have finished or failed.
2. Every shard is fenced: it rejects new references to the old layout and to all older ones.
3. Every shard then confirms that no block references the layout, including blocks that await garbage collection.
4. The control Raft group marks the layout retired.

A fence leaves existing references alone. A block that cannot be repaired therefore keeps only its own layout, and later
layouts retire around it. Devices reject writes below the oldest layout in use
(`dwd.blocks.devices.fence`). A late write for a layout in a gap is refused by its shard, and leaves only orphans.
"""

import asyncio
from collections.abc import Sequence
from itertools import pairwise, takewhile

import structlog

from dwd.base.clock import Clock
from dwd.base.errors import Busy, Conflict
from dwd.base.ids import CONTROL_GROUP, DeviceId, GroupId, LayoutEpoch, stamp_ms
from dwd.blocks.devices.ports import DeviceService
from dwd.blocks.placement.core.layout import Layout, LayoutDevice, decode_layout, encode_layout
from dwd.blocks.placement.core.placement import plan_layout
from dwd.blocks.placement.layouts import widths_in_use
from dwd.blocks.placement.settings import AUTOMATIC_LAYOUT
from dwd.blocks.placement.topology import Topology, layout_devices
from dwd.meta.client import MetaClient
from dwd.meta.core.control.commands import ApplyLayout, DropStagedLayout, RetireLayouts, StageLayout
from dwd.meta.core.shard.commands import FenceLayouts
from dwd.meta.core.shard.queries import GetCounts
from dwd.runtime.isolated_steps import IsolatedSteps
from dwd.runtime.worker import UNTIL_CHANGE, Progress

IDLE_SECONDS = 2.0
PROPOSE_SECONDS = 5.0
SETTLE_TIMES_MAX = 10
"""The longest delay of a new layout while the devices keep changing, as a multiple of `settle_seconds`.

Normally, a new layout is created once the set of devices has been unchanged for `settle_seconds`.
"""
ASK_SECONDS = 5.0

_log = structlog.get_logger("dwd.blocks")
_Members = tuple[LayoutDevice, ...]


class LayoutWorker:
    """The worker that creates a new layout whenever the devices that accept data differ from those in the layout."""

    name = "blocks.layout"

    def __init__(
        self, *, meta: MetaClient, topology: Topology, clock: Clock, settle_seconds: float, own_devices: int
    ) -> None:
        """Creates the worker. The first layout waits up to `settle_seconds` for this node's `own_devices`.

        They are announced one by one, and a layout with only the first would give the first objects a single copy.
        """
        self._own_devices = own_devices
        self._meta = meta
        self._topology = topology
        self._clock = clock
        self._settle_seconds = settle_seconds
        self._seen: tuple[_Members, float, float] | None = None
        """The devices that await a layout, the time of their last change, and the time of the first change."""

    @property
    def idle_seconds(self) -> float:
        """The polling interval, which is shorter while a change of devices awaits its new layout."""
        return IDLE_SECONDS if self._seen is None else min(IDLE_SECONDS, max(0.1, self._settle_seconds / 2))

    @property
    def quiet_seconds(self) -> float:
        return 0.0 if self._seen else UNTIL_CHANGE

    async def work(self) -> Progress:
        """Applies or stages a new layout once a change of devices has settled. Runs only on the control leader."""
        if not self._meta.leads(CONTROL_GROUP):
            self._seen = None
            return Progress.IDLE
        topology = self._meta.view.topology()
        previous = decode_layout(topology.layout.layout) if topology.layout is not None else None
        wanted = tuple(sorted(layout_devices(list(self._topology.devices().values())), key=lambda d: d.device))
        staged = topology.staged_layout
        stale = staged is not None and previous is not None and staged.epoch <= previous.epoch
        if not wanted or (previous is not None and previous.devices == wanted):
            self._seen = None
            return await self._drop_staged_layout() if stale else Progress.IDLE
        must_settle = previous is not None or len(wanted) < self._own_devices
        if must_settle and not self._are_devices_stable(wanted):
            return Progress.IDLE
        if not AUTOMATIC_LAYOUT.effective_value(topology) and previous is not None:
            return Progress.IDLE if staged is not None and not stale else await self._stage(wanted, previous)
        return await self._apply(wanted, previous)

    def _are_devices_stable(self, wanted: _Members) -> bool:
        now = self._clock.monotonic()
        if self._seen is None:
            self._seen = (wanted, now, now)
        elif self._seen[0] != wanted:
            self._seen = (wanted, now, self._seen[2])
        _, quiet_since, since = self._seen
        return now - quiet_since >= self._settle_seconds or now - since >= self._settle_seconds * SETTLE_TIMES_MAX

    async def _plan(self, wanted: _Members, previous: Layout | None) -> Layout:
        epoch = LayoutEpoch(1 if previous is None else previous.epoch + 1)
        widths = widths_in_use(self._meta.view, previous, wanted)
        return await asyncio.to_thread(plan_layout, wanted, epoch=epoch, previous=previous, held_for=widths)

    async def _apply(self, wanted: _Members, previous: Layout | None) -> Progress:
        layout = await self._plan(wanted, previous)
        try:
            await self._meta.control(
                ApplyLayout(epoch=layout.epoch, layout=encode_layout(layout)), deadline=self._make_deadline()
            )
        except Conflict:
            return Progress.THROTTLED
        self._seen = None
        return Progress.BUSY

    async def _stage(self, wanted: _Members, previous: Layout) -> Progress:
        layout = await self._plan(wanted, previous)
        try:
            await self._meta.control(
                StageLayout(epoch=layout.epoch, layout=encode_layout(layout)), deadline=self._make_deadline()
            )
        except Conflict:
            return Progress.THROTTLED
        _log.info("layout staged: members changed, and an operator must apply it", epoch=layout.epoch)
        return Progress.BUSY

    async def _drop_staged_layout(self) -> Progress:
        await self._meta.control(DropStagedLayout(), deadline=self._make_deadline())
        return Progress.BUSY

    def _make_deadline(self) -> float:
        return self._clock.monotonic() + PROPOSE_SECONDS


class RetireWorker:
    """The worker that retires the layouts that no block uses any more."""

    name = "blocks.retire"
    idle_seconds = 5.0

    def __init__(self, *, meta: MetaClient, clock: Clock, after_seconds: float) -> None:
        """Creates the worker. A layout may retire once the next layout has been active for `after_seconds`."""
        self._meta = meta
        self._clock = clock
        self._after_ms = int(after_seconds * 1000)

    @property
    def quiet_seconds(self) -> float:
        return (
            0.0
            if self._meta.leads(CONTROL_GROUP)
            and sum(not row.retired for row in self._meta.view.topology().layouts) > 1
            else UNTIL_CHANGE
        )

    async def work(self) -> Progress:
        """Retires the old layouts that no shard uses, after fencing them in every shard."""
        if not self._meta.leads(CONTROL_GROUP):
            return Progress.IDLE
        shards, old = self._meta.shards(), self._list_old_epochs()
        unused = await self._select_unused(old, shards)
        if not unused:
            return Progress.IDLE
        fence = LayoutEpoch(unused[-1] + 1)
        for group in shards:
            await self._meta.shard(group, FenceLayouts(below=fence), deadline=self._make_deadline())
        unused = await self._select_unused(unused, shards)
        if not unused or self._meta.shards() != shards:
            return Progress.IDLE  # a write came before the fence, or a new shard may lack the fence
        keep = tuple(epoch for epoch in old if epoch < unused[-1] and epoch not in unused)
        command = RetireLayouts(below=LayoutEpoch(unused[-1] + 1), keep=keep)
        try:
            await self._meta.control(command, deadline=self._make_deadline())
        except Busy:
            return Progress.THROTTLED
        _log.info("layouts retired", below=command.below, kept=keep)
        return Progress.BUSY

    def _list_old_epochs(self) -> list[LayoutEpoch]:
        """Returns the epochs (version numbers) of the layouts that are old enough to retire, oldest first."""
        rows = [row for row in self._meta.view.topology().layouts if not row.retired]
        applied_ms_max = self._clock.unix_ms() - self._after_ms
        pairs = takewhile(lambda pair: stamp_ms(pair[1].applied) <= applied_ms_max, pairwise(rows))
        return [row.epoch for row, _ in pairs]

    async def _select_unused(self, epochs: list[LayoutEpoch], shards: Sequence[GroupId]) -> list[LayoutEpoch]:
        """Returns those of `epochs` that no shard uses.

        The reads are linearizable. Raises Unavailable.
        """
        for group in shards:
            if not epochs:
                break  # nothing can retire, so the other shards need not be woken
            counts = await self._meta.read_group(group, GetCounts(), deadline=self._make_deadline())
            used = {use.epoch for use in counts.epochs if use.blocks}
            epochs = [epoch for epoch in epochs if epoch not in used]
        return epochs

    def _make_deadline(self) -> float:
        return self._clock.monotonic() + ASK_SECONDS


class FenceWorker:
    """The worker on every node that makes the local devices reject writes that use a retired layout."""

    name = "blocks.fence"
    idle_seconds = 10.0
    quiet_seconds = UNTIL_CHANGE

    def __init__(self, *, local: DeviceService, meta: MetaClient) -> None:
        self._local = local
        self._steps = IsolatedSteps[DeviceId]()
        self._meta = meta

    async def work(self) -> Progress:
        """Makes this node's writable devices reject writes below the oldest layout in use."""
        in_use = [row.epoch for row in self._meta.view.topology().layouts if not row.retired]
        devices = self._local.writable() if in_use else ()
        return await self._steps.run(devices, lambda device: self._local.raise_fence(device, in_use[0]))

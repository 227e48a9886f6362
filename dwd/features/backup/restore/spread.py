"""Spreads a step of a restore over the nodes.

The node that runs the job (the runner) cuts the names into slices of a few seconds of work, in the order of the
restore. Each node takes one slice at a time. Only the runner stores progress, so a lost node costs its current batch.
Whatever another node fails to do returns to the queue, so only the runner's own errors fail the step.

A runner that has no other node to work with cuts nothing, and takes each range whole.
"""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import aclosing
from itertools import count

import structlog

from dwd.base.backoff import double_pause
from dwd.base.errors import Corrupt, DwError
from dwd.base.ids import NodeId, hex_id, job_name
from dwd.base.units import MIB
from dwd.features.backup.pace import Pace
from dwd.features.backup.restore.core.order import NameRange
from dwd.features.backup.restore.core.projection import Machine
from dwd.features.backup.restore.core.sample import VERSION_WORK_BYTES
from dwd.features.backup.restore.item_loop import ItemLoop
from dwd.features.backup.restore.ledger import Ledger, Slice
from dwd.features.backup.restore.peers import RestorePeers, SliceOrder, describe_machine, list_candidates
from dwd.features.backup.restore.slice_job import SliceJob
from dwd.features.backup.restore.source import Source
from dwd.features.backup.sharing import count_nodes_for_rate
from dwd.runtime.budget import ByteBudget
from dwd.runtime.concurrency import first_error

_log = structlog.get_logger("dwd.dr")

SLICE_BYTES_MIN, SLICE_BYTES_MAX = 32 * MIB, 1_024 * MIB
"""The size of a slice, in which a version counts VERSION_WORK_BYTES more than its data."""
SLICES_PER_GROWTH = 3
"""Slices grow by SLICE_BYTES_MIN after so many for each node. A short restore thus ends on all nodes at once."""
LOOK_SECONDS = 1.0
"""How often the runner looks for nodes that have come up."""
PAUSE_SECONDS_MIN, PAUSE_SECONDS_MAX = 1.0, 60.0
"""How long a node that has failed takes no part."""


class SpreadStep:
    """Works through a ledger. `report` is called after each change of the progress. Without `peers` it works alone."""

    def __init__(
        self,
        job: SliceJob,
        source: Source,
        ledger: Ledger,
        budget: ByteBudget,
        peers: RestorePeers | None,
        report: Callable[[], Awaitable[None]],
    ) -> None:
        self._job, self._source, self._ledger, self._peers, self._report = job, source, ledger, peers, report
        self._dr = dr = source.dr
        self._pace = Pace(dr, bytes_per_second=0, gives_way=False)
        self._loop = ItemLoop(job, source, budget, self._pace)
        self._bytes_per_second = 0
        self._ready: set[NodeId] = set()
        """The other nodes that have opened the backup."""
        self._failed: set[NodeId] = set()
        self._is_uncut = False
        """Whether the runner has taken a whole range. It returns the rest as soon as another node is ready."""
        self._cutting, self._changed = asyncio.Lock(), asyncio.Event()
        self._cuts, self._orders = 0, count()
        self.machines: dict[NodeId, Machine] = {dr.node: describe_machine(dr)}
        """The nodes that have taken part."""

    @property
    def has_other_nodes(self) -> bool:
        return bool(self._ready)

    def set_bandwidth(self, bytes_per_second: int) -> None:
        """Sets the limit of all nodes together. 0 means no limit."""
        self._bytes_per_second = bytes_per_second
        self._announce_change()

    async def run(self) -> None:
        """Returns when the ledger is done. Raises the errors of this node's slices, and those of `report`."""
        try:
            async with asyncio.TaskGroup() as tasks:
                recruiting = tasks.create_task(self._recruit(self._peers)) if self._peers else None
                await self._work_here()
                if recruiting:
                    recruiting.cancel()
        except BaseExceptionGroup as group:
            raise first_error(group) from group

    async def _work_here(self) -> None:
        while not self._ledger.is_done:
            changed = self._changed
            async with self._cutting:
                if entry := self._ledger.find_waiting(for_runner=True):
                    self._is_uncut = not entry.is_for_runner and not (self._may_get_help() and await self._cut(entry))
                    self._ledger.begin(entry, entry.names.last)
            if entry is None:
                await changed.wait()
                continue
            self._announce_change()
            async with aclosing(self._loop.run(entry.names)) as batches:
                async for entry.progress in batches:
                    await self._report()
                    if self._is_uncut and self._ready and entry.progress.tally.after and self._has_room():
                        break
            self._is_uncut = False
            self._ledger.end(entry)
            self._announce_change()

    def _may_get_help(self) -> bool:
        if self._peers is None or count_nodes_for_rate(self._bytes_per_second, 2) == 1:
            return False
        return not self._failed.issuperset(list_candidates(self._dr))

    def _wants_help(self) -> bool:
        """Returns whether there is more to do than the runner's first slice, which is all of a small restore."""
        has_more = self._is_uncut or (self._cuts > 0 and self._ledger.find_waiting(for_runner=False) is not None)
        return has_more and self._has_room()

    def _has_room(self) -> bool:
        """Returns whether the bandwidth limit leaves enough for one more node beside the runner."""
        nodes = max(1, self._ledger.count_running()) + 1
        return count_nodes_for_rate(self._bytes_per_second, nodes) == nodes

    async def _cut(self, entry: Slice) -> bool:
        """Begins the first part of a waiting slice. Returns False if damage to the backup prevents that."""
        growth = 1 + self._cuts // (SLICES_PER_GROWTH * (len(self._ready) + 1))
        size, names = min(SLICE_BYTES_MAX, growth * SLICE_BYTES_MIN), entry.names
        try:
            last = await self._source.view.find_boundary(
                self._source.spec.scope, names.after, names.last, size=size, version_bytes=VERSION_WORK_BYTES
            )
        except Corrupt:
            return False
        self._cuts += 1
        self._ledger.begin(entry, last)
        return True

    def _announce_change(self) -> None:
        self._pace.set_bandwidth(self._share_bandwidth())
        self._changed.set()
        self._changed = asyncio.Event()

    def _share_bandwidth(self) -> int:
        return self._bytes_per_second and max(1, self._bytes_per_second // max(1, self._ledger.count_running()))

    async def _recruit(self, peers: RestorePeers) -> None:
        working: dict[NodeId, asyncio.Task[None]] = {}
        async with asyncio.TaskGroup() as tasks:
            while True:
                for node in list_candidates(self._dr):
                    if node not in working or working[node].done():
                        working[node] = tasks.create_task(self._work_on(peers, node))
                await asyncio.sleep(LOOK_SECONDS)

    async def _work_on(self, peers: RestorePeers, node: NodeId) -> None:
        """Gives slices to another node for as long as it is a candidate."""
        source, pause = self._source, 0.0
        while node in list_candidates(self._dr):
            try:
                while not self._wants_help():
                    await self._changed.wait()
                machine = await peers.probe(node, source.spec.repo, source.view.manifest.id)
                order = self._make_order(None)
                while not (await peers.restore(node, order, 0)).is_done:
                    pass
                self._ready.add(node)
                self._failed.discard(node)
                while node in list_candidates(self._dr):
                    await self._run_slice_on(peers, node, await self._take_slice())
                    self.machines[node], pause = machine, 0.0
            except DwError as error:
                if node not in self._failed:
                    job = job_name(self._job.id)
                    _log.info(
                        "a node takes no part in a restore for now", job=job, peer=hex_id(node), why=error.message
                    )
                self._failed.add(node)
                pause = double_pause(pause, PAUSE_SECONDS_MIN, PAUSE_SECONDS_MAX)
            finally:
                self._ready.discard(node)
            await asyncio.sleep(pause)

    async def _take_slice(self) -> Slice:
        """Waits for a slice that another node may take, and begins it."""
        while True:
            changed = self._changed
            async with self._cutting:
                entry = self._ledger.find_waiting(for_runner=False)
                if entry and self._has_room() and await self._cut(entry):
                    self._announce_change()
                    return entry
            await changed.wait()

    async def _run_slice_on(self, peers: RestorePeers, node: NodeId, entry: Slice) -> None:
        order, is_done, needs_runner = self._make_order(entry.names), False, False
        try:
            while not is_done:
                status = await peers.restore(node, order, self._share_bandwidth())
                entry.progress, is_done = status.progress, status.is_done
        except DwError as error:
            needs_runner = not error.retryable
            raise
        finally:
            self._ledger.end(entry, is_rest_for_runner=needs_runner)
            self._announce_change()

    def _make_order(self, names: NameRange | None) -> SliceOrder:
        return SliceOrder(fence=self._job.fence, step_name=self._job.step_name, names=names, number=next(self._orders))

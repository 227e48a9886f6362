"""Fragments of this node's devices that no row names: *orphans*, of blocks that do not exist, and *strays*, of blocks
whose row names other places (as after a node came back that was given up). Removed only after proof.

The rule: the shard that now owns the key is asked twice, a grace apart, by linearizable reads, and each time does not
name this copy here. Then it never will:
* a block is named for the first time within half the grace after its id was made (meta.block_too_old), or is a row of
  an upload's list already;
* a row begins to name a place only with a copy written for that change, at most half the grace before
  (meta.repair_too_old), so a copy that was here at the first answer is named by the second or never.
A stray is removed only if it is still the copy that was seen, and all fragments that its row needs are in place.

The grace is measured by the stamps in the shard's log, which also enforce those rules. So no clock jump can shorten it.
First answers are kept as notes of the device's pass (`dwd.runtime.passes`).

Hazard: a writer's clock must not be ahead of the shard's by more than a quarter of the grace.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Protocol

import structlog

from dwd.base.blocks import Owner, StoredBlock
from dwd.base.clock import Clock
from dwd.base.errors import Unavailable
from dwd.base.former_paths import offer_moved_names
from dwd.base.frozen import frozen
from dwd.base.ids import BlockId, DeviceId, Stamp, hex_id, stamp_of
from dwd.base.limits import CALL_SECONDS, ORPHAN_GRACE_SECONDS
from dwd.blocks.devices.fragments import CopyKey, Fragments
from dwd.blocks.devices.volumes.fragment import FragmentKey, decode_keys, encode_keys
from dwd.blocks.placement.topology import DeviceHealth, Topology
from dwd.blocks.reader import locations
from dwd.meta.shard_time import PROVEN_SHARE
from dwd.runtime.concurrency import fan_out
from dwd.runtime.isolated_steps import IsolatedSteps
from dwd.runtime.observability import metrics
from dwd.runtime.observability.metrics import Audience
from dwd.runtime.passes import Passes
from dwd.runtime.tasks import Tasks
from dwd.runtime.worker import Progress

OWNER_SECONDS = 30.0

_REMOVED = metrics.counter(
    "dwd.blocks.orphans",
    "Fragments removed because no block references them",
    "{fragment}",
    needed_by=Audience.DEVELOPERS,
)
_log = structlog.get_logger("dwd.blocks")


class BlockOwner(Protocol):
    """Asks the shards that now own the keys, linearizably."""

    async def rows(self, blocks: Sequence[tuple[BlockId, Owner]], *, deadline: float) -> Mapping[BlockId, StoredBlock]:
        """Rows of those of `blocks` that exist (also in a list that an upload leases). Raises when any shard concerned
        does not answer, or it is not certain which one it is: then nothing is known.
        """
        ...

    async def read_times(self, owners: Sequence[Owner], *, deadline: float) -> list[int]:
        """Does as `dwd.meta.shard_time.read_shard_times`, for the shards that own these keys."""
        ...


class SweptDevice(Protocol):
    """An open device here."""

    @property
    def id(self) -> DeviceId: ...

    async def aged(self, after: FragmentKey, limit: int, before: Stamp) -> list[tuple[CopyKey, Owner | None]]:
        """A page of the fragments after `after` whose blocks were made before `before`, with the owners written beside
        them; None: that cannot be read.
        """
        ...

    async def delete_copies(self, copies: Sequence[CopyKey], *, deadline: float) -> None: ...


class SweptDevices(Protocol):
    """Those of this node."""

    def devices(self) -> Sequence[SweptDevice]: ...


@frozen
class OrphanOptions:
    grace_seconds: float = ORPHAN_GRACE_SECONDS
    """A fragment of a block younger than this is nobody's business; twice disowned this far apart, it goes."""
    page: int = 256
    idle_seconds: float = 30.0
    fragments_per_day: int = 500_000
    """Each costs its device a seek, so a pass over more takes several days. Unreferenced ones do not count."""


@frozen
class _Suspects:
    """The copies that no row named among the `span` fragments behind `after`, and their shards' time then."""

    after: FragmentKey
    span: int
    keys: bytes
    copies: tuple[int, ...]
    shard_ms: int


class OrphanWorker:
    """Worker "blocks.orphans". Each device begins a pass at most once in a grace."""

    name = "blocks.orphans"

    def __init__(
        self,
        *,
        local: SweptDevices,
        owner: BlockOwner,
        topology: Topology,
        clock: Clock,
        fragments: Fragments | None = None,
        options: OrphanOptions | None = None,
        passes: Passes | None = None,
        tasks: Tasks | None = None,
    ) -> None:
        """Without `fragments`, a device that is up is trusted to hold what the rows say."""
        self.noted = 0
        """Roughly how many copies this worker has noted, and not yet checked again."""
        self._local, self._owner, self._topology, self._clock = local, owner, topology, clock
        self._fragments, self._options = fragments, options or OrphanOptions()
        self._passes, self._steps = passes or Passes(clock), IsolatedSteps[DeviceId](tasks)

    @property
    def idle_seconds(self) -> float:
        return self._options.idle_seconds

    async def work(self) -> Progress:
        devices = {device.id: device for device in self._local.devices()}
        return await self._steps.run(devices, lambda device: self._step(devices[device]))

    async def _step(self, device: SweptDevice) -> bool:
        name = f"orphans-{hex_id(device.id)}"
        if due := await self._passes.read_due_note(name, _Suspects, self._options.grace_seconds):
            note_id, suspects = due
            await self._check_again(device, suspects)
            await self._passes.remove_note(name, note_id)
            self.noted = max(0, self.noted - len(suspects.copies))
            return True
        return await self._sweep_page(device, name)

    async def _sweep_page(self, device: SweptDevice, name: str) -> bool:
        """Notes the suspects of one page. Returns whether the pass goes on."""
        options = self._options
        current = await self._passes.resume(name, options.grace_seconds, per_day=options.fragments_per_day)
        if current is None:
            return False
        (after,) = decode_keys(memoryview(current.cursor)) if current.cursor else (FragmentKey(BlockId(b""), 0),)
        page = await self._read_page(device, after, options.page)
        owners = {copy: owner for copy, owner in page if owner is not None}
        if unnamed := await self._find_unnamed(device.id, owners):
            times = await self._read_times([owners[copy] for copy in unnamed])
            positions = [position for position, (copy, _) in enumerate(page) if copy in unnamed]
            first, last = positions[0], positions[-1]
            suspects = _Suspects(
                after=page[first - 1][0].key if first else after,
                span=last - first + 1,
                keys=encode_keys([copy.key for copy in unnamed]),
                copies=tuple(copy.copy for copy in unnamed),
                shard_ms=max(times),
            )
            await self._passes.add_note(name, suspects)
            self.noted += len(unnamed)
        if len(page) < options.page:
            await self._passes.finish(name)
            return False
        await self._passes.advance(name, encode_keys([page[-1][0].key]), len(page) - len(unnamed))
        return True

    async def _check_again(self, device: SweptDevice, suspects: _Suspects) -> None:
        """Removes what is proven to be useless. The next pass notes the rest again."""
        noted = dict(zip(decode_keys(memoryview(suspects.keys)), suspects.copies, strict=True))
        page = await self._read_page(device, suspects.after, suspects.span)
        owners = {copy: owner for copy, owner in page if owner is not None and copy.key in noted}
        if not owners:
            return
        times = await self._read_times(list(owners.values()))
        if min(times) - suspects.shard_ms < self._options.grace_seconds * 1000 * PROVEN_SHARE:
            return
        unnamed = await self._find_unnamed(device.id, owners)
        strays = {copy: row for copy, row in unnamed.items() if row is not None and noted[copy.key] == copy.copy}
        whole = await self._find_whole(list(strays.values()))
        useless = [copy for copy, row in unnamed.items() if row is None or (copy in strays and row.block in whole)]
        if useless:
            await device.delete_copies(useless, deadline=self._soon())
            _REMOVED.add(len(useless))
            _log.info("orphans removed", device=hex_id(device.id), count=len(useless))

    async def _read_times(self, owners: Sequence[Owner]) -> list[int]:
        """Uses the uptime with an owner that was written for release 1.2, and cannot tell the shards' time."""
        has_times = hasattr(self._owner, "read_times")
        times = await self._owner.read_times(owners, deadline=self._soon()) if has_times else None
        return times or [int(self._clock.monotonic() * 1000)]

    async def _read_page(
        self, device: SweptDevice, after: FragmentKey, limit: int
    ) -> list[tuple[CopyKey, Owner | None]]:
        before = stamp_of(max(0, self._clock.unix_ms() - int(self._options.grace_seconds * 1000)))
        return await device.aged(after, limit, before)

    async def _find_unnamed(
        self, device: DeviceId, owners: Mapping[CopyKey, Owner]
    ) -> dict[CopyKey, StoredBlock | None]:
        """Returns the copies that no row names on this device, each with its block's row if there is one."""
        blocks = {copy.key.block: owner for copy, owner in owners.items()}
        rows = await self._owner.rows(tuple(blocks.items()), deadline=self._soon()) if blocks else {}
        with_rows = ((copy, rows.get(copy.key.block)) for copy in owners)
        return {copy: row for copy, row in with_rows if row is None or not self._is_named(device, copy.key, row)}

    def _is_named(self, device: DeviceId, key: FragmentKey, row: StoredBlock) -> bool:
        try:
            return locations(self._topology, row).get(key.index) == device
        except Unavailable:  # a layout that is not known here (yet): nothing is certain
            return True

    async def _find_whole(self, rows: Sequence[StoredBlock]) -> set[BlockId]:
        """Returns the blocks that lack no fragment, by their rows and by the answers of their devices."""
        expected: dict[DeviceId, set[FragmentKey]] = {}
        for row in rows:
            for index, device in locations(self._topology, row).items():
                expected.setdefault(device, set()).add(FragmentKey(row.block, index))

        async def ask(device: DeviceId) -> set[FragmentKey]:
            if self._fragments is None:
                return expected[device]
            blocks, deadline = sorted({key.block for key in expected[device]}), self._clock.monotonic() + CALL_SECONDS
            return {held.key for held in await self._fragments.held(device, blocks, verify=False, deadline=deadline)}

        up = {device for device, view in self._topology.devices().items() if view.health is DeviceHealth.UP}
        present = await fan_out(expected.keys() & up, ask)
        degraded = {key.block for device, keys in expected.items() for key in keys - present.get(device, set())}
        return {row.block for row in rows if not row.missing} - degraded

    def _soon(self) -> float:
        return self._clock.monotonic() + OWNER_SECONDS


offer_moved_names(__name__)

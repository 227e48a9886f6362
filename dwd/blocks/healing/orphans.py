"""Removes fragments from this node's devices after proving that no block's metadata row references them.

An *orphan* is a fragment of a block that does not exist. A *stray* is a fragment of a block whose row lists other
devices. Strays appear, for example, when a node returns after it was declared lost.

The proof is two linearizable reads, one grace period apart, from the metadata shard that now owns the object's key. If
neither read finds a reference to this copy, no row will ever reference it. That is because the shard enforces two
rules:
* A block must be committed within half a grace period of the time in its id (meta.block_too_old). The exception is a
  block that is already in an upload's block list.
* A row may gain a new fragment location only if the copy was written for that change, at most half a grace period
  earlier (meta.repair_too_old).

So a copy that existed at the first read is either referenced by the second read, or never. A stray is removed only if
it has not been rewritten since the first read, its block has all its fragments elsewhere, and the fragment that
replaces it passes verification.

A quorum recovery may lose rows that a machine which returns later still has. No orphan is removed for a while after it,
nor while that machine reports such rows (`dwd.meta.set_aside_notices`).

The grace period and both rules are measured with the timestamps in the shard's Raft log, so no clock jump can shorten
the period. The results of the first read are saved until the second (`dwd.runtime.passes`).

Hazard: a writer's clock must not be ahead of the shard's by more than a quarter of the grace period. Otherwise its
block ids look too recent, and the shard could commit a block whose fragments were already removed.
"""

from collections.abc import Callable, Mapping, Sequence
from typing import Protocol

import structlog

from dwd.base.blocks import Owner, StoredBlock
from dwd.base.clock import Clock
from dwd.base.errors import Unavailable
from dwd.base.frozen import frozen
from dwd.base.ids import BlockId, DeviceId, Stamp, hex_id, stamp_from_unix_ms
from dwd.base.limits import CALL_SECONDS, ORPHAN_GRACE_SECONDS
from dwd.base.units import DAY_MS
from dwd.blocks.devices.fragments import CopyKey, Fragments
from dwd.blocks.devices.volumes.fragment import FragmentKey, decode_keys, encode_keys
from dwd.blocks.expected_fragments import locate_fragments
from dwd.blocks.placement.topology import DeviceHealth, Topology
from dwd.meta.shard_time import PROVEN_SHARE
from dwd.runtime.concurrency import fan_out
from dwd.runtime.isolated_steps import IsolatedSteps
from dwd.runtime.observability import metrics
from dwd.runtime.observability.metrics import Audience
from dwd.runtime.passes import Passes
from dwd.runtime.tasks import Tasks
from dwd.runtime.worker import Progress

OWNER_SECONDS = 30.0
VERIFIED_AT_ONCE = 16
"""The number of blocks whose fragments one request verifies."""
KEPT_AFTER_RECOVERY_MS = 14 * DAY_MS

_REMOVED = metrics.counter(
    "dwd.blocks.orphans",
    "Fragments removed because no block references them",
    "{fragment}",
    needed_by=Audience.DEVELOPERS,
)
_log = structlog.get_logger("dwd.blocks")


class BlockOwner(Protocol):
    """Runs linearizable reads on the metadata shards that currently own the keys of the blocks' objects."""

    async def rows(self, blocks: Sequence[tuple[BlockId, Owner]], *, deadline: float) -> Mapping[BlockId, StoredBlock]:
        """Returns the metadata rows of the blocks that exist, including blocks listed by an upload in progress.

        A block with UNKNOWN_OWNER must be looked up in every shard. Raises if any owning shard does not respond or
        cannot be determined.
        """
        ...

    async def read_times(self, owners: Sequence[Owner], *, deadline: float) -> list[int]:
        """Returns the current times of the objects' shards, in Unix ms (`dwd.meta.shard_time.read_shard_times`)."""
        ...


class SweptDevice(Protocol):
    """An open device on this node."""

    @property
    def id(self) -> DeviceId: ...

    async def aged(self, after: FragmentKey, limit: int, before: Stamp) -> list[tuple[CopyKey, Owner | None]]:
        """Returns a page of the fragments that follow `after` and whose blocks are older than `before`.

        Each comes with the owner stored in its header, UNKNOWN_OWNER if that is unreadable, or None if it is gone.
        """
        ...

    async def delete_copies(self, copies: Sequence[CopyKey], *, deadline: float) -> None: ...


class SweptDevices(Protocol):
    """Lists the devices attached to this node."""

    def devices(self) -> Sequence[SweptDevice]: ...


@frozen
class OrphanOptions:
    grace_seconds: float = ORPHAN_GRACE_SECONDS
    """The time between the two checks that must both find a fragment unreferenced before it is removed.

    Blocks younger than this are not checked at all.
    """
    page: int = 256
    idle_seconds: float = 30.0
    fragments_per_day: int = 500_000
    """The maximum number of fragments checked per day, because each check costs a disk seek.

    A pass over a device can therefore take days. Unreferenced fragments do not count toward the limit.
    """


@frozen
class _Suspects:
    """The fragment copies that a first check found unreferenced, saved for the second check.

    The copies lie among the `span` fragments that follow the fragment `after`. `shard_ms` is the time of the first
    check, according to the shards' Raft logs.
    """

    after: FragmentKey
    span: int
    keys: bytes
    copies: tuple[int, ...]
    shard_ms: int


class OrphanWorker:
    """Sweeps each local device, starting at most one pass per grace period."""

    name = "blocks.orphans"

    def __init__(
        self,
        *,
        local: SweptDevices,
        owner: BlockOwner,
        topology: Topology,
        clock: Clock,
        fragments: Fragments,
        options: OrphanOptions | None = None,
        passes: Passes | None = None,
        tasks: Tasks | None = None,
        get_recovered_ms: Callable[[], int | None] = lambda: None,
    ) -> None:
        """Creates the worker.

        `fragments` is used to ask devices what they hold. `get_recovered_ms` returns the time of the last quorum
        recovery, if there was one.
        """
        self._get_recovered_ms = get_recovered_ms
        self._local, self._owner, self._topology, self._clock = local, owner, topology, clock
        self._fragments, self._options = fragments, options or OrphanOptions()
        self._passes, self._steps = passes or Passes(clock), IsolatedSteps[DeviceId](tasks)

    @property
    def idle_seconds(self) -> float:
        return self._options.idle_seconds

    async def work(self) -> Progress:
        """Advances the search for unreferenced fragments on each local device."""
        devices = {device.id: device for device in self._local.devices()}
        return await self._steps.run(devices, lambda device: self._advance_sweep(devices[device]))

    async def _advance_sweep(self, device: SweptDevice) -> bool:
        name = f"orphans-{hex_id(device.id)}"
        if due := await self._passes.read_due_finding(name, _Suspects, self._options.grace_seconds):
            finding_id, suspects = due
            await self._remove_confirmed_orphans(device, suspects)
            await self._passes.remove_finding(name, finding_id)
            return True
        return await self._sweep_page(device, name)

    async def _sweep_page(self, device: SweptDevice, name: str) -> bool:
        """Records the unreferenced copies in one page. Returns whether the pass has more pages."""
        options = self._options
        current = await self._passes.resume(name, options.grace_seconds, per_day=options.fragments_per_day)
        if current is None:
            return False
        (after,) = decode_keys(memoryview(current.cursor)) if current.cursor else (FragmentKey(BlockId(b""), 0),)
        page = await self._read_page(device, after, options.page)
        owners = {copy: owner for copy, owner in page if owner is not None}
        if unreferenced := await self._find_unreferenced(device.id, owners):
            times = await self._owner.read_times([owners[copy] for copy in unreferenced], deadline=self._new_deadline())
            positions = [position for position, (copy, _) in enumerate(page) if copy in unreferenced]
            first, last = positions[0], positions[-1]
            suspects = _Suspects(
                after=page[first - 1][0].key if first else after,
                span=last - first + 1,
                keys=encode_keys([copy.key for copy in unreferenced]),
                copies=tuple(copy.copy for copy in unreferenced),
                shard_ms=max(times),
            )
            await self._passes.add_finding(name, suspects)
        if len(page) < options.page:
            await self._passes.finish(name)
            return False
        await self._passes.advance(name, encode_keys([page[-1][0].key]), len(page) - len(unreferenced))
        return True

    async def _remove_confirmed_orphans(self, device: SweptDevice, suspects: _Suspects) -> None:
        """Checks the suspected copies a second time, and removes the copies that are now proven to be unreferenced.

        Any other copy is kept. If it is still unreferenced, the next pass records it as a suspect again.
        """
        suspected = dict(zip(decode_keys(memoryview(suspects.keys)), suspects.copies, strict=True))
        page = await self._read_page(device, suspects.after, suspects.span)
        owners = {copy: owner for copy, owner in page if owner is not None and copy.key in suspected}
        if not owners:
            return
        times = await self._owner.read_times(list(owners.values()), deadline=self._new_deadline())
        if min(times) - suspects.shard_ms < self._options.grace_seconds * 1000 * PROVEN_SHARE:
            return
        unreferenced = await self._find_unreferenced(device.id, owners)
        strays = {
            copy: row for copy, row in unreferenced.items() if row is not None and suspected[copy.key] == copy.copy
        }
        whole = await self._find_complete_blocks(list(strays.values()))
        garbage = await self._list_replaced({copy: row for copy, row in strays.items() if row.block in whole})
        recovered_ms = self._get_recovered_ms()
        if recovered_ms is None or min(times) >= recovered_ms + KEPT_AFTER_RECOVERY_MS:
            garbage += [copy for copy, row in unreferenced.items() if row is None]
        if garbage:
            await device.delete_copies(garbage, deadline=self._new_deadline())
            _REMOVED.add(len(garbage))
            _log.info("orphans removed", device=hex_id(device.id), count=len(garbage))

    async def _read_page(
        self, device: SweptDevice, after: FragmentKey, limit: int
    ) -> list[tuple[CopyKey, Owner | None]]:
        before = stamp_from_unix_ms(max(0, self._clock.unix_ms() - int(self._options.grace_seconds * 1000)))
        return await device.aged(after, limit, before)

    async def _find_unreferenced(
        self, device: DeviceId, owners: Mapping[CopyKey, Owner]
    ) -> dict[CopyKey, StoredBlock | None]:
        """Returns the device's unreferenced copies, each with its block's row if there is one."""
        blocks = {copy.key.block: owner for copy, owner in owners.items()}
        rows = await self._owner.rows(tuple(blocks.items()), deadline=self._new_deadline()) if blocks else {}
        with_rows = ((copy, rows.get(copy.key.block)) for copy in owners)
        return {copy: row for copy, row in with_rows if row is None or not self._is_referenced(device, copy.key, row)}

    def _is_referenced(self, device: DeviceId, key: FragmentKey, row: StoredBlock) -> bool:
        try:
            return locate_fragments(self._topology, row).get(key.index) == device
        except Unavailable:  # a layout that is not known here (yet): nothing is certain
            return True

    async def _find_complete_blocks(self, rows: Sequence[StoredBlock]) -> set[BlockId]:
        """Returns the blocks that have all their fragments, according to both their rows and their devices."""
        expected: dict[DeviceId, set[FragmentKey]] = {}
        for row in rows:
            for index, device in locate_fragments(self._topology, row).items():
                expected.setdefault(device, set()).add(FragmentKey(row.block, index))

        async def list_held(device: DeviceId) -> set[FragmentKey]:
            blocks, deadline = sorted({key.block for key in expected[device]}), self._clock.monotonic() + CALL_SECONDS
            return {held.key for held in await self._fragments.held(device, blocks, verify=False, deadline=deadline)}

        up = {device for device, view in self._topology.devices().items() if view.health is DeviceHealth.UP}
        present = await fan_out(expected.keys() & up, list_held)
        degraded = {key.block for device, keys in expected.items() for key in keys - present.get(device, set())}
        return {row.block for row in rows if not row.missing} - degraded

    async def _list_replaced(self, strays: Mapping[CopyKey, StoredBlock]) -> list[CopyKey]:
        """Returns the strays whose fragments have just been read and verified where their rows list them."""
        by_holder: dict[DeviceId, list[CopyKey]] = {}
        for copy, row in strays.items():
            if (holder := locate_fragments(self._topology, row).get(copy.key.index)) is not None:
                by_holder.setdefault(holder, []).append(copy)

        async def verify(holder: DeviceId) -> list[CopyKey]:
            copies, sound = by_holder[holder], set[FragmentKey]()
            for start in range(0, len(copies), VERIFIED_AT_ONCE):
                blocks = sorted({copy.key.block for copy in copies[start : start + VERIFIED_AT_ONCE]})
                held = await self._fragments.held(holder, blocks, verify=True, deadline=self._new_deadline())
                sound.update(fragment.key for fragment in held if fragment.sound)
            return [copy for copy in copies if copy.key in sound]

        return [copy for copies in (await fan_out(by_holder, verify)).values() for copy in copies]

    def _new_deadline(self) -> float:
        return self._clock.monotonic() + OWNER_SECONDS

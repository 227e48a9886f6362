"""Re-encodes the blocks of buckets that use the `auto` erasure-coding profile, within the repair rate limits.

The `auto` profile chooses a redundancy scheme from the cluster's devices, so its choice can change as devices are added
or removed.

Invariant: a block's metadata row changes only after every new fragment is on its assigned device and has been read
back. Unlike a client write, a conversion never uses a substitute for a device that is down. A conversion during an
outage therefore cannot leave a block less protected.
"""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Sequence
from dataclasses import replace

from dwd.base.blocks import Owner, StoredBlock
from dwd.base.clock import Clock
from dwd.base.errors import Conflict, Corrupt, DwError, NoSpace, NotFound, Unavailable
from dwd.base.ids import BlockId, DeviceId, GroupId, hex_id
from dwd.blocks.devices.fragments import Fragments, Purpose, PutFragment
from dwd.blocks.devices.volumes.fragment import FragmentKey
from dwd.blocks.healing.auto_profiles import AutoProfiles, Conversion
from dwd.blocks.healing.reencode import Reencoder, ReencodeResult
from dwd.blocks.healing.repair_result import Outcome, RepairResult
from dwd.blocks.placement.client_space import FREE_SHARES
from dwd.blocks.placement.core.layout import Layout
from dwd.blocks.placement.core.profiles import Profile, parse_scheme
from dwd.blocks.placement.topology import DeviceHealth, FreeSpace, Topology
from dwd.blocks.store import ErasureBlockStore, encode_block, estimate_block_memory
from dwd.blocks.write_faults import NO_PLACEMENT
from dwd.blocks.writer import Encoded
from dwd.meta.catalogue import BlockCatalogue
from dwd.meta.core.shard.rows import OwnedBlock
from dwd.runtime.concurrency import run_all

AT_ONCE = 4
BEGIN_SHARE = 0.1
"""The share of a repair batch's time limit after which no more conversions start.

Blocks that have not started by then are requeued.
"""
FINISH_SHARE = 0.75
"""The share of a batch's time within which conversions must finish. The rest is left for other repairs."""
DRAWS_MAX = 256
"""The maximum number of random block ids to try for a converted block.

A block's id determines its devices, so ids are drawn until all of those devices accept data.
"""
SPACE_CHECK_SECONDS = 5.0
FREE_SHARE_MIN = FREE_SHARES[FreeSpace.SCARCE]
"""The share of free space below which a device counts as nearly full. That space is left to clients."""


class Converter:
    """Re-encodes a few blocks at a time.

    Urgent repairs have their own concurrency limit, so they do not wait behind ordinary repairs.
    """

    def __init__(
        self,
        *,
        profiles: AutoProfiles,
        store: ErasureBlockStore,
        topology: Topology,
        fragments: Fragments,
        catalogue: BlockCatalogue,
        find_nearly_full: Callable[[], Awaitable[Collection[DeviceId]]],
        clock: Clock,
    ) -> None:
        self._profiles = profiles
        self._semaphores = {purpose: asyncio.Semaphore(AT_ONCE) for purpose in (Purpose.REPAIR, Purpose.URGENT)}
        self._store, self._topology, self._fragments, self._catalogue = store, topology, fragments, catalogue
        self._find_nearly_full, self._clock = find_nearly_full, clock
        self._readers = {purpose: store.create_repair_reader(purpose) for purpose in self._semaphores}
        self._nearly_full: Collection[DeviceId] = ()
        self._check_space_at = 0.0

    async def convert(
        self, group: GroupId, blocks: Sequence[OwnedBlock], *, deadline: float, urgent: bool
    ) -> dict[BlockId, RepairResult]:
        """Converts the blocks that need another scheme, and returns the result of each conversion.

        A failed conversion is left out of the results if its only purpose was to save space.
        """
        purpose, began = Purpose.URGENT if urgent else Purpose.REPAIR, self._clock.monotonic()
        begin_by, finish_by = (began + share * (deadline - began) for share in (BEGIN_SHARE, FINISH_SHARE))
        results: dict[BlockId, RepairResult] = {}

        async def try_convert(owned: OwnedBlock) -> None:
            block = owned.stored.block
            async with self._semaphores[purpose]:
                if (conversion := self._plan(owned)) is None:  # the layout may have changed during the wait
                    return
                if self._clock.monotonic() > begin_by:
                    results[block] = RepairResult(outcome=Outcome.LATER)
                    return
                try:
                    results[block] = await self._convert_block(group, owned, conversion.scheme, purpose, finish_by)
                except DwError as error:
                    if conversion.is_required:
                        results[block] = RepairResult(outcome=Outcome.FAILED, error=error)

        await run_all([try_convert(owned) for owned in blocks if self._plan(owned)])
        return results

    def _plan(self, owned: OwnedBlock) -> Conversion | None:
        try:
            conversion = self._profiles.plan_conversion(owned)
        except Unavailable:
            return None  # repair reports the unknown layout
        return conversion if conversion is not None and conversion.is_possible else None

    async def _clear_wanted(self, group: GroupId, row: StoredBlock, deadline: float) -> RepairResult:
        """Clears the row's `wanted` field, which names a desired scheme that the cluster is too small to store."""
        try:
            await self._catalogue.update_block(group, row, replace(row, wanted=""), deadline=deadline)
        except Conflict, NotFound:
            return RepairResult(outcome=Outcome.GONE)
        return RepairResult(outcome=Outcome.LATER)  # its fragments may still have to move

    async def _convert_block(
        self, group: GroupId, owned: OwnedBlock, scheme: Profile, purpose: Purpose, deadline: float
    ) -> RepairResult:
        """Re-encodes one block with `scheme`, and replaces its row.

        Raises NoSpace, Unavailable, and whatever reading, writing and `Reencoder.commit_replacement` raise.
        """
        if scheme.scheme == owned.stored.profile:
            return await self._clear_wanted(group, owned.stored, deadline)
        old, owner, layout = owned.stored, Owner(bucket=owned.bucket, key=owned.key), self._topology.layout()
        block = await self._choose_block_id(parse_scheme(old.profile), scheme, layout)
        async with self._store.background.hold(
            estimate_block_memory(scheme, old.length), deadline=deadline, line=Converter
        ):
            views = await self._readers[purpose].read(old, owner=owner, offset=0, length=old.length, deadline=deadline)
            encoded = encode_block(block, scheme, b"".join(views), layout, owner)
            del views
            new = await self._write(encoded, layout, purpose, deadline)
            del encoded

        async def commit(before: StoredBlock, after: StoredBlock) -> None:
            await self._catalogue.replace_block(group, before, after, deadline=deadline)

        if await Reencoder(self._store).commit_replacement(old, new, commit) is ReencodeResult.GONE:
            return RepairResult(outcome=Outcome.GONE)
        return RepairResult(
            outcome=Outcome.WHOLE,
            decoded=True,
            written=set(enumerate(layout.assigned_devices(block, scheme.fragments))),
            read_bytes=old.length,
            written_bytes=scheme.fragments * scheme.fragment_length(old.length),
        )

    async def _choose_block_id(self, stored: Profile, scheme: Profile, layout: Layout) -> BlockId:
        """Generates a block id whose assigned devices are all up and have space."""
        nearly_full: Collection[DeviceId] = ()
        if stored.fragments <= len(layout.devices):  # otherwise the block cannot stay as it is
            if self._clock.monotonic() >= self._check_space_at:
                self._nearly_full = await self._find_nearly_full()
                self._check_space_at = self._clock.monotonic() + SPACE_CHECK_SECONDS
            nearly_full = self._nearly_full
        views = self._topology.devices().values()
        usable = {view.device for view in views if view.health is DeviceHealth.UP and view.writable}
        usable.difference_update(nearly_full)
        for _ in range(DRAWS_MAX if len(usable) >= scheme.fragments else 0):
            block = self._store.new_block_id()
            if len(usable.intersection(layout.assigned_devices(block, scheme.fragments))) == scheme.fragments:
                return block
        if nearly_full:
            raise NoSpace(
                "blocks.no_space",
                f"converting to {scheme.scheme} needs devices with {FREE_SHARE_MIN:.0%} free space",
                hint="delete data, add capacity, or run `dwctl settings set blocks.auto_convert off`",
            )
        raise Unavailable(NO_PLACEMENT, f"too few devices are up to convert to {scheme.scheme}")

    async def _write(self, encoded: Encoded, layout: Layout, purpose: Purpose, deadline: float) -> StoredBlock:
        async def write_fragment(index: int, device: DeviceId) -> DwError | None:
            key, head, content = FragmentKey(encoded.block, index), encoded.heads[index], encoded.contents[index]
            fragment = PutFragment(
                device=device, key=key, layout_epoch=layout.epoch, head=head, content=content, purpose=purpose
            )
            try:
                await self._fragments.put(fragment, deadline=deadline)
                held = await self._fragments.held(device, [encoded.block], verify=True, deadline=deadline)
            except DwError as error:
                return error
            if any(copy.key == key and copy.sound for copy in held):
                return None
            return Corrupt("blocks.copy_unsound", f"cannot read back the copy just written to device {hex_id(device)}")

        new = StoredBlock(
            block=encoded.block,
            profile=encoded.profile.scheme,
            length=encoded.length,
            crc32c=encoded.crc32c,
            layout_epoch=layout.epoch,
        )
        places = layout.assigned_devices(encoded.block, encoded.profile.fragments)
        for failure in await run_all([write_fragment(index, device) for index, device in enumerate(places)]):
            if failure is not None:
                self._store.discard((new,))
                raise failure
        return new

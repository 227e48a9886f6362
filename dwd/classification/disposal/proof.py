"""Looks for what a disposal has deleted, and says in sentences what is gone and what is not."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterator, Sequence
from dataclasses import dataclass, field

from dwd.base.ids import BlockId, DeviceId, hex_id
from dwd.base.units import counted, first_few
from dwd.classification.disposal.inventory import Inventory
from dwd.emptying.listing import Listing
from dwd.healing.recount import Recount
from dwd.meta.core.shard.history.commands import GetHolds
from dwd.meta.core.shard.queries import FindBlocks
from dwd.placement.topology import Topology


@dataclass(slots=True, kw_only=True)
class Traces:
    """What the shards and the devices still have of the blocks of an inventory."""

    devices: int = 0
    shared: int = 0
    """Blocks that something else refers to."""
    fragments: int = 0
    """Of the other blocks."""
    silent: set[DeviceId] = field(default_factory=set)
    archived: bool = False
    """A backup holds the history of the bucket's changes."""

    @property
    def none(self) -> bool:
        return not (self.shared or self.fragments or self.silent or self.archived)


async def find_traces(
    listing: Listing, recount: Recount, topology: Topology, blocks: AsyncIterator[tuple[BlockId, ...]]
) -> Traces:
    """Asks every device, not only those of the layout: repair may have left a copy anywhere."""
    meta, bucket, devices = listing.meta, listing.wish.bucket, tuple(topology.devices())
    traces = Traces(devices=len(devices))
    for group in meta.holders(bucket):
        holds = (await meta.read_group(group, GetHolds(), deadline=listing.soon())).holds
        traces.archived |= any(hold.bucket in {"", bucket} for hold in holds)
    async for some in blocks:
        shared: set[BlockId] = set()
        for group in meta.holders(bucket):
            answer = await meta.read_group(group, FindBlocks(blocks=some), deadline=listing.soon())
            shared.update(one.stored.block for one in answer.blocks)
        traces.shared += len(shared)
        asked = dict.fromkeys(devices, tuple(block for block in some if block not in shared))
        for device, held in (await recount.ask(asked, verify=False, deadline=listing.soon())).items():
            if held is None:
                traces.silent.add(device)
            else:
                traces.fragments += len(held)
    return traces


def proven(inventory: Inventory, traces: Traces) -> Iterator[str]:
    yield f"The shards no longer list the {counted(inventory.versions, 'version')} of the inventory."
    yield "The collector has deleted every block that the shards gave up, on all devices that are not lost."
    if gone := inventory.blocks - traces.shared:
        answered = counted(traces.devices - len(traces.silent), "device")
        found = counted(traces.fragments, "fragment") if traces.fragments else "no fragment"
        yield f"Asked for {counted(gone, 'block')} by name, {answered} had {found}."


def remaining(
    inventory: Inventory, traces: Traces, *, repositories: Sequence[str], regions: Sequence[str]
) -> Iterator[str]:
    yield from _versions_left(inventory)
    if traces.shared:
        yield (
            f"The devices still hold {counted(traces.shared, 'block')} with bytes of these versions, because a copy, "
            "a bundle of small objects or the history of a backup refers to them."
        )
    if traces.fragments:
        yield f"The devices hold {counted(traces.fragments, 'stray fragment')} until the orphan sweep comes by."
    if traces.silent:
        yield f"These devices did not answer, and may hold fragments: {first_few(map(hex_id, sorted(traces.silent)))}."
    if inventory.sampled:
        yield f"The devices were asked for the first {inventory.blocks:,} blocks only."
    if traces.archived:
        yield "A backup follows this bucket's changes, and its history may hold the data until it is archived."
    if repositories:
        yield f"Backups in these repositories were not touched, and may hold the data: {first_few(repositories)}."
    if regions:
        yield f"These regions may have copies, and were not asked whether they deleted them: {first_few(regions)}."
    if inventory.inline:
        yield (
            f"The bytes of {counted(inventory.inline, 'small version')} stood in the metadata. Its log and its free "
            "pages hold them until they are reused."
        )
    yield (
        "The space is freed, not overwritten, so this is no sanitising of media. "
        f"Of {counted(inventory.versions, 'version')}, {inventory.encrypted:,} had been stored encrypted."
    )
    yield "Copies that clients, mirrors or copy jobs have made are not known here."


def _versions_left(inventory: Inventory) -> Iterator[str]:
    if inventory.kept:
        yield f"A lock, a retention or a hold keeps {counted(inventory.kept, 'other version')} of this selection."
    if inventory.stricter:
        yield f"Another class that is as strict keeps {counted(inventory.stricter, 'older version')} of these keys."
    if inventory.unnoted:
        yield (
            f"Only the first {inventory.noted:,} versions were followed by name. Of the other keys, older versions "
            "without the class stay, and so may a version whose tags changed meanwhile."
        )

"""Searches for remaining traces of disposed data, and describes the results for the certificate."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field

from dwd.base.ids import BlockId, DeviceId, hex_id
from dwd.base.units import counted, join_first_few
from dwd.blocks.healing.recount import Recount
from dwd.blocks.placement.topology import Topology
from dwd.features.compliance.classification.disposal.inventory import Inventory, Stock
from dwd.meta.core.shard.changelog.commands import GetHolds
from dwd.meta.core.shard.queries import FindBlocks
from dwd.objects.bulk_delete.erasure import shards_of
from dwd.objects.bulk_delete.listing import Listing


@dataclass(slots=True, kw_only=True)
class Traces:
    """What remains, in the metadata and on the devices, of the blocks that a disposal job should have deleted."""

    devices: int = 0
    shared: int = 0
    """The number of blocks that are still referenced, for example by a copy of a deleted object."""
    fragments: int = 0
    """The number of fragments found on the devices for blocks that are no longer referenced."""
    silent: set[DeviceId] = field(default_factory=set)
    archived: bool = False
    """Whether a backup retains the bucket's changelog, which may still contain the data."""
    unpurged: set[DeviceId] = field(default_factory=set)
    """The devices that answered the block lookup, but could not search and compact their volumes."""
    with_orphans: set[DeviceId] = field(default_factory=set)
    """Devices with fragments of the bucket that no metadata references. An interrupted rewrite leaves such copies."""


def is_complete(inventory: Inventory, traces: Traces) -> bool:
    """Returns whether a search of this region's disks would find none of the content."""
    on_devices = traces.shared or traces.with_orphans or traces.fragments or traces.silent or traces.unpurged
    elsewhere = traces.archived or inventory.copied or inventory.inline or inventory.remote
    return inventory.bundles_rewritten and not (on_devices or elsewhere or inventory.sampled or inventory.unnoted)


async def find_traces(
    listing: Listing, recount: Recount, topology: Topology, stock: Stock, inventory: Inventory
) -> Traces:
    """Searches for the blocks that the disposal job recorded.

    It asks every device, because repair may leave fragments on devices other than those assigned to the block.
    """
    meta, bucket, devices = listing.meta, listing.spec.bucket, tuple(topology.devices())
    traces = Traces(devices=len(devices))
    for group in meta.holders(bucket):
        holds = (await meta.read_group(group, GetHolds(), deadline=listing.soon())).holds
        traces.archived |= any(hold.bucket in {"", bucket} for hold in holds)
    async for batch in stock.blocks():
        shared: set[BlockId] = set()
        for group in shards_of(listing, (bucket, *inventory.lenders)):
            answer = await meta.read_group(group, FindBlocks(blocks=batch), deadline=listing.soon())
            shared.update(owned.stored.block for owned in answer.blocks)
        traces.shared += len(shared)
        queries = dict.fromkeys(devices, tuple(block for block in batch if block not in shared))
        for device, held in (await recount.ask(queries, verify=False, deadline=listing.soon())).items():
            if held is None:
                traces.silent.add(device)
            else:
                traces.fragments += len(held)
    return traces


def describe_erased(inventory: Inventory, traces: Traces) -> Iterator[str]:
    yield f"The shards no longer list the {counted(inventory.versions, 'version')} in the inventory."
    yield "Garbage collection deleted every released block of the bucket, on all devices that are not lost."
    if gone := inventory.blocks - traces.shared:
        answered = counted(traces.devices - len(traces.silent), "device")
        found = counted(traces.fragments, "fragment") if traces.fragments else "no fragments"
        yield f"A lookup of {counted(gone, 'block')} by ID on {answered} found {found}."
    if inventory.bundles_rewritten:
        yield "Every small-object bundle that contained deleted data from the bucket was rewritten without that data."
    if purged := traces.devices - len(traces.silent | traces.unpurged):
        yield (
            f"On {counted(purged, 'device')}, every volume was searched for deleted fragments of the bucket, "
            "and volumes that contained any were compacted and removed."
        )


def describe_left_copies(regions: Sequence[str]) -> list[str]:
    """Returns a warning about these regions, which do not store the bucket now, if there are any."""
    warning = (
        f"The deletion does not reach {join_first_few(regions)}. A region that was removed from the bucket may still "
        "have copies: run `dwctl geo drop-copies BUCKET` there."
    )
    return [warning] if regions else []


def describe_remaining(
    inventory: Inventory,
    traces: Traces,
    *,
    backups: Sequence[str],
    regions: Sequence[str],
    left_out: Sequence[str] = (),
) -> Iterator[str]:
    yield from _describe_versions_left(inventory)
    yield from _describe_bytes_left(inventory, traces)
    if inventory.sampled:
        yield f"Only the first {inventory.blocks:,} blocks were looked up on the devices."
    if traces.archived:
        yield (
            "A backup tracks this bucket's changes, and the change history may contain the data until it is archived."
        )
    yield from backups
    if regions:
        yield (
            f"These regions may have copies until they apply the deletion: {join_first_few(regions)}. They were "
            "not checked, and their volumes keep the data until compaction, which has no fixed date. A region with a "
            "trash keeps the data there until it expires, or until the disposal is repeated in that region."
        )
    yield from describe_left_copies(left_out)
    if inventory.inline:
        yield (
            f"The data of {counted(inventory.inline, 'small version')} was stored in the metadata. Each node's log and "
            "database files may contain it until the first change that the node records after 2 days, and a copy of "
            "the metadata on the devices for up to 8 days. Free pages keep it until they are reused only if the "
            "metadata disk was full, or a release before 2.0 wrote them."
        )
    yield "The job does not erase keys, tags or headers from audit records, the metadata log or any metadata copy."
    yield (
        "The space is freed but not overwritten, so this is not media sanitization. Of "
        f"{counted(inventory.versions, 'version')}, {inventory.encrypted:,} had been stored encrypted."
    )
    yield "Disks that were removed from the cluster were not searched."
    yield "Copies created by clients, bucket mirrors or copy jobs are not tracked."


def _describe_bytes_left(inventory: Inventory, traces: Traces) -> Iterator[str]:
    if traces.shared:
        yield (
            f"The devices still store {counted(traces.shared, 'block')} with data from these versions, "
            "because a copy, a small-object bundle or a backup's change history references them."
        )
    elif inventory.copied:
        yield (
            f"The data remains in {counted(inventory.copied, 'location')} used by a copy or a backup's change history."
        )
    if traces.with_orphans:
        yield (
            "These devices store fragments of the bucket left by an interrupted write, or unused fragments whose "
            "bucket is unreadable. They may contain the data until the orphan sweep and compaction remove them: "
            f"{join_first_few(map(hex_id, sorted(traces.with_orphans)))}."
        )
    if not inventory.bundles_rewritten:
        yield "Small-object bundles were not rewritten, because the upgrade to dwd 1.2 was not finalized."
    if traces.unpurged:
        names = join_first_few(map(hex_id, sorted(traces.unpurged)))
        yield f"These devices could not compact their volumes, which may contain the deleted data: {names}."
    if inventory.remote:
        yield f"A remote tier stored {counted(inventory.remote, 'block')}. This cluster cannot search its disks."
    if traces.fragments:
        yield f"The devices store {counted(traces.fragments, 'stray fragment')} until the next orphan sweep."
    if traces.silent:
        yield (
            "These devices did not respond and may store fragments: "
            f"{join_first_few(map(hex_id, sorted(traces.silent)))}."
        )


def _describe_versions_left(inventory: Inventory) -> Iterator[str]:
    if inventory.kept:
        yield (
            f"A lock, retention period or legal hold protects {counted(inventory.kept, 'other version')} in this "
            "selection."
        )
    if inventory.stricter:
        yield f"Another equally strict class protects {counted(inventory.stricter, 'older version')} of these keys."
    if inventory.unnoted:
        yield (
            f"Only the first {inventory.noted:,} versions were tracked individually. For the other keys, "
            "older versions without the class remain, and a version whose tags changed during the job may "
            "also remain."
        )

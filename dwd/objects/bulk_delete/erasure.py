"""Erases the bytes that remain on disk after a disposal or a purge of the trash has deleted objects.

There are two steps. The first rewrites bundles, which are blocks that several small objects share. The second makes the
devices erase deleted data from their volume files.

Both steps cover whole buckets, not only the blocks that the job recorded. A bundle rewrite or a change of redundancy
profile may have moved the bytes to other blocks. Both steps are safe to repeat or to run late, like the background
workers whose code they reuse.
"""

from collections.abc import AsyncGenerator, Sequence
from dataclasses import replace

from dwd.base.errors import Busy, Conflict, Corrupt, DwError, InvalidArgument, NotFound, StorageFailed
from dwd.base.ids import BlockId, DeviceId, GroupId, Stamp, hex_id, stamp_from_unix_ms
from dwd.base.limits import BLOCK_COPY_SECONDS_MAX
from dwd.base.units import counted
from dwd.blocks.devices.purges import CLOCK_MARGIN_MS, Purging
from dwd.blocks.healing.bundle_worker import BundleRewriter
from dwd.blocks.pins.messages import AskPins, PinQuery
from dwd.blocks.placement.topology import DeviceHealth, Topology
from dwd.blocks.reader import KNOWN_LOST
from dwd.meta.core.shard.bundles.commands import FindNames, NextDueBundle
from dwd.meta.core.shard.commands import HoldFence
from dwd.meta.core.shard.queries import (
    FROM_THE_START,
    QUERY_PAGE_MAX,
    BlocksAnswer,
    GcPage,
    GetBlocks,
    GetCounts,
    GetObject,
    ObjectAnswer,
)
from dwd.meta.core.shard.rows import ObjectRow, PlacedBlock
from dwd.meta.core.shard.trash.commands import LocateTrashed
from dwd.meta.jobs.kinds import RunningJob
from dwd.meta.trash.buckets import is_block_of_deleted_bucket
from dwd.objects.bulk_delete.listing import Listing
from dwd.runtime.concurrency import for_each_concurrent

LOOK_SECONDS = 1.0
REPORT_SECONDS = 10.0
ASKS_AT_ONCE = 16
TRIES_MAX = 3
"""The number of failed rewrites of a bundle after which the step restarts."""


def shards_of(listing: Listing, owners: Sequence[str]) -> list[GroupId]:
    """Returns the metadata shards that hold the objects of the buckets named in `owners`."""
    return sorted({group for owner in owners for group in listing.meta.holders(owner)})


async def iter_blocks(
    listing: Listing, row: ObjectRow, query: GetObject | LocateTrashed
) -> AsyncGenerator[Sequence[PlacedBlock]]:
    """Yields the blocks of a version or an entry of the trash, page by page. `query` asks for the first page."""
    page: ObjectAnswer | BlocksAnswer = await listing.meta.read_key(row.bucket, row.key, query, deadline=listing.soon())
    yield page.blocks
    while page.more:
        offset = page.blocks[-1].end
        rest = GetBlocks(
            bucket=row.bucket,
            key=row.key,
            manifest=row.manifest,
            offset=offset,
            length=row.size - offset,
            limit=QUERY_PAGE_MAX,
        )
        try:
            page = await listing.meta.read(rest, deadline=listing.soon())
        except NotFound:  # a client has deleted it meanwhile
            return
        yield page.blocks


async def find_original_block_ids(listing: Listing, owners: Sequence[str], blocks: Sequence[BlockId]) -> set[BlockId]:
    """Returns the original IDs of the blocks and bundle members that still exist in these buckets. Raises Busy."""
    names = set[BlockId]()
    for start in range(0, len(blocks), QUERY_PAGE_MAX):
        query = FindNames(blocks=tuple(blocks[start : start + QUERY_PAGE_MAX]))
        for group in shards_of(listing, owners):
            names.update((await listing.meta.read_group(group, query, deadline=listing.soon())).names)
    return names


async def rewrite_bundles(
    job: RunningJob,
    listing: Listing,
    rewriter: BundleRewriter,
    owners: Sequence[str],
    *,
    may_skip: bool = False,
) -> set[str]:
    """Rewrites each bundle of these buckets that contains deleted data. Raises Busy, and read and write errors.

    With `may_skip`, it leaves out lost bundles and those of deleted buckets. Returns the owners of the lost ones.
    """
    meta, with_lost = listing.meta, set[str]()
    newest = stamp_from_unix_ms(listing.clock.unix_ms() + CLOCK_MARGIN_MS)  # later ones were made without them
    for owner in owners:
        for group in meta.holders(owner):
            after, last, tries = FROM_THE_START, None, 0
            while (bucket := meta.view.bucket(owner)) is not None:
                query = NextDueBundle(after=after, bucket=owner)
                bundle = (await meta.read_group(group, query, deadline=listing.soon())).bundle
                if bundle is None or int.from_bytes(bundle.name[:8]) > newest:
                    break
                if may_skip and is_block_of_deleted_bucket(meta.view, owner, bundle.name):
                    after = bundle.name
                    continue
                if last is not None and last.name < bundle.name:
                    after = last.name
                last, tries = bundle, tries + 1 if bundle == last else 0
                if tries >= TRIES_MAX:
                    raise Busy("disposal.bundle_stays", f"shard {group} rejected the rewrite of a bundle")
                try:
                    await rewriter.rewrite(group, bucket, bundle)
                except DwError as error:
                    if not (may_skip and (isinstance(error, Corrupt) or error.fields.get(KNOWN_LOST))):
                        raise
                    with_lost.add(owner)
                    after, last = bundle.name, None
                await job.report()
    return with_lost


async def wait_for_block_release(job: RunningJob, listing: Listing, owners: Sequence[str]) -> None:
    """Waits until large deleted objects have released all their blocks to the garbage collector's queue."""
    for group in shards_of(listing, owners):
        while (await listing.meta.read_group(group, GetCounts(), deadline=listing.soon())).drains_waiting:
            await job.report(blocker=f"shard {group} to release the blocks of large objects")
            await job.wait(LOOK_SECONDS)


async def wait_for_collector(
    job: RunningJob, listing: Listing, owners: Sequence[str], ask_pins: AskPins | None = None
) -> None:
    """Waits until the garbage collector has deleted the blocks that are now in its queue.

    A running read can pin a block, which delays its deletion. Blocks that are pinned by reads of buckets other than
    `owners` are not waited for.
    """
    shards = shards_of(listing, owners)
    latest = max([(await job.shard(group, HoldFence())).stamp for group in shards], default=0)
    for group in shards:
        query = GcPage(before=Stamp(latest + 1), limit=QUERY_PAGE_MAX)
        while rows := (await listing.meta.read_group(group, query, deadline=listing.soon())).rows:
            blocks = tuple(row.stored.block for row in rows)
            if ask_pins is not None and await _release_pins(ask_pins, blocks, owners) == set(blocks):
                query = replace(query, after=blocks[-1])
                await job.report()
                continue
            await job.report(blocker=f"garbage collection in shard {group}, which needs all devices of the blocks")
            await job.wait(LOOK_SECONDS)


async def _release_pins(ask_pins: AskPins, blocks: tuple[BlockId, ...], owners: Sequence[str]) -> set[BlockId]:
    """Releases the pins that reads of these buckets hold on the blocks.

    A pin delays garbage collection. Returns the blocks that other buckets are known to pin.
    """
    try:
        return set((await ask_pins(PinQuery(blocks=blocks, disposed_buckets=tuple(owners)))).pinned)
    except DwError:
        return set()


async def wait_for_repairs(job: RunningJob) -> None:
    """Waits until no repair that read a block before its deletion can still write a fragment of that block."""
    why = f"{BLOCK_COPY_SECONDS_MAX:.0f} seconds to pass, so that no running repair can rewrite the deleted data"
    for _ in range(round(BLOCK_COPY_SECONDS_MAX / REPORT_SECONDS) + 1):
        await job.report(blocker=why)
        await job.wait(REPORT_SECONDS)


async def purge_devices(
    job: RunningJob,
    listing: Listing,
    purging: Purging,
    topology: Topology,
    devices: set[DeviceId],
    owners: Sequence[str],
) -> tuple[set[DeviceId], set[DeviceId]]:
    """Waits until the devices have erased the deleted data of these buckets from their volumes.

    Returns the devices that cannot do so (lost, read-only or too old), and the devices that still hold orphaned
    fragments of the buckets.
    """
    waiting, unable, with_orphans = dict.fromkeys(devices, ""), set[DeviceId](), set[DeviceId]()

    async def purge(device: DeviceId) -> None:
        try:
            left = await purging.purge(device, job.id, frozenset(owners), deadline=listing.soon())
        except Conflict:
            with_orphans.add(device)
            left = 0
        except DwError as error:
            view = topology.devices().get(device)
            lost = view is None or view.health is DeviceHealth.LOST
            if lost or isinstance(error, (StorageFailed, InvalidArgument)):
                unable.add(device)
                del waiting[device]
            else:
                waiting[device] = "to respond"
            return
        if left:
            waiting[device] = f"to search and compact {counted(left, 'remaining volume')}"
        else:
            del waiting[device]

    while True:
        await for_each_concurrent(sorted(waiting), purge, at_once=ASKS_AT_ONCE)
        if not waiting:
            return unable, with_orphans
        await job.report(blocker=f"device {hex_id(min(waiting))} {waiting[min(waiting)]}")
        await job.wait(LOOK_SECONDS)

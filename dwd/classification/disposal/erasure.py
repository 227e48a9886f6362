"""Removes the bytes that deletion leaves: in bundles that other objects keep alive, and in the devices' volumes.

Both go by bucket and not by the noted blocks, because a rewrite or a new profile may have moved the bytes meanwhile.
Both are harmless when they are done twice or late, as the workers that they borrow from are.
"""

from __future__ import annotations

from collections.abc import Sequence

from dwd.base.errors import Busy, DwError, InvalidArgument, StorageFailed
from dwd.base.ids import DeviceId, GroupId, hex_id, stamp_of
from dwd.base.units import counted
from dwd.devices.purges import Purging
from dwd.emptying.listing import Listing
from dwd.healing.bundle_worker import REWRITE_SECONDS_MAX, BundleRewriter
from dwd.jobs.kinds import RunningJob
from dwd.meta.core.shard.bundles.commands import ERASURE_VERSION, NextDueBundle
from dwd.meta.core.shard.queries import FROM_THE_START
from dwd.placement.topology import DeviceHealth, Topology
from dwd.runtime.abreast import abreast

LOOK_SECONDS = 1.0
ASKS_AT_ONCE = 16
TRIES_MAX = 3
"""So often a bundle is rewritten in vain before the step begins again."""


def shards_of(listing: Listing, owners: Sequence[str]) -> list[GroupId]:
    """Returns the shards that have keys of these buckets."""
    return sorted({group for owner in owners for group in listing.meta.holders(owner)})


def can_rewrite(listing: Listing, owners: Sequence[str]) -> bool:
    """Returns whether every shard can tell the bundles that hold dead bytes, and where a member lies."""
    return all(listing.meta.version(group) >= ERASURE_VERSION for group in shards_of(listing, owners))


async def rewrite_bundles(job: RunningJob, listing: Listing, rewriter: BundleRewriter, owners: Sequence[str]) -> None:
    """Rewrites each bundle of these buckets that holds bytes of no member. Raises Busy; as reads and writes do."""
    meta = listing.meta
    newest = stamp_of(listing.clock.unix_ms() + int(REWRITE_SECONDS_MAX * 1000))  # later ones were made without them
    for owner in owners:
        done = set[GroupId]()
        while group := next((one for one in meta.holders(owner) if one not in done), None):  # a split adds some
            after, last, tries = FROM_THE_START, None, 0
            while (bucket := meta.view.bucket(owner)) is not None:
                query = NextDueBundle(after=after, bucket=owner)
                bundle = (await meta.read_group(group, query, deadline=listing.soon())).bundle
                if bundle is None or int.from_bytes(bundle.name[:8]) > newest:
                    break
                if last is not None and last.name < bundle.name:
                    after = last.name
                last, tries = bundle, tries + 1 if bundle == last else 0
                if tries >= TRIES_MAX:
                    raise Busy("disposal.bundle_stays", f"shard {group} refuses the rewrite of a bundle")
                await rewriter.rewrite(group, bucket, bundle)
                await job.report()
            done.add(group)


async def purge_devices(
    job: RunningJob,
    listing: Listing,
    purging: Purging,
    topology: Topology,
    devices: set[DeviceId],
    owners: Sequence[str],
) -> set[DeviceId]:
    """Waits until the devices have purged these buckets. Returns those that cannot: lost, read-only or too old."""
    waiting, unable = dict.fromkeys(devices, ""), set[DeviceId]()

    async def ask(device: DeviceId) -> None:
        try:
            left = await purging.purge(device, job.id, frozenset(owners), deadline=listing.soon())
        except DwError as error:
            view = topology.devices().get(device)
            lost = view is None or view.health is DeviceHealth.LOST
            if lost or isinstance(error, (StorageFailed, InvalidArgument)):
                unable.add(device)
                del waiting[device]
            else:
                waiting[device] = "does not answer"
            return
        if left:
            waiting[device] = f"has {counted(left, 'volume')} left to search and compact"
        else:
            del waiting[device]

    while True:
        await abreast(sorted(waiting), ask, at_once=ASKS_AT_ONCE)
        if not waiting:
            return unable
        await job.report(blocker=f"device {hex_id(min(waiting))} {waiting[min(waiting)]}")
        await job.wait(LOOK_SECONDS)

"""Remembers which regions were recently removed from a bucket, so that they can return with their copies.

For RETURN_MS after such a change, no tombstone of the bucket is collected. The returning region therefore still learns
of every deletion. Only the region that made the change knows its time for certain, so other regions ask it.

The removed region also makes its own record, once it has compared all its copies.
"""

from dwd.base.clock import Clock
from dwd.base.frozen import frozen
from dwd.base.regions import Federation, Region
from dwd.base.replication import RETURN_MS, Replication
from dwd.meta.client import MetaClient
from dwd.meta.records import Records
from dwd.meta.view import ControlView
from dwd.objects.context import Context


@frozen
class RegionRemoval:
    """A time at which the region still stored the bucket, or had missed no deletion."""

    unix_ms: int


async def record_removals(
    context: Context, federation: Federation, bucket: str, before: Replication, after: Replication
) -> None:
    """Records the regions that a change of settings removes, and forgets old removals."""
    records, now = _removals(context.meta, context.clock), context.clock.unix_ms()
    for record in records.read_local(context.meta.view):
        if record.value.unix_ms + RETURN_MS <= now:
            await records.remove(record.name)
    for region in federation.charter.members():
        if before.is_stored_in(region) and not after.is_stored_in(region):
            await records.put(f"{bucket}/{region.number}", RegionRemoval(unix_ms=now))


async def record_own_removal(meta: MetaClient, clock: Clock, bucket: str, unix_ms: int) -> None:
    """Records that none of this region's copies was deleted elsewhere before that time."""
    if (federation := meta.view.federation()) and clock.unix_ms() < unix_ms + RETURN_MS:
        name = f"{bucket}/{federation.own.number}"
        await _removals(meta, clock).update(
            name, lambda old: RegionRemoval(unix_ms=max(unix_ms, old.unix_ms if old else 0))
        )


async def was_removed_recently(context: Context, bucket: str, region: Region, *, deadline: float) -> bool:
    """Returns whether this region or a reachable peer removed `region` from the bucket within RETURN_MS."""
    if await was_removed_here(context.meta, context.clock, bucket, region.number):
        return True
    peers = context.regions.removals
    return peers is not None and await peers.was_removed_by_peer(region, bucket, deadline=deadline)


async def was_removed_here(meta: MetaClient, clock: Clock, bucket: str, region: int) -> bool:
    """Returns whether this region knows that the region with that number left the bucket within RETURN_MS."""
    record = await _removals(meta, clock).find(f"{bucket}/{region}")
    return record is not None and clock.unix_ms() < record.value.unix_ms + RETURN_MS


def list_regions_without(view: ControlView, bucket: str) -> list[str]:
    """Returns the other regions that receive no changes to the bucket. They may have copies from earlier."""
    peers = federation.peers() if (federation := view.federation()) else ()
    return [peer.name for peer in peers if not view.replication(bucket).is_stored_in(peer)]


def _removals(meta: MetaClient, clock: Clock) -> Records[RegionRemoval]:
    return Records("region-removal", RegionRemoval, meta=meta, clock=clock)
